package server

import (
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/strata-coord/strata/internal/auth/authfile"
	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

var clientAuths = map[string]zkcompat.ClientAuth{
	"need": zkcompat.NeedCertificate, "want": zkcompat.WantCertificate,
	"none": zkcompat.NoCertificate,
}

// zkAuth holds the certificates and SASL credentials of the ZooKeeper listeners.
type zkAuth struct {
	cfg      *ZKConfig
	super    []tiers.Identity                 // see Config.SuperUsers
	certs    *zkcompat.Certificates           // nil without TLS
	users    *reload.Value[map[string]string] // nil without DIGEST-MD5
	kerberos zkcompat.GSSAPI                  // nil without Kerberos
}

func loadZKAuth(c *Config, log *slog.Logger) (a *zkAuth, err error) {
	a = &zkAuth{cfg: &c.ZK, super: c.SuperUsers}
	if c.usesZKTLS() {
		a.certs, err = zkcompat.LoadCertificates(zkcompat.CertificateFiles{
			Cert: c.ZK.CertFile, Key: c.ZK.KeyFile, CA: c.ZK.CAFile,
			ClientAuth: clientAuths[c.ZK.ClientAuth], Reader: c.ZK.PEMReader,
		}, log)
		if err != nil {
			return nil, fmt.Errorf(
				"Config.ZK.CertFile, Config.ZK.KeyFile, Config.ZK.CAFile: %w", err)
		}
	}
	if c.ZK.SASLUsersFile != "" {
		if a.users, err = authfile.FollowPasswords(c.ZK.SASLUsersFile, log); err != nil {
			return nil, fmt.Errorf("Config.ZK.SASLUsersFile: %w", err)
		}
	}
	if c.ZK.Kerberos != nil {
		if a.kerberos, err = c.ZK.Kerberos(log); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// reload rereads the files. An unreadable file keeps its previous content.
func (a *zkAuth) reload() error {
	var errs []error
	if a.certs != nil {
		errs = append(errs, a.certs.Reload())
	}
	if a.users != nil {
		errs = append(errs, a.users.Reload())
	}
	if a.kerberos != nil {
		errs = append(errs, a.kerberos.Reload())
	}
	return errors.Join(errs...)
}

// apply sets the authentication fields of c. tlsListener may be nil.
func (a *zkAuth) apply(c *zkcompat.Config, tlsListener net.Listener) {
	c.SuperUsers, c.SuperDigest, c.EnforceAuth = a.super, a.cfg.SuperDigest, a.cfg.EnforceAuthSchemes
	c.DigestAlgorithm = a.cfg.DigestAlgorithm
	if a.users != nil || a.kerberos != nil {
		c.SASL = &zkcompat.SASL{SuperUser: a.cfg.SASLSuperUser, GSSAPI: a.kerberos}
	}
	if a.users != nil {
		c.SASL.Users = func(user string) (password string, ok bool) {
			password, ok = a.users.Get()[user]
			return password, ok
		}
	}
	if a.certs != nil {
		c.TLS = &zkcompat.TLS{Listen: tlsListener, Unify: a.cfg.PortUnification,
			Config: a.certs.Config(), SuperUser: a.cfg.X509SuperUser, Reverify: true}
	}
}
