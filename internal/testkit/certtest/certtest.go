// Package certtest issues certificates as an external CA would: with any validity, usages and
// chain.
package certtest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// Spec describes a certificate.
type Spec struct {
	Name     string
	CA       bool
	DNSNames []string
	Usages   []x509.ExtKeyUsage // if empty, the certificate has no extended key usages
	Delay    time.Duration      // from now until the certificate is valid
	Lifetime time.Duration      // from now until it expires; the default is ten years
	Key      *ecdsa.PrivateKey  // if nil, a key is generated
}

// Cert is a certificate with its private key.
type Cert struct {
	*x509.Certificate
	Key *ecdsa.PrivateKey
}

// Issue returns a certificate that issuer has signed. If issuer is nil, it is self-signed.
func Issue(t testing.TB, issuer *Cert, s Spec) *Cert {
	t.Helper()
	var err error
	if s.Key == nil {
		s.Key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		check(t, err)
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: s.Name}, DNSNames: s.DNSNames, ExtKeyUsage: s.Usages,
		NotBefore: now.Add(s.Delay), NotAfter: now.Add(cmp.Or(s.Lifetime, 10*365*24*time.Hour)),
		IsCA: s.CA, BasicConstraintsValid: true,
	}
	issuer = cmp.Or(issuer, &Cert{template, s.Key})
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Certificate, s.Key.Public(), issuer.Key)
	check(t, err)
	c, err := x509.ParseCertificate(der)
	check(t, err)
	return &Cert{c, s.Key}
}

// PEM returns a bundle of the certificates.
func PEM(all ...*Cert) (file []byte) {
	for _, c := range all {
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return file
}

// Install writes c and its chain to cert.pem in dir, and its key to key.pem.
func (c *Cert) Install(t testing.TB, dir string, chain ...*Cert) {
	t.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(c.Key)
	check(t, err)
	Write(t, filepath.Join(dir, "key.pem"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	Write(t, filepath.Join(dir, "cert.pem"), append(PEM(c), PEM(chain...)...))
}

// Write atomically replaces a private file, and creates its directory if necessary.
func Write(t testing.TB, path string, content []byte) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, atomicfile.FS{}.WriteFile(path, content, 0o600))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
