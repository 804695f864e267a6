package settings

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/confparse"
	"github.com/strata-coord/strata/tiers"
)

// securitySettings holds the flags that apply to several listeners.
type securitySettings struct {
	trustLoopback bool
	superUsers    []string // members only
	tlsDir        string   // members only
	trustHashes   bool     // members only; accepted only if false, which packages and charts set
	aclInherit    bool     // members only

	// trustsByDefault is set for an installation that trusts loopback without having chosen to.
	trustsByDefault bool
	// adminOnly is set if trustLoopback is false only because of distrustLoopbackByDefault. That
	// default does not close the peer port, which would lock out agents and joining members.
	adminOnly bool
	// dirToMark is the directory in which RecordDefaults must store the default, if any.
	dirToMark string
	// needsDir is set for an agent that has credentials, but no directory for a local admin token.
	needsDir bool
}

func (s *securitySettings) registerTrust(f *pflag.FlagSet) {
	f.BoolVar(&s.trustLoopback, "trust-loopback", true,
		"give every user on this host full access to the admin API. If false, they need a credential, and root finds a token in the data directory automatically. The default is false for a migrated member, and for a data directory that is or was used with --tls-dir or a zoo.cfg")
}

func (s *securitySettings) registerMember(f *pflag.FlagSet) {
	f.StringVar(&s.tlsDir, "tls-dir", "",
		"this member's `DIR` from \"strata ca\": the default for the cluster key and the TLS files of all listeners; implies --trust-loopback=false")
	f.BoolVar(&s.trustHashes, "trust-login-hashes", false,
		"must be false: agents and commands always prove a digest login with its password")
	f.BoolVar(&s.aclInherit, "initial-acl-inherit", false,
		"turn on ACL inheritance when forming a new cluster; existing clusters ignore this flag (see \"strata acl inherit\")")
	f.StringArrayVar(&s.superUsers, "super-user", nil,
		"`IDENTITY` of an administrator, such as x509:CN=admin or sasl:ops, who bypasses ACLs on every listener and has the admin role change; repeatable; implies --trust-loopback=false")
}

// completeTrust applies --trust-loopback. dir is the directory for the local admin token.
// secured is set for an agent with credentials, whose permissions local users would share.
func (s *Common) completeTrust(flags *pflag.FlagSet, dir string, secured bool) error {
	a := &s.listeners.Admin
	if s.listeners.AdminListen == "" {
		return nil
	}
	if s.security.trustLoopback {
		// A process without a configuration file that listens only on loopback is a developer's.
		installed := flags.Lookup("config").Value.String() != "" ||
			isPublicIP(s.listeners.AdminListen)
		s.security.trustsByDefault = (installed || secured) && a.UsersFile == "" &&
			!cli.FlagGiven(flags.Lookup("trust-loopback"))
		return nil
	}
	a.LocalTokenDir = dir
	var errs confparse.Errors
	errs.AddIf(dir == "" && a.UsersFile == "",
		"--trust-loopback=false needs --dir for the local admin token, or --admin-users")
	return errs.Err()
}

// WarnIfLoopbackTrusted logs a warning for an installation that trusts local users by default.
func (s *Common) WarnIfLoopbackTrusted(log *slog.Logger) {
	switch {
	case !s.security.trustsByDefault:
	case s.security.needsDir:
		log.Warn("every user and proxy on this host has full access to the admin API: set --dir, and set trust-loopback to false; root then needs no extra steps")
	default:
		log.Warn("every user and proxy on this host has full access to the admin API: set trust-loopback to false; root then needs no extra steps")
	}
}

// completeSecurity applies --super-user, --tls-dir and --trust-loopback.
func (s *Member) completeSecurity(flags *pflag.FlagSet) error {
	var errs confparse.Errors
	errs.AddIf(s.security.trustHashes,
		"--trust-login-hashes=true is not supported, because a hash in an ACL would serve as a password: remove the setting, and make Go programs that use config.Digest through an agent call Login")
	for _, text := range s.security.superUsers {
		scheme, id, _ := strings.Cut(text, ":")
		s.listeners.SuperUsers = append(s.listeners.SuperUsers,
			identity.Normalize(tiers.Identity{Scheme: scheme, ID: id}))
	}
	if s.security.tlsDir != "" {
		s.useTLSDir()
	}
	if s.security.tlsDir != "" || len(s.security.superUsers) > 0 {
		errs.AddIf(s.security.trustLoopback && cli.FlagGiven(flags.Lookup("trust-loopback")),
			"--trust-loopback cannot be combined with --tls-dir or --super-user: remove it")
		s.security.trustLoopback, s.security.adminOnly = false, false
	}
	errs.Add(s.completeTrust(flags, s.DataDir, false))
	return errs.Err()
}

// useTLSDir sets the files of each enabled listener that has no certificate of its own.
func (s *Member) useTLSDir() {
	file := func(name string) string { return filepath.Join(s.security.tlsDir, name) }
	cert, key, ca := file(certs.CertName), file(certs.KeyName), file(certs.CAName)
	s.keyFile = cmp.Or(s.keyFile, file(certs.ClusterKeyName))
	s.memberTLS.Cert = cmp.Or(s.memberTLS.Cert, cert)
	c := &s.listeners
	if zk := &c.ZK; zk.CertFile == "" && (c.ZKTLSListen != "" || zk.PortUnification) {
		zk.CertFile, zk.KeyFile, zk.CAFile = cert, key, cmp.Or(zk.CAFile, ca)
	}
	if a := &c.Admin; a.CertFile == "" && c.AdminListen != "" {
		a.CertFile, a.KeyFile = cert, key
		if a.UsersFile != "" || len(c.SuperUsers) > 0 {
			a.CAFile = cmp.Or(a.CAFile, ca)
		}
	}
}

// protectPeerPort extends --trust-loopback=false to the peer port of a single member that has no
// cluster key.
func (s *Member) protectPeerPort(c *coord.Config) {
	if !s.security.trustLoopback && !s.security.adminOnly && s.isAloneWithoutKey() {
		c.Standalone, c.Join = true, nil
	}
}

// isAloneWithoutKey reports whether the member has no peers, and no setting for authenticating any.
func (s *Member) isAloneWithoutKey() bool {
	return s.keyFile == "" && s.memberTLS == (coord.TLS{}) && !s.insecureMembers &&
		len(s.peerAddresses()) == 0
}
