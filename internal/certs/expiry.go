package certs

import (
	"crypto/x509"
	"encoding/pem"
	"slices"
	"time"
)

// Expiry returns when a certificate chain and a PEM bundle of CAs expire. A result is zero if its
// input has no certificates.
//
// A chain expires with its earliest certificate. If the bundle has issuers of the chain, ca is the
// latest expiry among them, so a CA that has been rotated out is ignored. Otherwise any CA may be
// in use, and ca is the earliest expiry in the bundle.
func Expiry(chain [][]byte, bundle []byte) (cert, ca time.Time) {
	own := chainOf(chain)
	for _, c := range own {
		cert = earlier(cert, c.NotAfter)
	}

	var issuer time.Time
	for block, rest := pem.Decode(decodeText(bundle)); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue // skip other PEM blocks, such as revoked keys
		}
		ca = earlier(ca, c.NotAfter)
		issued := func(x *x509.Certificate) bool { return x.CheckSignatureFrom(c) == nil }
		if c.NotAfter.After(issuer) && slices.ContainsFunc(own, issued) {
			issuer = c.NotAfter
		}
	}
	if !issuer.IsZero() {
		ca = issuer
	}
	return cert, ca
}

// earlier returns the earlier of two times, ignoring a if it is zero.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// Expiry returns when the certificate and the CA in use expire. They can differ from the files if a
// reload has failed. Both results are zero if s is nil, and cert is zero with a token.
func (s *Source) Expiry() (cert, ca time.Time) {
	if s == nil {
		return cert, ca
	}
	p := s.get()
	return p.certExpiry, p.caExpiry
}
