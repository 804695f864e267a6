package aclid

import (
	"encoding/asn1"
	"encoding/hex"
	"math/big"
	"strings"
)

// kerberosName reports whether s is a valid ID for the sasl scheme. ZooKeeper validates these IDs
// as Kerberos principals: a name with an @REALM suffix must have the form SERVICE or SERVICE/HOST,
// and any name without a realm is valid.
func kerberosName(s string) bool {
	principal, realm, ok := strings.Cut(s, "@")
	return !ok || !strings.ContainsAny(realm, "/@") && strings.Count(principal, "/") <= 1
}

// attributeTypes holds the attribute names that Java's X500Principal accepts.
var attributeTypes = map[string]bool{
	"CN": true, "C": true, "L": true, "S": true, "ST": true, "O": true, "OU": true, "T": true,
	"IP": true, "STREET": true, "DC": true,
	"DNQ": true, "DNQUALIFIER": true, "SURNAME": true, "GIVENNAME": true,
	"INITIALS": true, "GENERATION": true, "EMAIL": true,
	"EMAILADDRESS": true, "UID": true, "SERIALNUMBER": true,
}

// distinguishedName reports whether s is a valid ID for the x509 scheme. That is an RFC 2253
// distinguished name, optionally with the legacy separators and spaces that Java accepts.
func distinguishedName(s string) bool {
	if s == "" {
		return true // Java accepts the empty name
	}
	for {
		key, rest, ok := strings.Cut(s, "=")
		if !ok || !attributeType(strings.TrimSpace(key)) {
			return false
		}
		separator, rest, ok := skipValue(rest)
		if !ok || separator == 0 {
			return ok
		}
		s = rest
	}
}

func attributeType(s string) bool {
	s = strings.ToUpper(s)
	if attributeTypes[s] {
		return true
	}
	parts := strings.Split(strings.TrimPrefix(s, "OID."), ".")
	arcs := make([]*big.Int, len(parts))
	for i, p := range parts {
		if p == "" || strings.Trim(p, "0123456789") != "" || len(p) > 64 {
			return false
		}
		arcs[i], _ = new(big.Int).SetString(p, 10) // cannot fail, because p contains only digits
	}
	return len(arcs) >= 2 && arcs[0].Cmp(big.NewInt(2)) <= 0 &&
		(arcs[0].Cmp(big.NewInt(2)) == 0 || arcs[1].Cmp(big.NewInt(40)) < 0)
}

// skipValue skips an attribute value and the separator that follows it. separator is 0 at the end
// of the input.
func skipValue(s string) (separator byte, rest string, ok bool) {
	s = strings.TrimLeft(s, " \n")
	var n int // length of the value in bytes
	switch {
	case strings.HasPrefix(s, "#"):
		if n = strings.IndexAny(s, ",;+"); n < 0 {
			n = len(s)
		}
		ok = derHex(strings.TrimSpace(s[1:n]))
	case strings.HasPrefix(s, `"`):
		n, ok = quoted(s)
		n += len(s[n:]) - len(strings.TrimLeft(s[n:], " \n"))
	default:
		n, ok = unquoted(s)
	}
	switch {
	case !ok:
		return 0, "", false
	case n == len(s):
		return 0, "", true
	}
	return s[n], s[n+1:], strings.IndexByte(",;+", s[n]) >= 0
}

func derHex(s string) bool {
	b, err := hex.DecodeString(s)
	if err != nil {
		return false
	}
	var v asn1.RawValue
	rest, err := asn1.Unmarshal(b, &v)
	return err == nil && len(rest) == 0
}

// quoted returns the length of the quoted attribute value at the start of s.
func quoted(s string) (n int, ok bool) {
	for n = 1; n < len(s); n++ {
		switch s[n] {
		case '"':
			return n + 1, true
		case '\\':
			skip, ok := escaped(s[n+1:])
			if !ok {
				return n, false
			}
			n += skip
		}
	}
	return n, false
}

// unquoted returns the length of the unquoted attribute value at the start of s, up to the next
// separator.
func unquoted(s string) (n int, ok bool) {
	for n = 0; n < len(s); n++ {
		switch s[n] {
		case ',', ';', '+':
			return n, true
		case '"', '<', '>':
			return n, false
		case '\\':
			skip, ok := escaped(s[n+1:])
			if !ok {
				return n, false
			}
			n += skip
		}
	}
	return n, true
}

// escaped returns the length of the escape sequence at the start of s, which follows a backslash.
// It is either one special character or two hexadecimal digits.
func escaped(s string) (n int, ok bool) {
	if s != "" && strings.IndexByte(`,=+<>#;"\ `, s[0]) >= 0 {
		return 1, true
	}
	if len(s) >= 2 {
		if _, err := hex.DecodeString(s[:2]); err == nil {
			return 2, true
		}
	}
	return 0, false
}
