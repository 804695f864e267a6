package zkcompat

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"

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
	value *reload.Value[*tls.Config]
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
		return c.value.Get(), nil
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

func (f *CertificateFiles) load() (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, fmt.Errorf("the certificate %s with the key %s: %w", f.Cert, f.Key, err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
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
