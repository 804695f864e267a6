package certs

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/certtest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// externalFolder returns a folder with the member "one", whose CA is ca. file is ca/cert.pem.
func externalFolder(t *testing.T, ca *certtest.Cert, file []byte) *Folder {
	t.Helper()
	dir := t.TempDir()
	ca.Install(t, dir+"/ca")
	certtest.Write(t, dir+"/ca/cert.pem", file)
	f, err := OpenFolder(dir)
	if err == nil {
		_, _, err = f.Add(Holder{Name: "one", Member: true}, time.Hour)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// renewOne renews a folder from externalFolder, and returns the member's verified credentials.
func renewOne(t *testing.T, f *Folder, lifetime time.Duration) *Pair {
	t.Helper()
	f, err := OpenFolder(f.Dir)
	if err == nil {
		_, err = f.Renew(lifetime)
	}
	if err != nil {
		t.Fatal(err)
	}
	p, err := files(f, "one").Read(Member)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestRenewKeepsIntermediateCAAndExpiresWithIt(t *testing.T) {
	type bundleOf = []*certtest.Cert
	root := certtest.Issue(t, nil, certtest.Spec{Name: "root", CA: true})
	other := certtest.Issue(t, nil, certtest.Spec{Name: "other", CA: true})
	team := certtest.Issue(t, root, certtest.Spec{Name: "team", CA: true, Lifetime: 2 * Year})
	for name, tc := range map[string]struct{ ca, trusted, chain bundleOf }{
		"only the intermediate": {ca: bundleOf{team}, trusted: bundleOf{team}},
		"root last":             {ca: bundleOf{team, root}, trusted: bundleOf{team, root, other}},
		"root first":            {ca: bundleOf{root, team}, trusted: bundleOf{other, root, team}},
		"chain to trusted root": {ca: bundleOf{team}, trusted: bundleOf{root}, chain: bundleOf{team, root}},
	} {
		t.Run(name, func(t *testing.T) {
			f := externalFolder(t, team, certtest.PEM(tc.ca...))
			one, chain := files(f, "one"), certtest.PEM(tc.chain...)
			trusted := append([]byte("# a comment\n"), certtest.PEM(tc.trusted...)...)
			certtest.Write(t, one.CA, trusted)
			certtest.Write(t, one.Cert, append(readFile(t, one.Cert), chain...))

			leaf := renewOne(t, f, 5*Year).Own.Leaf
			if !leaf.NotAfter.Equal(team.NotAfter) {
				t.Errorf("the certificate expires at %v, want the CA's %v", leaf.NotAfter, team.NotAfter)
			}
			for path, want := range map[string][]byte{
				f.CertFile(caFolder): certtest.PEM(tc.ca...), one.CA: trusted,
				one.Cert: append(encode("CERTIFICATE", leaf.Raw), chain...),
			} {
				if got := readFile(t, path); !bytes.Equal(got, want) {
					t.Errorf("%s =\n%s\nwant\n%s", path, got, want)
				}
			}
			if c, _, err := f.Add(Holder{Name: "web"}, 5*Year); err != nil || !c.NotAfter.Equal(team.NotAfter) {
				t.Errorf("Add() = %v, want a certificate that expires with the CA", err)
			}
		})
	}
}

func TestRenewReplacesOnlyTheExtendedCA(t *testing.T) {
	own := certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true, Lifetime: Year})
	namesake := certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true, Lifetime: Year})
	other := certtest.Issue(t, nil, certtest.Spec{Name: "other", CA: true})
	crossSigned := certtest.Issue(t, other, certtest.Spec{Name: "CA", CA: true, Lifetime: Year / 2, Key: own.Key})
	before := certtest.PEM(namesake, own, crossSigned, other)
	f := externalFolder(t, own, before)
	certtest.Write(t, files(f, "one").CA, before)

	renewOne(t, f, 5*Year)
	f, err := OpenFolder(f.Dir)
	if err != nil || !f.CA.Cert.NotAfter.After(time.Now().Add(5*Year)) {
		t.Fatalf("OpenFolder() = %v, want an extended CA", err)
	}
	want := slices.Concat(certtest.PEM(namesake), f.caFile(), certtest.PEM(crossSigned, other))
	for _, path := range []string{f.CertFile(caFolder), files(f, "one").CA} {
		if got := readFile(t, path); !bytes.Equal(got, want) {
			t.Errorf("%s =\n%s\nwant\n%s", path, got, want)
		}
	}
}

func TestRenewRepairsCAFileOfAgent(t *testing.T) {
	own := certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true})
	other := certtest.Issue(t, nil, certtest.Spec{Name: "other", CA: true})
	f := externalFolder(t, own, certtest.PEM(own))
	certtest.Issue(t, own, certtest.Spec{Name: "web"}).Install(t, f.Dir+"/web")
	path := files(f, "web").CA
	certtest.Write(t, path, append(certtest.PEM(other), "-----BEGIN X509 CRL-----\n"...))
	renewOne(t, f, Year)
	if got, want := readFile(t, path), certtest.PEM(own, other); !bytes.Equal(got, want) {
		t.Errorf("ca.pem =\n%s\nwant\n%s", got, want)
	}
}

func TestExpiredIntermediateMustBeRenewedByItsIssuer(t *testing.T) {
	faketime.TestWithin(t, 3*Year, func(t *testing.T) {
		root := certtest.Issue(t, nil, certtest.Spec{Name: "root", CA: true})
		team := certtest.Issue(t, root, certtest.Spec{Name: "team", CA: true, Lifetime: Year})
		f := externalFolder(t, team, certtest.PEM(team))
		one := files(f, "one")
		before := append(readFile(t, one.Cert), certtest.PEM(team)...)
		certtest.Write(t, one.Cert, before)

		time.Sleep(2 * Year)
		if _, err := f.Renew(Year); !errors.Is(err, ErrCAExpired) {
			t.Errorf("Renew() = %v, want ErrCAExpired", err)
		}
		if _, _, err := f.Add(Holder{Name: "web"}, Year); !errors.Is(err, ErrCAExpired) {
			t.Errorf("Add() = %v, want ErrCAExpired", err)
		}
		if !bytes.Equal(readFile(t, one.Cert), before) {
			t.Error("a failed renewal changed the certificate")
		}

		extended := certtest.Issue(t, root, certtest.Spec{Name: "team", CA: true, Key: team.Key})
		certtest.Write(t, f.CertFile(caFolder), certtest.PEM(team, extended))
		p := renewOne(t, f, Year)
		if want := time.Now().Add(Year); !p.certExpiry.Equal(want) {
			t.Errorf("the renewed chain expires at %v, want %v", p.certExpiry, want)
		}
		if !bytes.Equal(readFile(t, one.CA), certtest.PEM(extended)) {
			t.Error("ca.pem does not consist of the extended CA")
		}
	})
}
