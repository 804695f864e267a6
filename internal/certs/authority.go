// Package certs makes and reads the certificates of members and agents.
package certs

import (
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

// MemberName is a DNS name for which the certificate of every member is issued, beside its own
// names. Whoever has a certificate of the cluster's CA without it is an agent.
const MemberName = "member.strata.internal"

// IsMember tells whether a certificate, verified before, is a member's.
func IsMember(c *x509.Certificate) bool { return c.VerifyHostname(MemberName) == nil }

// Authority is a cluster's CA.
type Authority struct {
	Cert *x509.Certificate
	Key  crypto.Signer
}

// Holder is whom a certificate is for.
type Holder struct {
	Name   string   // its common name
	Member bool     // else it is an agent
	Hosts  []string // IP addresses and DNS names, for clients that check them
}

// HolderOf is whom a certificate was issued for.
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

// backdated is how long before now certificates begin, as clocks differ.
const backdated = time.Hour

// NewAuthority makes a CA of that common name.
func NewAuthority(name string, lifetime time.Duration) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	a := &Authority{Cert: &x509.Certificate{Subject: pkix.Name{CommonName: name}}, Key: key}
	return a.Renew(lifetime)
}

// Renew returns the same CA with a later end: what it has signed before stays good.
func (a *Authority) Renew(lifetime time.Duration) (*Authority, error) {
	now := time.Now()
	template := &x509.Certificate{
		Subject: a.Cert.Subject, NotBefore: now.Add(-backdated), NotAfter: now.Add(lifetime),
		IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, a.Key.Public(), a.Key)
	if err != nil {
		return nil, fmt.Errorf("sign the CA's certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	return &Authority{cert, a.Key}, err
}

// Issue makes a key and its certificate.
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

// Certify makes a certificate for a key that is there.
func (a *Authority) Certify(
	h Holder, key crypto.PublicKey, lifetime time.Duration,
) (*x509.Certificate, error) {
	if h.Name == "" {
		return nil, errors.New("a certificate needs a name")
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: h.Name}, NotBefore: now.Add(-backdated),
		NotAfter: now.Add(lifetime), BasicConstraintsValid: true,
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
	if err == nil && !h.Member && IsMember(cert) { // by a wildcard, say
		return nil, fmt.Errorf("cannot issue an agent certificate for %q: the DNS name %s is "+
			"reserved for members",
			h.Hosts, MemberName)
	}
	return cert, err
}
