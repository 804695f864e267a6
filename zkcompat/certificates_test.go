package zkcompat_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/certtest"
	"github.com/strata-coord/strata/zkcompat"
)

// authority is a certificate authority for tests.
type authority struct {
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t testing.TB, name string) *authority {
	t.Helper()
	a := &authority{t: t}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	a.key = a.newKey()
	der, err := x509.CreateCertificate(rand.Reader, template, template, a.key.Public(), a.key)
	if err == nil {
		a.cert, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func (a *authority) newKey() *ecdsa.PrivateKey {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	return key
}

// pool returns a certificate pool that trusts the authority.
func (a *authority) pool() *x509.CertPool {
	p := x509.NewCertPool()
	p.AddCert(a.cert)
	return p
}

// sign issues a certificate that is valid for clients and for servers at 127.0.0.1. It returns the
// certificate and its key as PEM.
func (a *authority) sign(serial int64, subject pkix.Name) (cert, key []byte) {
	a.t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(serial), Subject: subject, NotBefore: time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	k := a.newKey()
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, k.Public(), a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		a.t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
}

func (a *authority) pair(serial int64, subject pkix.Name) tls.Certificate {
	a.t.Helper()
	p, err := tls.X509KeyPair(a.sign(serial, subject))
	if err != nil {
		a.t.Fatal(err)
	}
	return p
}

// certFiles holds a server's certificate files in a temporary directory.
type certFiles struct {
	t testing.TB
	zkcompat.CertificateFiles
}

func newCertFiles(t testing.TB, a *authority, clients *authority) *certFiles {
	t.Helper()
	dir := t.TempDir()
	f := &certFiles{t: t,
		Cert: filepath.Join(dir, "cert.pem"),
		Key:  filepath.Join(dir, "key.pem")}
	f.replace(a.sign(100, pkix.Name{CommonName: "server"}))
	if clients != nil {
		f.CA = filepath.Join(dir, "ca.pem")
		f.write(f.CA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: clients.cert.Raw}))
	}
	return f
}

func (f *certFiles) write(name string, b []byte) {
	f.t.Helper()
	if err := os.WriteFile(name, b, 0o600); err != nil {
		f.t.Fatal(err)
	}
}

func (f *certFiles) replace(cert, key []byte) {
	f.t.Helper()
	f.write(f.Cert, cert)
	f.write(f.Key, key)
}

func (f *certFiles) load() *zkcompat.Certificates {
	f.t.Helper()
	c, err := zkcompat.LoadCertificates(f.CertificateFiles, slog.New(slog.DiscardHandler))
	if err != nil {
		f.t.Fatal(err)
	}
	return c
}

func TestReloadKeepsCertificateThatClientsAccept(t *testing.T) {
	onlyClient := certtest.Spec{Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	expired := certtest.Spec{Delay: -2 * time.Hour, Lifetime: -time.Hour}
	for name, tc := range map[string]struct {
		inUse, next certtest.Spec
		wantLoaded  bool
	}{
		"without usages":       {wantLoaded: true},
		"loses serverAuth":     {next: onlyClient},
		"never had serverAuth": {inUse: onlyClient, next: onlyClient, wantLoaded: true},
		"not valid yet":        {next: certtest.Spec{Delay: time.Hour}},
		"neither is valid yet": {certtest.Spec{Delay: time.Hour}, certtest.Spec{Delay: time.Hour}, true},
		"expired":              {next: expired},
		"both have expired":    {inUse: expired, next: expired, wantLoaded: true},
		"renewed too late":     {inUse: expired, wantLoaded: true},
		"expires sooner":       {next: certtest.Spec{Lifetime: time.Hour}, wantLoaded: true},
	} {
		dir := t.TempDir()
		certtest.Issue(t, nil, tc.inUse).Install(t, dir)
		c, err := zkcompat.LoadCertificates(zkcompat.CertificateFiles{Cert: dir + "/cert.pem", Key: dir + "/key.pem"},
			slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		certtest.Issue(t, nil, tc.next).Install(t, dir)
		if err := c.Reload(); (err == nil) != tc.wantLoaded {
			t.Errorf("%s: Reload() = %v, want success: %v", name, err, tc.wantLoaded)
		}
	}
}
