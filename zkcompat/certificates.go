package zkcompat

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/sys/reload"
)

// CertificateFiles names the PEM files for a TLS listener. They may start with a byte-order mark,
// which can also indicate UTF-16.
type CertificateFiles struct {
	Cert string // the server's certificate, followed by any intermediate certificates
	Key  string // the private key for Cert
	// CA contains the certificate authorities that verify client certificates. If it is empty,
	// client certificates are not requested.
	CA string
	// ClientAuth determines whether clients must present a certificate. It is ignored if CA is
	// empty.
	ClientAuth ClientAuth
	// Reader, if not nil, reads the files, so that they can have a format other than PEM.
	Reader PEMReader
}

// PEMReader reads TLS files and converts them to PEM. It is called again when the files change.
type PEMReader interface {
	// ReadKeyStore reads the server's certificate chain, its private key, or both.
	ReadKeyStore(path string) ([]byte, error)
	// ReadTrustStore reads the certificate authorities.
	ReadTrustStore(path string) ([]byte, error)
}

// ClientAuth is the policy for client certificates. It corresponds to ZooKeeper's ssl.clientAuth.
type ClientAuth int

const (
	NeedCertificate ClientAuth = iota // require a certificate signed by the CA
	WantCertificate                   // verify a certificate if the client has one
	NoCertificate                     // do not request a client certificate
)

// Certificates holds a server's TLS certificates and reloads them when their files change. A reload
// affects only new connections, unless [TLS.Reverify] is set.
type Certificates struct {
	value *reload.Value[*loadedTLS]
}

// loadedTLS is the result of loading the TLS files once.
type loadedTLS struct {
	*tls.Config

	certExpiry, caExpiry time.Time
}

// LoadCertificates reads the TLS files. Subsequent handshakes check the files for changes, at most
// once per second. If changed files cannot be loaded, the error is logged and the previous
// certificates stay in use. They also stay while only the new certificate has expired, is not valid
// yet, or lacks the extended key usage serverAuth. If log is nil, slog.Default() is used.
//
// A part of the CA file that has no effect, such as a truncated CRL, is an error. In a changed
// file, [Certificates.ReloadErr] reports it, and the earlier revocations stay in effect.
func LoadCertificates(f CertificateFiles, log *slog.Logger) (*Certificates, error) {
	if log == nil {
		log = slog.Default()
	}
	names := []string{f.Cert, f.Key}
	if f.CA != "" {
		names = append(names, f.CA)
	}
	var guard certs.RevocationGuard
	var inUse *loadedTLS
	v, err := reload.New(names, func() (*loadedTLS, error) {
		next, err := f.load(inUse, &guard)
		if next != nil {
			inUse = next
		}
		return next, err
	}, log)
	if err != nil {
		return nil, err
	}
	return &Certificates{value: v}, nil
}

// Config returns a configuration for [TLS] whose handshakes use the current files. Its
// VerifyConnection rejects the certificates that the CA file currently lists as revoked.
func (c *Certificates) Config() *tls.Config {
	config := c.value.Get().Clone() // the clone exposes ClientAuth, which TLS.verifies reads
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

// ReloadErr returns an error while the files have changed but cannot be loaded.
func (c *Certificates) ReloadErr() error { return c.value.ReloadErr() }

// Expiry returns when the server's certificate and the earliest of the client CAs expire. It refers
// to the certificates in use. ca is zero if clients are not verified.
func (c *Certificates) Expiry() (cert, ca time.Time) {
	v := c.value.Get()
	return v.certExpiry, v.caExpiry
}

// load reads the files. inUse is nil for the first load. After an error, the result is nil unless
// the error is a reload.Partial.
func (f *CertificateFiles) load(
	inUse *loadedTLS, guard *certs.RevocationGuard,
) (*loadedTLS, error) {
	readKeys, readCA := os.ReadFile, os.ReadFile
	if f.Reader != nil {
		readKeys, readCA = f.Reader.ReadKeyStore, f.Reader.ReadTrustStore
	}
	pair, err := f.loadPair(readKeys)
	if err != nil {
		return nil, fmt.Errorf("load certificate %s and key %s: %w", f.Cert, f.Key, err)
	}
	if inUse != nil {
		if err := certs.CheckReplacement(f.Cert, &inUse.Certificates[0], &pair); err != nil {
			return nil, err
		}
	}
	config := &loadedTLS{
		Config: &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12,
			// kazoo reads only the first record of the response to a four-letter word, and dynamic
			// sizing would limit that record to one TCP segment.
			DynamicRecordSizingDisabled: true},
	}
	config.certExpiry, _ = certs.Expiry(pair.Certificate, nil)
	if f.CA == "" || f.ClientAuth == NoCertificate {
		return config, nil
	}
	pem, err := readCA(f.CA)
	if err != nil {
		return nil, fmt.Errorf("read the client CA file: %w", err)
	}
	roots, revoked, err := certs.ParseCA(pem)
	if err != nil {
		return nil, fmt.Errorf("client CA file %s: %w", f.CA, err)
	}
	config.ClientCAs = roots
	_, config.caExpiry = certs.Expiry(nil, pem)
	config.VerifyConnection = revoked.Verify
	config.ClientAuth = tls.RequireAndVerifyClientCert
	if f.ClientAuth == WantCertificate {
		config.ClientAuth = tls.VerifyClientCertIfGiven
	}
	// Disable session resumption, because a ticket issued before a CA change would admit a client
	// that the new CA rejects.
	config.SessionTicketsDisabled = true
	if err := guard.Apply(&revoked); err != nil {
		return config, fmt.Errorf("client CA file %s: %w", f.CA, err)
	}
	return config, nil
}

func (f *CertificateFiles) loadPair(read func(string) ([]byte, error)) (tls.Certificate, error) {
	cert, err := read(f.Cert)
	key := cert
	if err == nil && f.Key != f.Cert {
		key, err = read(f.Key)
	}
	if err != nil {
		return tls.Certificate{}, err
	}
	return certs.KeyPair(cert, key)
}
