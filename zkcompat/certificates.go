package zkcompat

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/reload"
)

// CertificateFiles names the PEM files of a server.
type CertificateFiles struct {
	Cert string // the server's certificate, then those that lead to a CA that clients know
	Key  string // its private key
	// CA: the CA certificates for clients' certificates; empty: clients are not asked for any
	CA string
	// ClientAuth says whether clients must show a certificate. It is ignored without a CA.
	ClientAuth ClientAuth
}

// ClientAuth is ZooKeeper's ssl.clientAuth.
type ClientAuth int

const (
	NeedCertificate ClientAuth = iota // a client without a certificate of the CA is refused
	WantCertificate                   // a certificate is verified if the client has one
	NoCertificate                     // clients are not asked for certificates
)

// Certificates loads a server's TLS files, and again when they have changed. Open connections keep
// what they began with, but see TLS.Reverify.
type Certificates struct {
	value *reload.Value[*loadedTLS]
}

// loadedTLS is one version of the files.
type loadedTLS struct {
	*tls.Config

	certExpiry, caExpiry time.Time
}

// LoadCertificates reads the files. Later handshakes check for changes, at most once a second. If
// changed files can't be loaded, that is logged and the old certificates stay in use. A nil log is
// slog.Default().
func LoadCertificates(f CertificateFiles, log *slog.Logger) (*Certificates, error) {
	if log == nil {
		log = slog.Default()
	}
	names := []string{f.Cert, f.Key}
	if f.CA != "" {
		names = append(names, f.CA)
	}
	v, err := reload.New(names, f.load, log)
	if err != nil {
		return nil, err
	}
	return &Certificates{value: v}, nil
}

// Config returns a configuration for [TLS] whose handshakes use the current files. Its
// VerifyConnection rejects the certificates that the CA file currently lists as revoked.
func (c *Certificates) Config() *tls.Config {
	config := c.value.Get().Clone() // what is asked of clients can be seen in it
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return c.value.Get().Config, nil
	}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if verify := c.value.Get().VerifyConnection; verify != nil {
			return verify(state)
		}
		return nil
	}
	return config
}

// Reload reads the files now. After an error, the old certificates stay in use.
func (c *Certificates) Reload() error { return c.value.Reload() }

// Expiry returns when the server's certificate and the earliest of the client CAs expire. It refers
// to the certificates in use. ca is zero if clients are not verified.
func (c *Certificates) Expiry() (cert, ca time.Time) {
	v := c.value.Get()
	return v.certExpiry, v.caExpiry
}

func (f *CertificateFiles) load() (*loadedTLS, error) {
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, fmt.Errorf("the certificate %s with the key %s: %w", f.Cert, f.Key, err)
	}
	config := &loadedTLS{
		Config: &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12},
	}
	config.certExpiry, _ = certs.Expiry(pair.Certificate, nil)
	if f.CA == "" || f.ClientAuth == NoCertificate {
		return config, nil
	}
	pem, err := os.ReadFile(f.CA)
	if err != nil {
		return nil, fmt.Errorf("the CA of clients: %w", err)
	}
	config.ClientCAs = x509.NewCertPool()
	if !config.ClientCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("the CA of clients: %s: %w", f.CA, errNoPEM)
	}
	revoked, err := certs.ParseRevocations(pem)
	if err != nil {
		return nil, fmt.Errorf("the CA of clients: %s: %w", f.CA, err)
	}
	_, config.caExpiry = certs.Expiry(nil, pem)
	config.VerifyConnection = revoked.Verify
	config.ClientAuth = tls.RequireAndVerifyClientCert
	if f.ClientAuth == WantCertificate {
		config.ClientAuth = tls.VerifyClientCertIfGiven
	}
	// A ticket from before a change of the CA would admit clients that no longer may connect.
	config.SessionTicketsDisabled = true
	return config, nil
}

var errNoPEM = errors.New("it has no certificate in PEM form")
