package main

import (
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/admin"
)

// discoveryRoles maps the values of --admin-open-discovery to roles.
var discoveryRoles = map[string]admin.Role{
	"": 0, "none": 0, "read": admin.Reads, "register": admin.Registers,
}

// adminSettings say who may ask the admin listener for what.
type adminSettings struct {
	tlsCert   string
	tlsKey    string
	tlsCA     string
	users     string
	hosts     []string
	discovery string // a key of discoveryRoles
	backup    bool
	restore   bool
}

func (a *adminSettings) register(f *pflag.FlagSet) {
	f.StringVar(&a.users, "admin-users", "", "who may ask the admin listener, a YAML `FILE` of "+
		"users with a role and a token or certificate; a changed file\n"+
		"is taken over without a restart. Without it, other machines get /healthz, /readyz and "+
		"/metrics alone")
	f.StringVar(&a.tlsCert, "admin-tls-cert", "", "the certificate for TLS on --admin-listen, a "+
		"PEM `FILE` with its chain; plain HTTP stays for the three paths")
	f.StringVar(&a.tlsKey, "admin-tls-key", "", "the key of --admin-tls-cert, a PEM `FILE`")
	f.StringVar(&a.tlsCA, "admin-tls-ca", "", "who signs the certificates of --admin-users, a "+
		"PEM `FILE`")
	f.StringSliceVar(&a.hosts, "admin-hosts", nil, "names under which the admin listener is asked "+
		"on this machine, a `LIST`, besides localhost, the host's name and addresses")
	f.StringVar(&a.discovery, "admin-open-discovery", "none", "`ACCESS` to HTTP service discovery "+
		"without credentials: none, read, or register (also register\n"+
		"and deregister instances); the rest of the admin listener stays protected")
}

// registerBackups is for members, which have the tree.
func (a *adminSettings) registerBackups(f *pflag.FlagSet) {
	f.BoolVar(&a.backup, "admin-backup", true, "offer backups on the admin listener "+
		"(admin.snapshot.enabled)")
	f.BoolVar(&a.restore, "admin-restore", true, "offer restores on the admin listener "+
		"(admin.restore.enabled)")
}

// complete refuses what can't work.
func (a *adminSettings) complete(listen string) error {
	var wrong mistakes
	_, known := discoveryRoles[a.discovery]
	wrong.when(!known, "--admin-open-discovery %q: want none, read or register", a.discovery)
	wrong.when((a.tlsCert == "") != (a.tlsKey == ""), "--admin-tls-cert and --admin-tls-key "+
		"belong together: set both")
	wrong.when(a.tlsCA != "" && a.tlsCert == "", "--admin-tls-ca needs --admin-tls-cert and "+
		"--admin-tls-key: certificates are shown over TLS")
	wrong.when(a.tlsCA != "" && a.users == "", "--admin-tls-ca needs --admin-users: that file "+
		"says which certificate may do what")
	wrong.when(listen == "" && (a.tlsCert != "" || a.users != ""),
		"--admin-users and --admin-tls-cert are for the admin listener: say where it is with "+
			"--admin-listen")
	return wrong.err()
}
