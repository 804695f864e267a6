package certs

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func newCRL(t *testing.T, ca *Authority, algorithm x509.SignatureAlgorithm, serial int64) []byte {
	t.Helper()
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), SignatureAlgorithm: algorithm, NextUpdate: time.Now(),
		RevokedCertificateEntries: []x509.RevocationListEntry{
			{SerialNumber: big.NewInt(serial), RevocationTime: time.Now()},
		},
	}, ca.Cert, ca.Key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// revokedSerials returns those of the serial numbers 1 and 2 of ca that a file revokes.
func revokedSerials(t *testing.T, file []byte, ca *Authority) (serials []int64, problems []string) {
	t.Helper()
	r, err := ParseRevocations(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, serial := range []int64{1, 2} {
		if r.contains(&x509.Certificate{SerialNumber: big.NewInt(serial)}, ca.Cert) {
			serials = append(serials, serial)
		}
	}
	return serials, r.problems
}

func TestDERListIsHonoredAnywhereOrReported(t *testing.T) {
	ca := newRevocationFolder(t).open().CA
	cert, line := encode("CERTIFICATE", ca.Cert.Raw), []byte("\n")
	one, two := newCRL(t, ca, 0, 1), newCRL(t, ca, 0, 2)
	for name, x := range map[string]struct {
		parts    [][]byte
		want     []int64
		reported bool
	}{
		"before PEM":         {[][]byte{one, line, cert}, []int64{1}, false},
		"before a PEM list":  {[][]byte{cert, one, line, encode(crlBlock, two)}, []int64{1, 2}, false},
		"two with a newline": {[][]byte{cert, one, []byte("\r\n"), two, line}, []int64{1, 2}, false},
		"two adjacent":       {[][]byte{cert, one, two}, []int64{1, 2}, false},
		"after a comment":    {[][]byte{cert, []byte("# 2000 – 0é\n"), one}, []int64{1}, false},
		"of an intermediate": {[][]byte{one}, []int64{1}, false},
		"truncated":          {[][]byte{cert, one[:len(one)-9]}, nil, true},
		"only a header":      {[][]byte{cert, one[:2]}, nil, true},
		"truncated, and DER": {[][]byte{cert, one[:len(one)-9], two}, []int64{2}, true},
		"truncated, and PEM": {[][]byte{one[:len(one)-9], line, cert}, nil, true},
	} {
		got, problems := revokedSerials(t, bytes.Join(x.parts, nil), ca)
		if !slices.Equal(got, x.want) {
			t.Errorf("%s: revoked serial numbers = %v, want %v", name, got, x.want)
		}
		if (len(problems) > 0) != x.reported {
			t.Errorf("%s: problems = %q, want a report: %v", name, problems, x.reported)
		}
	}
}

func TestPSSListIsHonoredWithAnySaltLength(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	r := newRevocationFolder(t)
	r.check(err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "rsa"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	r.check(err)
	ca := &Authority{Key: key}
	ca.Cert, err = x509.ParseCertificate(der)
	r.check(err)
	var list struct {
		Content, Algorithm asn1.RawValue
		Signature          asn1.BitString
	}
	_, err = asn1.Unmarshal(newCRL(t, ca, x509.SHA256WithRSAPSS, 1), &list)
	r.check(err)
	for _, salt := range []byte{20, 32, 127} {
		// The salt length ends the algorithm's parameters, which the content repeats.
		at := bytes.Index(list.Content.FullBytes, list.Algorithm.FullBytes)
		last := len(list.Algorithm.FullBytes) - 1
		list.Content.FullBytes[at+last], list.Algorithm.FullBytes[last] = salt, salt
		h := crypto.SHA256.New()
		h.Write(list.Content.FullBytes)
		list.Signature.Bytes, err = rsa.SignPSS(rand.Reader, key, crypto.SHA256, h.Sum(nil),
			&rsa.PSSOptions{SaltLength: int(salt)})
		r.check(err)
		signed, err := asn1.Marshal(list)
		r.check(err)
		file := slices.Concat(encode("CERTIFICATE", der), encode(crlBlock, signed))
		if got, problems := revokedSerials(t, file, ca); len(got) != 1 || len(problems) != 0 {
			t.Errorf("salt of %d bytes: revoked = %v with problems %q, want [1]", salt, got, problems)
		}
		if got, _ := revokedSerials(t, file, r.open().CA); len(got) != 0 {
			t.Errorf("salt of %d bytes: revoked for another CA = %v, want none", salt, got)
		}
	}
}

func TestTruncatedDERListPreventsStartup(t *testing.T) {
	r := newRevocationFolder(t)
	der := newCRL(t, r.open().CA, 0, 1)
	r.check(os.WriteFile(r.memberCA(), append(r.open().caFile(), der[:100]...), 0o600))
	dir := filepath.Dir(r.memberCA())
	_, err := Follow(Files{
		Cert: filepath.Join(dir, CertName), Key: filepath.Join(dir, KeyName), CA: r.memberCA(),
	}, Member, slog.New(slog.DiscardHandler))
	if !errors.Is(err, ErrFile) || !strings.Contains(err.Error(), "truncated") {
		t.Errorf("Follow() = %v, want an ErrFile about the truncated list", err)
	}
}

func TestReloadOfTruncatedDERListKeepsRevocations(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRevocationFolder(t)
		ca, base, dir := r.open().CA, r.open().caFile(), filepath.Dir(r.memberCA())
		source, err := Follow(Files{
			Cert: filepath.Join(dir, CertName), Key: filepath.Join(dir, KeyName), CA: r.memberCA(),
		}, Member, slog.New(slog.DiscardHandler))
		r.check(err)
		der := newCRL(t, ca, 0, 1)
		for _, size := range []int{len(der), 100, 50, 0} {
			r.check(os.WriteFile(r.memberCA(), slices.Concat(base, der[:size]), 0o600))
			time.Sleep(time.Minute)
			got := source.get().Revoked.contains(&x509.Certificate{SerialNumber: big.NewInt(1)}, ca.Cert)
			if want := size > 0; got != want {
				t.Errorf("with %d of the list's %d bytes: revoked = %v, want %v", size, len(der), got, want)
			}
			if err, want := source.ReloadErr(), size > 0 && size < len(der); (err != nil) != want {
				t.Errorf("with %d of the list's %d bytes: ReloadErr = %v, want an error: %v",
					size, len(der), err, want)
			}
		}
	})
}

func TestAppendingRevocationsKeepsLastByteOfDERList(t *testing.T) {
	file := []byte("0\x81\x01 ")
	if got := new(Revocations).appendTo(file); !bytes.HasPrefix(got, file) {
		t.Errorf("appendTo(%q) = %q, want the same prefix", file, got)
	}
}
