package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Role is a set of purposes for which a process uses its certificate. Each needs the extended key
// usage clientAuth. A certificate without extended key usages is valid for all purposes.
type Role uint8

const (
	Agent  Role = 1 << iota // connects to members, and needs a subject
	Relay                   // an Agent that serves other agents, and needs serverAuth and a host name
	Member                  // needs serverAuth and MemberName
)

// checkServer returns an ErrFile if peers would reject p, which was read from f, when they connect
// to a process with the given role.
func (p *Pair) checkServer(f Files, role Role) error {
	if role&Relay != 0 {
		if err := checkRelay(&p.Own); err != nil {
			return err
		}
	}
	// The CA file can restrict the usages too, so verify the whole chain.
	if role&(Member|Relay) != 0 && isUsageError(p.verify(x509.ExtKeyUsageServerAuth)) {
		return lacksUsage(f.Cert, x509.ExtKeyUsageServerAuth)
	}
	return nil
}

// checkRelay verifies that own is a server certificate with a host name that agents can verify.
func checkRelay(own *tls.Certificate) error {
	switch c := own.Leaf; {
	case c == nil:
		return fmt.Errorf("%w: a relay cannot authenticate to other agents with a token: use a certificate", ErrFile)
	case len(HolderOf(c).Hosts) == 0:
		return fmt.Errorf("%w: the certificate of %q has no host name that other agents can verify: issue one with \"strata ca --agent NAME=HOST,...\"", ErrFile, c.Subject)
	case !permits(own, x509.ExtKeyUsageServerAuth):
		return lacksUsage(fmt.Sprintf("the certificate of %q", c.Subject), x509.ExtKeyUsageServerAuth)
	}
	return nil
}

// CheckAgent returns an ErrFile if own, which was read from file, lacks a usage or a host name that
// an agent or a relay needs. It does not verify the issuer.
func CheckAgent(file string, own *tls.Certificate, role Role) error {
	if !permits(own, x509.ExtKeyUsageClientAuth) {
		return lacksUsage(file, x509.ExtKeyUsageClientAuth)
	}
	if role&Relay != 0 {
		return checkRelay(own)
	}
	return nil
}

// CheckReplacement returns an ErrFile if a listener must keep its certificate inUse, because
// clients would reject next, which was read from file, for a fault that inUse does not have. It is
// for listeners that do not know their clients' CAs.
func CheckReplacement(file string, inUse, next *tls.Certificate) error {
	const usage = x509.ExtKeyUsageServerAuth
	if permits(inUse, usage) && !permits(next, usage) {
		return lacksUsage(file, usage)
	}
	now := time.Now()
	switch old, c := chainOf(inUse.Certificate), chainOf(next.Certificate); {
	case len(old) == 0 || len(c) == 0 || now.Before(old[0].NotBefore) || now.After(old[0].NotAfter):
	case now.Before(c[0].NotBefore):
		return notYetValid(file, c[0])
	case now.After(c[0].NotAfter):
		return fmt.Errorf("%w: %s expired on %s: replace it with a valid certificate", ErrFile, file,
			c[0].NotAfter.Format(time.DateTime))
	}
	return nil
}

// chainOf returns the certificates in DER that can be parsed.
func chainOf(all [][]byte) (chain []*x509.Certificate) {
	for _, der := range all {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	return chain
}

// permits reports whether own and its issuers in the same file allow an extended key usage.
func permits(own *tls.Certificate, usage x509.ExtKeyUsage) bool {
	var previous *x509.Certificate
	for _, c := range chainOf(own.Certificate) {
		if previous != nil && previous.CheckSignatureFrom(c) != nil {
			continue // an unrelated certificate in a bundle
		}
		restricted := len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) > 0
		if restricted && !slices.Contains(c.ExtKeyUsage, usage) &&
			!slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny) {
			return false
		}
		previous = c
	}
	return true
}

func isUsageError(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.IncompatibleUsage
}

func lacksUsage(what string, usage x509.ExtKeyUsage) error {
	name := "clientAuth"
	if usage == x509.ExtKeyUsageServerAuth {
		name = "serverAuth"
	}
	return fmt.Errorf("%w: %s or its issuer lacks the extended key usage %s, so peers would reject it: issue a certificate with that usage",
		ErrFile, what, name)
}
