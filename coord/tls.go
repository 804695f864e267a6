package coord

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/strata-coord/strata/internal/certs"
)

// ErrCertificateFile indicates that a file named in Config.TLS is unreadable, is accessible to
// other users, or contains a certificate that other members would reject.
var ErrCertificateFile = certs.ErrFile

// TLS names the PEM files for mutual TLS, which "strata ca" can generate. Changed files are
// reloaded within a second and apply to new connections. The zero value disables TLS.
type TLS struct {
	// Cert is the file with this node's certificate and any intermediate certificates. A member's
	// certificate must include the DNS name member.strata.internal. A certificate without that name
	// identifies an agent. If it lists extended key usages, it needs clientAuth, and a member's
	// also needs serverAuth. A reload that would lose one of them is refused.
	Cert string
	// Key is the file with the private key for Cert.
	Key string
	// CA is the file with the certificate authority, which must sign only this cluster's members
	// and agents. The file also lists revoked certificates ("strata ca --revoke"), whose open
	// connections are closed.
	CA string
	// Optional also accepts members without certificates, so that a running cluster can migrate to
	// TLS. If a cluster key is configured, it prevents downgrade attacks between members that both
	// have certificates.
	Optional bool
}

// mode returns the value to advertise in Member.TLS.
func (t *TLS) mode() string {
	switch {
	case t.Cert == "":
		return ""
	case t.Optional:
		return "optional"
	}
	return "required"
}

// open loads the certificate files of a member or an agent, and watches them for changes. It
// returns nil if TLS is disabled, and ErrCertificateFile if a file is unusable.
func (t *TLS) open(role certs.Role, log *slog.Logger) (*certs.Source, error) {
	switch {
	case t.Cert == "" && t.Key == "" && t.CA == "" && !t.Optional:
		return nil, nil
	case t.Cert == "" || t.Key == "" || t.CA == "":
		return nil, errors.New("coord: Config.TLS: Cert, Key and CA must be set together")
	}
	source, err := certs.Follow(certs.Files{Cert: t.Cert, Key: t.Key, CA: t.CA}, role, log)
	if err != nil {
		return nil, fmt.Errorf("coord: Config.TLS: %w", err)
	}
	return source, nil
}

// memberCertificates returns the credentials of a member, or nil if TLS is disabled.
func (c *Config) memberCertificates(log *slog.Logger) (*certs.Source, error) {
	if c.autoCertificates != nil {
		return c.autoCertificates, nil
	}
	return c.TLS.open(certs.Member, log)
}

// CheckTLS validates a member's TLS files without starting a node. It returns [ErrCertificateFile]
// if [Open] would.
func CheckTLS(t TLS) error {
	_, err := t.open(certs.Member, slog.New(slog.DiscardHandler))
	return err
}
