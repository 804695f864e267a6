package certs

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"
)

// attribute is one attribute of a distinguished name. Its value is kept raw, because the ASN.1 type
// determines how it is formatted.
type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// attributesSET is a relative distinguished name. The "SET" suffix makes encoding/asn1 decode it as
// a SET.
type attributesSET []attribute

// keywords maps the OIDs that RFC 2253 names to those names. Other attribute types are formatted as
// dotted OIDs.
var keywords = map[string]string{
	"2.5.4.3":                    "CN",
	"2.5.4.6":                    "C",
	"2.5.4.7":                    "L",
	"2.5.4.8":                    "ST",
	"2.5.4.9":                    "STREET",
	"2.5.4.10":                   "O",
	"2.5.4.11":                   "OU",
	"0.9.2342.19200300.100.1.25": "DC",
	"0.9.2342.19200300.100.1.1":  "UID",
}

var (
	errName         = errors.New("the subject is not a valid DER-encoded name")
	errEmptySubject = errors.New("the certificate's subject is empty, but it is the agent's identity in ACLs: issue a certificate with a common name (commonName in cert-manager)")
)

// Subject formats a certificate's RawSubject according to RFC 2253. The result must match Java's
// X500Principal.getName exactly, because x509 ACLs compare subjects as strings.
func Subject(der []byte) (string, error) {
	var rdns []attributesSET
	if rest, err := asn1.Unmarshal(der, &rdns); err != nil || len(rest) > 0 {
		return "", errName
	}
	var b strings.Builder
	for i, rdn := range slices.Backward(rdns) { // RFC 2253 lists the components in reverse order
		for j, a := range rdn {
			switch {
			case j > 0:
				b.WriteByte('+')
			case i < len(rdns)-1:
				b.WriteByte(',')
			}
			a.appendTo(&b)
		}
	}
	return b.String(), nil
}

// AgentSubject is like Subject for the certificate of an agent. It rejects an empty subject, which
// no ACL can name.
func AgentSubject(c *x509.Certificate) (string, error) {
	subject, err := Subject(c.RawSubject)
	if err == nil && subject == "" {
		err = errEmptySubject
	}
	return subject, err
}

func (a *attribute) appendTo(b *strings.Builder) {
	key, known := keywords[a.Type.String()]
	if !known {
		key = a.Type.String()
	}
	b.WriteString(key)
	b.WriteByte('=')
	if !known || !textual(&a.Value) {
		b.WriteByte('#')
		b.WriteString(hex.EncodeToString(a.Value.FullBytes))
		return
	}
	text := string(a.Value.Bytes)
	inner := strings.TrimLeft(text, " \r")
	lead := len(text) - len(inner)
	trail := lead + len(strings.TrimRight(inner, " \r"))
	for i, r := range text {
		switch {
		case strings.ContainsRune(`,=+<>#;"\`, r), i < lead, i >= trail:
			b.WriteByte('\\')
			b.WriteRune(r)
		case r == 0:
			b.WriteString(`\00`)
		default:
			b.WriteRune(r)
		}
	}
}

// textual reports whether an attribute value is formatted as text rather than hex. Invalid UTF-8 is
// always formatted as hex, so that distinct names cannot produce the same string.
func textual(v *asn1.RawValue) bool {
	if v.Class != asn1.ClassUniversal || v.IsCompound {
		return false
	}
	switch v.Tag {
	case asn1.TagPrintableString, asn1.TagUTF8String, asn1.TagT61String, asn1.TagIA5String,
		asn1.TagGeneralString, asn1.TagBMPString:
		return utf8.Valid(v.Bytes)
	}
	return false
}
