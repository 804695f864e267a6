package server

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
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
	super identity.SuperUsers
	local localAdmin
}

func loadAdminAuth(c *Config, log *slog.Logger) (a *adminAuth, err error) {
	a = &adminAuth{cfg: &c.Admin, super: c.SuperUsers}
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
	a.users, err = followAdminUsers(a.cfg.UsersFile, log)
	if err != nil {
		return nil, fmt.Errorf("Config.Admin.UsersFile: %w", err)
	}
	// If this server has no admin listener, the application's own HTTP server verifies client
	// certificates.
	for _, u := range a.users.Get() {
		if u.Token == "" && u.Subject != "" && a.cfg.CAFile == "" && c.AdminListen != "" {
			return nil, fmt.Errorf("Config.Admin.UsersFile: %s has only a certificate: set Config.Admin.CAFile to the CA that signs it", u.Name)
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

// currentUsers returns the users of the file, followed by the super users' certificates.
func (a *adminAuth) currentUsers() (users []admin.User) {
	if a.users != nil {
		users = slices.Clip(a.users.Get())
	}
	for _, id := range a.super {
		if id.Scheme == identity.X509 && a.cfg.CAFile != "" {
			users = append(users, admin.User{Name: id.ID, Role: admin.Changes, Subject: id.ID})
		}
	}
	return users
}

// identitiesOf returns the ACL identities that a user has at a member.
func (a *adminAuth) identitiesOf(u admin.User) []tiers.Identity {
	return a.super.AdminUser(u.Subject, u.Role == admin.Changes)
}

// allIdentities returns the ACL identities of each user at a member.
func (a *adminAuth) allIdentities() (all [][]tiers.Identity) {
	for _, u := range a.currentUsers() {
		all = append(all, a.identitiesOf(u))
	}
	if a.local.token != nil {
		all = append(all, a.identitiesOf(admin.User{Role: admin.Changes}))
	}
	return all
}

// access returns the authorization policy of the admin API. Users have ACL identities only at a
// member. The requests of an agent have the agent's own, because members do not trust its claims.
func (a *adminAuth) access(isMember bool) *admin.Access {
	access := &admin.Access{
		Hosts: slices.Clone(a.cfg.Hosts), Discovery: discoveryRoles[a.cfg.OpenDiscovery],
		Users: a.currentUsers, Loopback: a.local.loopback,
	}
	if a.cfg.RemoteReads {
		access.Strangers, access.TrustedNetwork = admin.Reads, true
	}
	if host, err := os.Hostname(); err == nil {
		access.Hosts = append(access.Hosts, host)
	}
	if a.local.token != nil {
		access.LocalToken = &a.local
	}
	if isMember {
		access.Identities = a.identitiesOf
	}
	return access
}

// warnIfRestricted logs a warning if other hosts can connect to addr, but cannot authenticate.
func (a *adminAuth) warnIfRestricted(addr net.Addr, log *slog.Logger) {
	if isLoopback(addr) {
		return
	}
	noUsers := len(a.currentUsers()) == 0
	var missing string
	switch {
	case noUsers && a.certs == nil:
		missing = "--admin-users, --admin-tls-cert and --admin-tls-key"
	case noUsers:
		missing = "--admin-users"
	case a.certs == nil:
		missing = "--admin-tls-cert and --admin-tls-key"
	default:
		return
	}
	served := "only /healthz, /readyz and /metrics"
	if a.cfg.RemoteReads {
		served = "the status, services, locks and shards"
	}
	if discoveryRoles[a.cfg.OpenDiscovery] != 0 {
		served = "service discovery and " + served
	}
	log.Warn("remote clients can access "+served+" on the admin listener: for full access, set "+
		missing, "address", addr)
}
