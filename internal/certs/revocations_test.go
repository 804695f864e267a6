package certs

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// revocationFolder is a CA with the member "one". Each step reopens it, as "strata ca" does.
type revocationFolder struct {
	*testing.T
	dir string
}

func newRevocationFolder(t *testing.T) revocationFolder {
	r := revocationFolder{t, t.TempDir()}
	f, err := NewFolder(r.dir, Year, nil)
	r.check(err)
	_, _, err = f.Add(Holder{Name: "one", Member: true}, Year)
	r.check(err)
	return r
}

func (r revocationFolder) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r revocationFolder) open() *Folder {
	f, err := OpenFolder(r.dir)
	r.check(err)
	return f
}

func (r revocationFolder) reissue(name string) *x509.Certificate {
	r.check(os.RemoveAll(filepath.Join(r.dir, name)))
	c, _, err := r.open().Add(Holder{Name: name}, Year)
	r.check(err)
	return c
}

func (r revocationFolder) memberCA() string { return filepath.Join(r.dir, "one", CAName) }

func (r revocationFolder) expectRevoked(what string, c *x509.Certificate, want bool) {
	r.Helper()
	file, err := os.ReadFile(r.memberCA())
	r.check(err)
	list, err := ParseRevocations(file)
	r.check(err)
	err = list.Verify(tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{c, r.open().CA.Cert}}})
	if (err != nil) != want {
		r.Errorf("Verify(%s) = %v, want revoked = %v", what, err, want)
	}
}

func TestRevokeCoversEarlierCertificatesOfOnlyThatName(t *testing.T) {
	r := newRevocationFolder(t)
	api, foreign := r.reissue("api"), newRevocationFolder(t).reissue("web")
	for range 2 {
		first, second := r.reissue("web"), r.reissue("web")
		r.expectRevoked("a new certificate", first, false)
		_, err := r.open().Revoke("web")
		r.check(err)
		r.expectRevoked("the first certificate", first, true)
		r.expectRevoked("the second certificate", second, true)
	}
	r.expectRevoked("another name", api, false)
	r.expectRevoked("the same name from another CA", foreign, false)
}

func TestCRLRevokesOnlyItsSignersCertificatesAndSurvivesRenewal(t *testing.T) {
	r := newRevocationFolder(t)
	web, api := r.reissue("web"), r.reissue("api")
	file, past := r.open().caFile(), time.Now().Add(-time.Hour)
	for c, ca := range map[*x509.Certificate]*Authority{
		web: r.open().CA, api: newRevocationFolder(t).open().CA,
	} {
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
			Number: big.NewInt(1), ThisUpdate: past, NextUpdate: past,
			RevokedCertificateEntries: []x509.RevocationListEntry{
				{SerialNumber: c.SerialNumber, RevocationTime: past},
			},
		}, ca.Cert, ca.Key)
		r.check(err)
		r.check(os.WriteFile(r.memberCA(), append(r.open().caFile(), der...), 0o600))
		r.expectRevoked("a certificate in a DER CRL", c, c == web)
		file = append(file, encode("X509 CRL", der)...)
	}
	r.check(os.WriteFile(r.memberCA(), file, 0o600))
	r.expectRevoked("a listed certificate", web, true)
	r.expectRevoked("a serial number in another CA's CRL", api, false)
	if _, err := ParseRevocations(file[:len(file)-40]); err == nil {
		t.Error("ParseRevocations accepted a truncated CRL")
	}

	_, err := r.open().Renew(Year)
	r.check(err)
	web, err = r.open().read("web")
	r.check(err)
	r.expectRevoked("a listed name after a renewal", web, true)
}

func FuzzParseRevocations(f *testing.F) {
	f.Add([]byte("0\x15\x04\x00\x04\x00\x18\x0f20260101000000Z"))
	f.Fuzz(func(t *testing.T, der []byte) {
		_, _ = ParseRevocations(der) // must not panic
		for _, kind := range []string{revokedBlock, subjectBlock, crlBlock} {
			file := encode(kind, der)
			if r, err := ParseRevocations(file); err == nil && string(r.appendTo(nil)) != string(file) {
				t.Errorf("ParseRevocations dropped the block %q", file)
			}
		}
	})
}
