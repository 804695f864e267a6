//nolint:staticcheck // x509.ParseRevocationList rejects version 1, which "openssl ca" can produce
package certs

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/sys/reload"
)

// crl is a certificate revocation list. Its signature is checked when it is used, because the
// signer may be an intermediate CA that only the peer presents.
type crl struct {
	list *pkix.CertificateList
	// pssHash is the hash function of an RSA-PSS signature, or 0 for other algorithms.
	pssHash crypto.Hash
}

// signedBy reports whether ca has signed the list.
func (c *crl) signedBy(ca *x509.Certificate) bool {
	key, isRSA := ca.PublicKey.(*rsa.PublicKey)
	if c.pssHash == 0 || !isRSA {
		return ca.CheckCRLSignature(c.list) == nil
	}
	// Package x509 accepts only a salt as long as the hash. OpenSSL's default is the longest salt.
	h := c.pssHash.New()
	h.Write(c.list.TBSCertList.Raw)
	return rsa.VerifyPSS(key, c.pssHash, h.Sum(nil), c.list.SignatureValue.RightAlign(),
		&rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthAuto}) == nil
}

func (c *crl) issuer() string {
	var name pkix.Name
	name.FillFromRDNSequence(&c.list.TBSCertList.Issuer)
	return name.String()
}

const oidRSAPSS = "1.2.840.113549.1.1.10"

// parsePSSHash returns the hash function in the parameters of an RSA-PSS signature (RFC 4055), or 0
// if they are not supported. Package rsa needs the same function for the message and for the mask.
func parsePSSHash(parameters []byte) crypto.Hash {
	var p struct {
		Hash pkix.AlgorithmIdentifier `asn1:"explicit,tag:0,optional"`
		Mask struct {
			Algorithm asn1.ObjectIdentifier
			Hash      pkix.AlgorithmIdentifier
		} `asn1:"explicit,tag:1,optional"`
	}
	_, err := asn1.Unmarshal(parameters, &p)
	if err != nil || !p.Hash.Algorithm.Equal(p.Mask.Hash.Algorithm) {
		return 0
	}
	switch p.Hash.Algorithm.String() {
	case "", "1.3.14.3.2.26":
		return crypto.SHA1
	case "2.16.840.1.101.3.4.2.4":
		return crypto.SHA224
	case "2.16.840.1.101.3.4.2.1":
		return crypto.SHA256
	case "2.16.840.1.101.3.4.2.2":
		return crypto.SHA384
	case "2.16.840.1.101.3.4.2.3":
		return crypto.SHA512
	}
	return 0
}

// addCRL parses and indexes a CRL.
func (r *Revocations) addCRL(der []byte) error {
	list, err := x509.ParseDERCRL(der)
	if err != nil {
		return err
	}
	c := &crl{list: list}
	if a := list.SignatureAlgorithm; a.Algorithm.String() == oidRSAPSS {
		if c.pssHash = parsePSSHash(a.Parameters.FullBytes); c.pssHash == 0 {
			r.report("the CRL of %q has unsupported RSA-PSS parameters: sign it with SHA-256 for both the message and the mask", c.issuer())
		}
	}
	r.crls = append(r.crls, c)
	for _, entry := range list.TBSCertList.RevokedCertificates {
		serial := entry.SerialNumber.String()
		r.serials[serial] = append(r.serials[serial], c)
	}
	return nil
}

// derSequence is the tag with which a CRL, and its first element, begin.
const derSequence = 0x30

// startsDER reports whether b starts with a sequence that has a multi-byte length. The tag is also
// the character 0, so only such a length, which is not valid text, proves that DER was intended.
func startsDER(b []byte) bool {
	return len(b) >= 2 && b[0] == derSequence && b[1] >= 0x81 && b[1] <= 0x84
}

// addDER adds the CRLs in DER, which is how CAs publish them, from anywhere in a file. It blanks
// them out in left.
//
// It tries every offset, because a truncated list states a length that includes whatever follows
// it.
func (r *Revocations) addDER(file []byte, left unparsed) {
	end, corrupt := 0, false // end is the offset after the lists that have been added
	for i := 0; i+2 <= len(file); i++ {
		if file[i] != derSequence {
			continue
		}
		binary := startsDER(file[i:])
		if !binary && (i+2 == len(file) || file[i+2] != derSequence) {
			continue
		}
		var list asn1.RawValue
		rest, err := asn1.Unmarshal(file[i:], &list)
		if err == nil {
			err = r.add(&pem.Block{Type: crlBlock, Bytes: list.FullBytes})
		}
		if err == nil {
			end = max(end, i+len(list.FullBytes))
			left.blank(i, i+len(list.FullBytes))
			r.checkDERBounds(i, list.FullBytes, rest)
		} else if binary && i >= end && !corrupt {
			corrupt = true // the elements of this list would only repeat the report
			r.report("the DER data at byte %d is truncated, or is not a CRL: replace it with a complete CRL", i)
		}
	}
}

// checkDERBounds reports a DER list at the given offset that runs into a PEM block.
func (r *Revocations) checkDERBounds(offset int, list, rest []byte) {
	const begin = "-----BEGIN "
	tail := slices.Concat(list, rest[:min(len(rest), len(begin))])
	switch i := bytes.Index(tail, []byte(begin)); {
	case i < 0:
	case i < len(list):
		r.report("the DER CRL at byte %d is truncated: replace it with a complete CRL", offset)
	case !bytes.HasSuffix(list, []byte("\n")):
		r.report("the PEM block after the DER CRL at byte %d is ignored: start it on a new line", offset)
	}
}

// checkSigners reports the CRLs that name one of the file's CAs as their issuer, but have no effect
// because none of those has signed them.
func (r *Revocations) checkSigners(authorities []*pem.Block) {
	if len(r.crls) == 0 {
		return
	}
	bySubject := make(map[string][]*x509.Certificate)
	for _, block := range authorities {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil {
			bySubject[ca.Subject.String()] = append(bySubject[ca.Subject.String()], ca)
		}
	}
	for _, c := range r.crls {
		if named := bySubject[c.issuer()]; len(named) > 0 && !slices.ContainsFunc(named, c.signedBy) {
			r.report("the signature of the CRL of %q is corrupt, unsupported or from another key: replace the CRL", c.issuer())
		}
	}
}

func (r *Revocations) report(format string, args ...any) {
	r.problems = append(r.problems, fmt.Sprintf(format, args...))
}

// Check returns an error if a part of the file has no effect, so that certificates which it was
// meant to revoke might be accepted.
func (r *Revocations) Check() error {
	if len(r.problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(r.problems, "; "))
}

// RevocationGuard handles CA files that fail [Revocations.Check], such as a partial download. Such
// a file fails the first load. At a reload, the guard only keeps it from readmitting revoked
// certificates, because a rejection would also block new revocations and the renewal of
// certificates. The zero value is ready to use. It is not safe for concurrent use.
type RevocationGuard struct {
	intact []*pem.Block // the revocations of the last version of the file that had no fault
}

// Apply checks r, the revocations that were just loaded. If their file has a fault, Apply adds the
// earlier revocations to r, and returns a [reload.Partial].
func (g *RevocationGuard) Apply(r *Revocations) error {
	err := r.Check()
	if err == nil {
		g.intact = r.blocks
		return nil
	}
	for _, block := range g.intact {
		_ = r.add(block) // cannot fail, because the block has been parsed before
	}
	return reload.Partial{Err: err}
}
