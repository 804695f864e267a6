package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"slices"
)

// bundle is the content of a PEM file with several certificates. An operator may have assembled it,
// so its methods keep every byte that they do not need to change.
type bundle []byte

// bundled is a certificate, and the position of its PEM block in a bundle.
type bundled struct {
	*x509.Certificate
	start, end int
}

// certificates returns the certificates that can be parsed, in the order of the file.
func (b bundle) certificates() (all []bundled) {
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			end := len(b) - len(rest)
			all = append(all, bundled{c, bytes.LastIndex(b[:end], []byte("-----BEGIN ")), end})
		}
	}
	return all
}

// withNewer returns b with the versions of ca that expire earlier replaced by ca. A version has the
// same key, subject and issuer, so a cross-signed certificate is kept.
func (b bundle) withNewer(ca *x509.Certificate) bundle {
	for _, c := range slices.Backward(b.certificates()) {
		if sameAuthority(c.Certificate, ca) && bytes.Equal(c.RawIssuer, ca.RawIssuer) &&
			c.NotAfter.Before(ca.NotAfter) {
			b = slices.Concat(b[:c.start], encode("CERTIFICATE", ca.Raw), b[c.end:])
		}
	}
	return b
}

// pool returns the certificates as a set.
func (b bundle) pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(b)
	return pool
}

// encodeAll returns a bundle of only the given certificates.
func encodeAll(all []bundled) (b bundle) {
	for _, c := range all {
		b = append(b, encode("CERTIFICATE", c.Raw)...)
	}
	return b
}

// sameAuthority reports whether a and b verify the same signatures.
func sameAuthority(a, b *x509.Certificate) bool {
	return bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo) &&
		bytes.Equal(a.RawSubject, b.RawSubject)
}
