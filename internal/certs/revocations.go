package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// The PEM types of revocations.
const (
	revokedBlock = "REVOKED PUBLIC KEY"
	subjectBlock = "REVOKED SUBJECT"
	crlBlock     = "X509 CRL"
)

// Revocations holds the revocations of a CA file. The zero value is empty. There are three kinds:
//
//   - A public key. It covers renewals, which keep the key but change the serial number.
//   - A subject, with a time. It covers the certificates that one CA has issued for a name until
//     then, even if their files are lost. A later certificate for the name is valid.
//   - A CRL. It covers the listed certificates of the CA that signed it, even after its nextUpdate.
type Revocations struct {
	blocks   []*pem.Block             // all revocations, in the order of the file
	keys     map[string]bool          // by DER-encoded SubjectPublicKeyInfo
	subjects map[subjectKey]time.Time // the latest revoked NotBefore
	serials  map[string][]*crl        // the CRLs that list a serial number, which is in decimal
	crls     []*crl
	problems []string // see Check
}

// revokedSubject is the ASN.1 content of a subjectBlock.
type revokedSubject struct {
	AuthorityKeyID []byte
	Subject        []byte    // DER
	Until          time.Time `asn1:"generalized"`
}

type subjectKey struct{ authorityKeyID, subject string }

func subjectKeyOf(c *x509.Certificate) subjectKey {
	return subjectKey{string(c.AuthorityKeyId), string(c.RawSubject)}
}

// ParseRevocations returns the revocations in a PEM file, which may also contain CRLs in DER. It
// fails on a malformed PEM revocation. [Revocations.Check] reports other faults, which a reload
// tolerates.
func ParseRevocations(file []byte) (r Revocations, err error) {
	// Fail on a malformed block. pem.Decode skips those, which would silently drop a revocation.
	remaining := make(map[string]int)
	for _, kind := range []string{revokedBlock, subjectBlock, crlBlock} {
		remaining[kind] = bytes.Count(file, []byte("BEGIN "+kind))
	}
	var authorities []*pem.Block
	left := unparsed(bytes.Clone(file))
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		end := len(file) - len(rest)
		start := max(0, bytes.LastIndex(file[:end], []byte("-----BEGIN ")))
		left.blank(start, end)
		if block.Type == "CERTIFICATE" {
			authorities = append(authorities, block)
		}
		if remaining[block.Type] == 0 {
			r.checkBlock(block, left, start)
			continue
		}
		if r.add(block) != nil { // the cause is a dump of ASN.1 tags, which helps no operator
			return Revocations{}, fmt.Errorf("the %s block at line %d is corrupt or unsupported: replace it with an intact copy", block.Type, left.line(start))
		}
		remaining[block.Type]--
	}
	for kind, n := range remaining {
		if n != 0 {
			return Revocations{}, fmt.Errorf("invalid %s block: truncated, not base64, or not at the start of a line: replace it with an intact copy", kind)
		}
	}
	before := len(r.problems)
	r.addDER(file, left)
	if len(r.problems) == before { // otherwise the remains of a list would be reported again
		r.checkUnparsed(left)
	}
	r.checkSigners(authorities)
	return r, nil
}

// add parses and adds one revocation.
func (r *Revocations) add(block *pem.Block) error {
	if r.keys == nil {
		r.keys, r.subjects = make(map[string]bool), make(map[subjectKey]time.Time)
		r.serials = make(map[string][]*crl)
	}
	switch block.Type {
	case revokedBlock:
		if _, err := x509.ParsePKIXPublicKey(block.Bytes); err != nil {
			return err
		}
		r.keys[string(block.Bytes)] = true
	case subjectBlock:
		var s revokedSubject
		if _, err := asn1.Unmarshal(block.Bytes, &s); err != nil {
			return err
		}
		key := subjectKey{string(s.AuthorityKeyID), string(s.Subject)}
		r.subjects[key] = latest(r.subjects[key], s.Until)
	case crlBlock:
		if err := r.addCRL(block.Bytes); err != nil {
			return err
		}
	}
	r.blocks = append(r.blocks, block)
	return nil
}

// revokeName revokes the key of c, and all certificates that its CA has issued for its subject.
func (r *Revocations) revokeName(c *x509.Certificate) error {
	if !r.keys[string(c.RawSubjectPublicKeyInfo)] {
		if err := r.add(&pem.Block{Type: revokedBlock, Bytes: c.RawSubjectPublicKeyInfo}); err != nil {
			return err
		}
	}
	if r.coversSubject(c) {
		return nil
	}
	until := latest(c.NotBefore, time.Now().Add(-backdated)).UTC()
	der, err := asn1.Marshal(revokedSubject{c.AuthorityKeyId, c.RawSubject, until})
	if err != nil {
		return err
	}
	return r.add(&pem.Block{Type: subjectBlock, Bytes: der})
}

func (r *Revocations) coversSubject(c *x509.Certificate) bool {
	until, found := r.subjects[subjectKeyOf(c)]
	return found && !c.NotBefore.After(until)
}

// earliestValid returns a NotBefore that no revoked subject covers.
func (r *Revocations) earliestValid() (t time.Time) {
	for _, until := range r.subjects {
		t = latest(t, until.Add(time.Second))
	}
	return t
}

// contains reports whether c, which issuer has signed, is revoked.
func (r *Revocations) contains(c, issuer *x509.Certificate) bool {
	return r.keys[string(c.RawSubjectPublicKeyInfo)] || r.coversSubject(c) ||
		slices.ContainsFunc(r.serials[c.SerialNumber.String()],
			func(list *crl) bool { return list.signedBy(issuer) })
}

// Verify returns ErrRefused if a certificate in the peer's chain is revoked.
func (r *Revocations) Verify(state tls.ConnectionState) error {
	for _, chain := range state.VerifiedChains {
		for i, c := range chain {
			if r.contains(c, chain[min(i+1, len(chain)-1)]) {
				return fmt.Errorf("%w: the certificate of %q is revoked", ErrRefused, c.Subject)
			}
		}
	}
	return nil
}

// appendTo returns a PEM file with the revocations added that it lacks.
func (r *Revocations) appendTo(file []byte) []byte {
	// Do not trim the file, because the last byte of a DER list may look like white space.
	file = slices.Clone(file)
	if len(file) > 0 && !bytes.HasSuffix(file, []byte("\n")) {
		file = append(file, '\n')
	}
	for _, block := range r.blocks {
		if text := encode(block.Type, block.Bytes); !bytes.Contains(file, text) {
			file = append(file, text...)
		}
	}
	return file
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
