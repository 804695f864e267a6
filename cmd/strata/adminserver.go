package main

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/reload"
)

// adminFiles has the content of the files of adminSettings.
type adminFiles struct {
	certs *zkcompat.Certificates      // nil: no TLS
	users *reload.Value[[]admin.User] // nil: none
}

// newAdminFiles reads the files, so that what is wrong with them is known before anything is
// opened.
func newAdminFiles(a *adminSettings, log *slog.Logger) (*adminFiles, error) {
	f := &adminFiles{}
	var err error
	if a.tlsCert != "" {
		f.certs, err = zkcompat.LoadCertificates(zkcompat.CertificateFiles{
			Cert: a.tlsCert, Key: a.tlsKey, CA: a.tlsCA, ClientAuth: zkcompat.WantCertificate,
		}, log)
		if err != nil {
			return nil, fmt.Errorf("--admin-tls-cert, --admin-tls-key, --admin-tls-ca: %w", err)
		}
	}
	if a.users != "" {
		// An empty list would open the listener to local clients. A user without credentials
		// keeps it closed.
		f.users, err = followUsers(a.users, readAdminUsers, []admin.User{{}}, log)
		if err != nil {
			return nil, fmt.Errorf("--admin-users: %w", err)
		}
		for _, u := range f.users.Get() {
			if u.Token == "" && a.tlsCA == "" {
				return nil, fmt.Errorf("--admin-users: %s has a certificate alone: say with "+
					"--admin-tls-ca who signs it", u.Name)
			}
		}
	}
	return f, nil
}

// reload reads the files again. What can't be read stays as it was.
func (f *adminFiles) reload() error {
	var errs []error
	if f.certs != nil {
		errs = append(errs, f.certs.Reload())
	}
	if f.users != nil {
		errs = append(errs, f.users.Reload())
	}
	return errors.Join(errs...)
}

// access says who may ask.
func (f *adminFiles) access(s *adminSettings, trusting bool) *admin.Access {
	access := &admin.Access{Hosts: s.hosts, Discovery: discoveryRoles[s.discovery]}
	if trusting { // nobody else is in that network
		access.Strangers = admin.Reads
	}
	if host, err := os.Hostname(); err == nil {
		access.Hosts = append(access.Hosts, host)
	}
	if f.users != nil {
		access.Users = f.users.Get
	}
	return access
}

func (v *server) startAdmin() error {
	config := admin.Config{
		Status: v.status, Self: v.self(), Hangs: v.hangs, Disk: v.disk,
		Traffic: v.traffic, Command: v.command, Ready: v.ready, Discovery: v.discovery,
		Members: v.members, ChangeMember: v.changeMember,
		Leave: v.leave, Upgrade: v.upgrade, ChangeRoutes: v.changeRoutes, Outcome: v.outcome,
		Locks: &v.locks, Quorum: v.quorumErr,
	}
	if v.settings.admin.backup {
		config.Backup = v.backup
	}
	if v.settings.admin.restore {
		config.Restore = v.restore
	}
	if err := v.serveAdmin(config, v.settings.insecureMembers); err != nil || v.web == nil {
		return err
	}
	v.startVoterPolling()
	return nil
}

// missing are the flags without which other machines get the three open paths alone.
func (f *adminFiles) missing() string {
	switch {
	case f.users == nil && f.certs == nil:
		return "--admin-users, --admin-tls-cert and --admin-tls-key"
	case f.users == nil:
		return "--admin-users"
	case f.certs == nil:
		return "--admin-tls-cert and --admin-tls-key"
	}
	return ""
}

func loopback(a net.Addr) bool {
	t, ok := a.(*net.TCPAddr)
	return ok && t.IP.IsLoopback()
}
