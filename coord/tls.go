package coord

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/strata-coord/strata/internal/certs"
)

// ErrCertificateFile: a file of Config.TLS can't be read, is open to other users, or has what the
// other members would not believe.
var ErrCertificateFile = certs.ErrFile

// TLS names PEM files, which "strata ca" makes. They are followed: changed ones count for new
// streams, within a second. The zero value stands for no TLS.
type TLS struct {
	// Cert is this member's certificate, and those between it and the CA. It is issued for the DNS
	// name member.strata.internal; without that name it would be an agent's.
	Cert string
	// Key is the private key of Cert.
	Key string
	// CA signs the certificates of all members and agents, and of nobody else. The file also
	// lists revoked certificates ("strata ca --revoke"), whose open connections are closed.
	CA string
	// Optional also lets members without certificates take part, while a cluster gets its first
	// ones. With a key, nobody between two members can keep them from TLS.
	Optional bool
}

// use is Member.TLS.
func (t *TLS) use() string {
	switch {
	case t.Cert == "":
		return ""
	case t.Optional:
		return "optional"
	}
	return "required"
}

// open reads the files, of a member or an agent; nil: there are none. Error: ErrCertificateFile.
func (t *TLS) open(member bool, log *slog.Logger) (*certs.Source, error) {
	switch {
	case t.Cert == "" && t.Key == "" && t.CA == "" && !t.Optional:
		return nil, nil
	case t.Cert == "" || t.Key == "" || t.CA == "":
		return nil, errors.New("coord: Config.TLS: Cert, Key and CA belong together: set all three")
	}
	source, err := certs.Follow(certs.Files{Cert: t.Cert, Key: t.Key, CA: t.CA}, member, log)
	if err != nil {
		return nil, fmt.Errorf("coord: Config.TLS: %w", err)
	}
	return source, nil
}

// CheckTLS returns what [Open] would refuse about Config.TLS. Errors: ErrCertificateFile.
func CheckTLS(t TLS) error {
	_, err := t.open(true, slog.New(slog.DiscardHandler))
	return err
}
