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
	"github.com/strata-coord/strata/internal/auth/localtoken"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/tiers"
)

// trustHashesFlag has no effect, and appears neither in the help nor in the output of --check. The
// value false is still accepted, because the file in the packages of release 0.12.0 has it.
const trustHashesFlag = "trust-login-hashes"

// securitySettings holds the flags that apply to several listeners.
type securitySettings struct {
	trustLoopback bool
	superUsers    []string // members only
	tlsDir        string   // members only
	trustHashes   bool     // members only; see trustHashesFlag
	aclInherit    bool     // members only

	// protectsPeerPort is set if --trust-loopback=false is explicit, or follows from --tls-dir,
	// --super-user or a migration. Its other defaults apply only to the admin API.
	protectsPeerPort bool
	// markedDir is set if the process's directory has a localtoken.RequiredFile.
	markedDir bool
	// dirToMark is the directory that needs that file, if any: that of a member with a zoo.cfg or in
	// a migration, or of an agent with --tls-dir.
	dirToMark string
}

func (s *securitySettings) registerTrust(f *pflag.FlagSet) {
	f.BoolVar(&s.trustLoopback, "trust-loopback", false,
		"give every user on this host full access to the admin API, unless admin users exist. If unset, local callers without a credential have only the status and the endpoints that apply ACLs. If false, they have only probes and metrics, which is also the default with --admin-users, --tls-dir, --super-user, --enforce-auth-schemes, a zoo.cfg, a migration or an agent's credentials")
}

func (s *securitySettings) registerMember(f *pflag.FlagSet) {
	f.StringVar(&s.tlsDir, "tls-dir", "",
		"this member's `DIR` from \"strata ca\": the default for the cluster key and the TLS files of all listeners; implies --trust-loopback=false")
	f.BoolVar(&s.trustHashes, trustHashesFlag, false, "")
	f.Lookup(trustHashesFlag).Hidden = true
	f.BoolVar(&s.aclInherit, "initial-acl-inherit", false,
		"turn on ACL inheritance when forming a new cluster; existing clusters ignore this flag (see \"strata acl inherit\")")
	f.StringArrayVar(&s.superUsers, "super-user", nil,
		"`IDENTITY` of an administrator, such as x509:CN=admin or sasl:ops, who bypasses ACLs on every listener and has the admin role change; repeatable; implies --trust-loopback=false")
}

// completeTrust applies --trust-loopback to the admin API. dir is the process's directory, and
// strict makes the flag default to false. The server itself derives that default from its own
// configuration and from an agent's credentials.
func (s *Common) completeTrust(flags *pflag.FlagSet, dir string, strict bool) {
	s.security.markedDir = localtoken.IsRequired(dir)
	switch {
	case s.security.trustLoopback:
		s.listeners.Admin.Loopback = "all"
	case strict, s.security.markedDir, cli.FlagGiven(flags.Lookup("trust-loopback")):
		s.listeners.Admin.Loopback = "none"
	}
}

// MarkDir creates the localtoken.RequiredFile if the process needs it. Call it after the member or
// agent has opened its directory, so that a refused start changes no file. A failure is only logged,
// because the cause may be a full disk, and the next start retries.
func (s *Common) MarkDir(log *slog.Logger) {
	if s.security.dirToMark == "" || s.security.markedDir {
		return
	}
	if err := localtoken.Require(s.security.dirToMark); err != nil {
		log.Warn("failed to store the default of --trust-loopback: set that flag to false", "err", err)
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
	secured := s.security.tlsDir != "" || len(s.security.superUsers) > 0
	errs.AddIf(secured && s.security.trustLoopback,
		"--trust-loopback cannot be combined with --tls-dir or --super-user: remove it")
	s.security.protectsPeerPort = !s.security.trustLoopback &&
		(secured || s.isMigrated() || cli.FlagGiven(flags.Lookup("trust-loopback")))
	s.completeTrust(flags, s.DataDir, s.security.protectsPeerPort || s.zoo != nil)
	if s.zoo != nil || s.Migrating {
		s.security.dirToMark = s.DataDir
	}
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
	if s.security.protectsPeerPort && s.isAloneWithoutKey() {
		c.Standalone, c.Join = true, nil
	}
}

// isAloneWithoutKey reports whether the member has no peers, and no setting for authenticating any.
func (s *Member) isAloneWithoutKey() bool {
	return s.keyFile == "" && s.memberTLS == (coord.TLS{}) && !s.insecureMembers &&
		len(s.peerAddresses()) == 0
}
