package settings

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// flagOfField maps the fields that package server names in its errors to their flags.
var flagOfField = map[string]string{
	"Config.ZKListen":              "--zk-listen",
	"Config.ZKTLSListen":           "--zk-tls-listen",
	"Config.AdminListen":           "--admin-listen",
	"Config.DNSListen":             "--dns-listen",
	"Config.SuperUsers":            "--super-user",
	"Config.ZK.CertFile":           "--tls-cert",
	"Config.ZK.KeyFile":            "--tls-key",
	"Config.ZK.CAFile":             "--tls-ca",
	"Config.ZK.ClientAuth":         "--tls-client-auth",
	"Config.ZK.PortUnification":    "--zk-port-unification",
	"Config.ZK.DigestAlgorithm":    "--digest-algorithm",
	"Config.ZK.SuperDigest":        "--super-digest",
	"Config.ZK.X509SuperUser":      "--x509-super-user",
	"Config.ZK.SASLUsersFile":      "--sasl-users",
	"Config.ZK.Kerberos":           "--kerberos-keytab",
	"Config.ZK.SASLSuperUser":      "--sasl-super-user",
	"Config.ZK.EnforceAuthSchemes": "--enforce-auth-schemes",
	"Config.ZK.FourLetterWords":    "--four-letter-words",
	"Config.ZK.MaxFrame":           "--max-frame",
	"Config.ZK.MaxPerAddress":      "--max-client-connections",
	"Config.ZK.MaxConnections":     "--max-connections",
	"Config.ZK.ClientMemory":       "--client-memory",
	"Config.Admin.UsersFile":       "--admin-users",
	"Config.Admin.CertFile":        "--admin-tls-cert",
	"Config.Admin.KeyFile":         "--admin-tls-key",
	"Config.Admin.CAFile":          "--admin-tls-ca",
	"Config.Admin.OpenDiscovery":   "--admin-open-discovery",
	"Config.DNS.Domain":            "--dns-domain",
	"Config.DNS.NameServers":       "--dns-nameservers",
	"Config.DNS.Zone":              "--dns-zone",
	"Config.ConfirmInstances":      "--confirm-instances",
	"Config.LogSlower":             "--log-slower",
	"Config.SessionTimeout":        "--session-timeout",
}

var fieldPattern = regexp.MustCompile(`Config(\.[A-Z]\w*)+`)

// WithFlagNames rewrites an error of package server so that it names flags instead of fields.
func WithFlagNames(err error) error {
	var all, renamed confparse.Errors
	all.Add(err)
	for _, err := range all {
		renamed.Add(flagNameError{err})
	}
	return renamed.Err()
}

type flagNameError struct{ err error }

func (e flagNameError) Unwrap() error { return e.err }

func (e flagNameError) Error() string {
	return fieldPattern.ReplaceAllStringFunc(e.err.Error(), func(field string) string {
		return cmp.Or(flagOfField[field], field)
	})
}

// ExplainMemberError adds the relevant flags to an error of package coord.
func ExplainMemberError(err error, s *Member) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "listen" {
		return netlisten.Explain("--bind", s.Bind, err)
	}
	if errors.Is(err, coord.ErrNoKey) {
		return fmt.Errorf("--bind %s: %w: generate one with \"(umask 077; strata key > FILE)\", copy it to all members, and start each with --key-file FILE; on a fully trusted network, use --insecure-members instead", s.Bind, coord.ErrNoKey)
	}
	if _, ok := errors.AsType[*coord.RoutesError](err); ok {
		return fmt.Errorf("--route: %w", err)
	}
	if errors.Is(err, coord.ErrZooKeeperData) {
		from := "--data-dir"
		if s.ConfigFile != "" {
			from = "--config " + s.ConfigFile + ": the data directory"
		}
		return fmt.Errorf("%s %s is %w: the member would start empty. Start it with --data-dir and a new directory elsewhere, or convert the data with \"strata import\" or \"strata migrate\"", from, s.DataDir, coord.ErrZooKeeperData)
	}
	for _, c := range []struct {
		is   error
		flag string
	}{
		{coord.ErrForeignDir, "--data-dir"}, {coord.ErrCorruptDir, "--data-dir"},
		{coord.ErrDirInUse, "--data-dir"},
		{coord.ErrOtherName, "--data-dir"}, {coord.ErrLeft, "--data-dir"},
		{coord.ErrNameTaken, "--name"}, {coord.ErrKeyFile, "--key-file"},
		{coord.ErrCertificateFile, "--member-tls-cert, --member-tls-key, --member-tls-ca"},
	} {
		if errors.Is(err, c.is) {
			return fmt.Errorf("%s: %w", c.flag, err)
		}
	}
	return flagNameError{err}
}
