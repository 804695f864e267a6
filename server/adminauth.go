package server

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/internal/authfile"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/reload"
)

// discoveryRoles maps the values of AdminConfig.OpenDiscovery to roles.
var discoveryRoles = map[string]admin.Role{
	"": 0, "none": 0, "read": admin.Reads, "register": admin.Registers,
}

// adminAuth holds the certificates and users of the admin API.
type adminAuth struct {
	cfg   *AdminConfig
	certs *zkcompat.Certificates      // nil without TLS
	users *reload.Value[[]admin.User] // nil without a users file
}

func loadAdminAuth(c *Config, log *slog.Logger) (a *adminAuth, err error) {
	a = &adminAuth{cfg: &c.Admin}
	if a.cfg.CertFile != "" {
		a.certs, err = zkcompat.LoadCertificates(zkcompat.CertificateFiles{
			Cert: a.cfg.CertFile, Key: a.cfg.KeyFile, CA: a.cfg.CAFile,
			ClientAuth: zkcompat.WantCertificate,
		}, log)
		if err != nil {
			return nil, fmt.Errorf(
				"Config.Admin.CertFile, Config.Admin.KeyFile, Config.Admin.CAFile: %w", err)
		}
	}
	if a.cfg.UsersFile == "" {
		return a, nil
	}
	// If the last user is removed from the file, substitute one without credentials. An empty list
	// would give local clients access without authentication.
	a.users, err = authfile.Follow(a.cfg.UsersFile, readAdminUsers, []admin.User{{}}, log)
	if err != nil {
		return nil, fmt.Errorf("Config.Admin.UsersFile: %w", err)
	}
	// If this server has no admin listener, the application's own HTTP server verifies client
	// certificates.
	for _, u := range a.users.Get() {
		if u.Token == "" && a.cfg.CAFile == "" && c.AdminListen != "" {
			return nil, fmt.Errorf("Config.Admin.UsersFile: %s has only a certificate: set "+
				"Config.Admin.CAFile to the CA that signs it", u.Name)
		}
	}
	return a, nil
}

// reload rereads the files. An unreadable file keeps its previous content.
func (a *adminAuth) reload() error {
	var errs []error
	if a.certs != nil {
		errs = append(errs, a.certs.Reload())
	}
	if a.users != nil {
		errs = append(errs, a.users.Reload())
	}
	return errors.Join(errs...)
}

// access returns the authorization policy of the admin API.
func (a *adminAuth) access() *admin.Access {
	access := &admin.Access{
		Hosts: slices.Clone(a.cfg.Hosts), Discovery: discoveryRoles[a.cfg.OpenDiscovery],
	}
	if a.cfg.RemoteReads {
		access.Strangers = admin.Reads
	}
	if host, err := os.Hostname(); err == nil {
		access.Hosts = append(access.Hosts, host)
	}
	if a.users != nil {
		access.Users = a.users.Get
	}
	return access
}

// warnIfRestricted logs a warning if other hosts can connect to addr, but cannot authenticate.
func (a *adminAuth) warnIfRestricted(addr net.Addr, log *slog.Logger) {
	if tcp, ok := addr.(*net.TCPAddr); ok && tcp.IP.IsLoopback() {
		return
	}
	var missing string
	switch {
	case a.users == nil && a.certs == nil:
		missing = "--admin-users, --admin-tls-cert and --admin-tls-key"
	case a.users == nil:
		missing = "--admin-users"
	case a.certs == nil:
		missing = "--admin-tls-cert and --admin-tls-key"
	default:
		return
	}
	served := "only /healthz, /readyz and /metrics"
	if a.cfg.RemoteReads {
		served = "read-only endpoints, excluding backups,"
	}
	if discoveryRoles[a.cfg.OpenDiscovery] != 0 {
		served = "service discovery and " + served
	}
	log.Warn("remote clients can access "+served+" on the admin listener: for full access, set "+
		missing, "address", addr)
}
