package certs

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// files returns the paths of a holder's certificate files.
func files(f *Folder, name string) Files {
	dir := filepath.Join(f.Dir, name)
	return Files{Cert: filepath.Join(dir, CertName), Key: filepath.Join(dir, KeyName),
		CA: filepath.Join(dir, CAName)}
}

// The certificates stay valid and mutually trusted throughout.
func TestFolderAddsAndRenewsTrustedCertificates(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "tls")
	faketime.TestWithin(t, 30*Year, func(t *testing.T) {
		one := Holder{Name: "one", Member: true, Hosts: []string{"10.0.0.1", "one.example.org"}}
		if _, err := OpenFolder(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("OpenFolder of a missing directory = %v, want ErrNotExist", err)
		}
		f, err := NewFolder(dir, Year, []byte("secret\n"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := NewFolder(dir, Year, nil); err == nil {
			t.Error("NewFolder overwrote an existing CA, want an error")
		}
		add := func(h Holder, want bool) {
			t.Helper()
			if _, created, err := f.Add(h, 5*Year); err != nil || created != want {
				t.Errorf("Add(%v) = created %v, %v; want created %v", h, created, err, want)
			}
		}
		add(one, true)
		if f, err = OpenFolder(dir); err != nil {
			t.Fatal(err)
		}
		add(one, false)
		add(Holder{Name: "web"}, true)
		if _, err := files(f, "one").Read(Member); err != nil {
			t.Error(err)
		}
		if _, err := files(f, "web").Read(Agent); err != nil {
			t.Error(err)
		}
		if runtime.GOOS != "windows" {
			for _, name := range []string{"ca/key.pem", "ca/strata.key", "one/key.pem",
				"one/strata.key", "web/key.pem"} {
				info, err := os.Stat(filepath.Join(dir, name))
				if err != nil || info.Mode().Perm() != 0o600 {
					t.Errorf("Stat(%s) = %v, %v; want mode 0600", name, info, err)
				}
			}
		}
		if _, err := os.Stat(filepath.Join(dir, "web", ClusterKeyName)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Stat of the cluster key in an agent's directory = %v, want ErrNotExist", err)
		}
		for _, h := range []Holder{{Name: "one", Member: true}, {Name: "one", Hosts: one.Hosts}} {
			if _, _, err := f.Add(h, Year); !errors.Is(err, ErrExists) {
				t.Errorf("Add(%v) = %v, want ErrExists", h, err)
			}
		}
		for _, h := range []Holder{
			{}, {Name: "CA"}, {Name: "../x"}, {Name: "a+b"},
			{Name: "x", Hosts: []string{MemberName}}, {Name: "x", Hosts: []string{"*.Strata.internal"}},
		} {
			if _, _, err := f.Add(h, Year); err == nil {
				t.Errorf("Add(%v) succeeded, want an error", h)
			}
		}

		// Renewal must work after the agent's private key has been moved to its host.
		if err := os.Remove(files(f, "web").Key); err != nil {
			t.Fatal(err)
		}
		old, err := files(f, "one").Read(Member)
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(4 * Year)
		if renewed, err := f.Renew(17 * Year); err != nil || len(renewed) != 2 {
			t.Fatalf("Renew() = %v, %v; want two certificates", renewed, err)
		}
		renewed, err := files(f, "one").Read(Member)
		if err != nil {
			t.Fatal(err)
		}
		if got := HolderOf(renewed.Own.Leaf); got.String() != one.String() {
			t.Errorf("renewed holder = %v, want %v", got, one)
		}
		// The CA was renewed too. Members with the old and the new files must trust each other.
		for _, pair := range [][2]*Pair{{old, renewed}, {renewed, old}} {
			if _, err := pair[0].Own.Leaf.Verify(x509.VerifyOptions{
				Roots: pair[1].CA, DNSName: MemberName, CurrentTime: time.Now(),
			}); err != nil {
				t.Error(err)
			}
		}
		<-time.After(16 * Year)
		if _, err := files(f, "one").Read(Member); err != nil {
			t.Error(err)
		}
	})
}

// OpenSSL encodes names as UTF8String, and derives key IDs differently from package x509.
func TestExtendedExternalCAKeepsSubjectAndKeyID(t *testing.T) {
	f, err := NewFolder(t.TempDir(), Year, nil)
	if err != nil {
		t.Fatal(err)
	}
	commonName := pkix.AttributeTypeAndValue{
		Type:  asn1.ObjectIdentifier{2, 5, 4, 3},
		Value: asn1.RawValue{Tag: asn1.TagUTF8String, Bytes: []byte("Acme CA")},
	}
	template := &x509.Certificate{
		Subject:      pkix.Name{ExtraNames: []pkix.AttributeTypeAndValue{commonName}},
		SubjectKeyId: []byte("key ID"), NotAfter: time.Now().Add(Year),
		IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, f.CA.Key.Public(), f.CA.Key)
	if err != nil {
		t.Fatal(err)
	}
	if f.CA.Cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	deployed := x509.NewCertPool()
	deployed.AddCert(f.CA.Cert)

	c, _, err := f.Add(Holder{Name: "one", Member: true}, 5*Year)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Verify(x509.VerifyOptions{Roots: deployed}); err != nil {
		t.Errorf("verify a new certificate with the previous CA file: %v", err)
	}
	if string(c.AuthorityKeyId) != "key ID" {
		t.Errorf("AuthorityKeyId = %q, want %q", c.AuthorityKeyId, "key ID")
	}
}
