package main

import (
	"cmp"
	"regexp"
)

// flagOfField maps the fields that package server names in its errors to their flags.
var flagOfField = map[string]string{
	"Config.ZKListen":              "--zk-listen",
	"Config.ZKTLSListen":           "--zk-tls-listen",
	"Config.AdminListen":           "--admin-listen",
	"Config.DNSListen":             "--dns-listen",
	"Config.ZK.CertFile":           "--tls-cert",
	"Config.ZK.KeyFile":            "--tls-key",
	"Config.ZK.CAFile":             "--tls-ca",
	"Config.ZK.ClientAuth":         "--tls-client-auth",
	"Config.ZK.PortUnification":    "--zk-port-unification",
	"Config.ZK.SuperDigest":        "--super-digest",
	"Config.ZK.X509SuperUser":      "--x509-super-user",
	"Config.ZK.SASLUsersFile":      "--sasl-users",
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
}

var fieldPattern = regexp.MustCompile(`Config(\.[A-Z]\w*)+`)

// withFlagNames rewrites an error of package server so that it names flags instead of fields.
func withFlagNames(err error) error {
	var all, renamed mistakes
	all.add(err)
	for _, err := range all {
		renamed.add(flagNameError{err})
	}
	return renamed.err()
}

type flagNameError struct{ err error }

func (e flagNameError) Unwrap() error { return e.err }

func (e flagNameError) Error() string {
	return fieldPattern.ReplaceAllStringFunc(e.err.Error(), func(field string) string {
		return cmp.Or(flagOfField[field], field)
	})
}
