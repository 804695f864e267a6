// Package certs issues, loads and verifies the TLS certificates of members and agents.
package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"time"
)

// MemberName is a DNS name that every member certificate contains in addition to the member's own
// names. A certificate from the cluster's CA without it identifies an agent.
const MemberName = "member.strata.internal"

// IsMember reports whether c is a member certificate. The caller must already have verified c.
func IsMember(c *x509.Certificate) bool { return c.VerifyHostname(MemberName) == nil }

// Authority is a cluster's CA.
type Authority struct {
	Cert *x509.Certificate
	Key  crypto.Signer

	minNotBefore time.Time // limits the backdating of new certificates
	maxNotAfter  time.Time // limits their lifetime, unless it is zero
}

// Intermediate reports whether another CA has signed the CA's certificate, so that only that CA can
// renew it.
func (a *Authority) Intermediate() bool {
	c := a.Cert
	// Unlike CheckSignatureFrom, CheckSignature accepts SHA-1, with which old roots are signed.
	return !bytes.Equal(c.RawIssuer, c.RawSubject) ||
		c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) != nil
}

// Holder describes the member or agent to which a certificate is issued.
type Holder struct {
	Name   string   // the certificate's common name
	Member bool     // true for a member, false for an agent
	Hosts  []string // IP addresses and DNS names, for host name verification
}

// HolderOf returns the holder to which c was issued.
func HolderOf(c *x509.Certificate) Holder {
	h := Holder{Name: c.Subject.CommonName, Member: IsMember(c)}
	for _, ip := range c.IPAddresses {
		h.Hosts = append(h.Hosts, ip.String())
	}
	for _, name := range c.DNSNames {
		if name != MemberName {
			h.Hosts = append(h.Hosts, name)
		}
	}
	return h
}

// backdated is how far in the past a new certificate's validity starts, to tolerate clock skew.
const backdated = time.Hour

// NewAuthority creates a self-signed CA with the given common name.
func NewAuthority(name string, lifetime time.Duration) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	a := &Authority{Cert: &x509.Certificate{Subject: pkix.Name{CommonName: name}}, Key: key}
	return a.Renew(lifetime)
}

// Renew returns a CA with the same key and subject but a new expiry. Certificates that a has signed
// stay valid.
func (a *Authority) Renew(lifetime time.Duration) (*Authority, error) {
	now := time.Now()
	template := &x509.Certificate{
		Subject: a.Cert.Subject, NotBefore: now.Add(-backdated), NotAfter: now.Add(lifetime),
		IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		// Issuers and revoked subjects are matched by these bytes, which package x509 would not
		// reproduce for a CA from another tool. Both are empty for a new CA.
		RawSubject: a.Cert.RawSubject, SubjectKeyId: a.Cert.SubjectKeyId,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, a.Key.Public(), a.Key)
	if err != nil {
		return nil, fmt.Errorf("sign the CA's certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	return &Authority{Cert: cert, Key: a.Key}, err
}

// Issue generates a private key and a certificate for h.
func (a *Authority) Issue(h Holder, lifetime time.Duration) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	cert, err := a.Certify(h, key.Public(), lifetime)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, nil
}

// Certify issues a certificate to h for an existing public key.
func (a *Authority) Certify(
	h Holder, key crypto.PublicKey, lifetime time.Duration,
) (*x509.Certificate, error) {
	if h.Name == "" {
		return nil, errors.New("a certificate needs a name")
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: h.Name}, NotBefore: latest(now.Add(-backdated), a.minNotBefore),
		NotAfter: earlier(a.maxNotAfter, now.Add(lifetime)), BasicConstraintsValid: true,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if h.Member {
		template.DNSNames = []string{MemberName}
	}
	if h.Member || len(h.Hosts) > 0 {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, host := range h.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.Cert, key, a.Key)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate of %q: %w", h.Name, err)
	}
	cert, err := x509.ParseCertificate(der)
	if err == nil && !h.Member && IsMember(cert) { // for example, through a wildcard host name
		return nil, fmt.Errorf("cannot issue an agent certificate for %q: the DNS name %s is reserved for members",
			h.Hosts, MemberName)
	}
	return cert, err
}
