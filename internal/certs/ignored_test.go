package certs

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/sys/reload"
)

// widen converts ASCII to UTF-16 with the given bytes around each character.
func widen(text []byte, before, after string) (wide []byte) {
	for _, c := range text {
		wide = append(append(append(wide, before...), c), after...)
	}
	return wide
}

func TestContentWithoutEffectIsReported(t *testing.T) {
	ca := newRevocationFolder(t).open().CA
	cert, der := encode("CERTIFICATE", ca.Cert.Raw), newCRL(t, ca, 0, 1)
	list, bare := encode(crlBlock, der), base64.StdEncoding.EncodeToString
	lines := bytes.SplitAfter(list, []byte("\n"))
	body := bytes.Join(lines[1:len(lines)-2], nil)
	for name, c := range map[string]struct{ appended, want string }{
		"UTF-16LE with a mark":   {"\xff\xfe" + string(widen(list, "", "\x00")), "save the file as UTF-8"},
		"UTF-16BE":               {string(widen(list, "\x00", "")), "save the file as UTF-8"},
		"UTF-32":                 {string(widen(list, "", "\x00\x00\x00")), "neither text"},
		"gzip":                   {"\x1f\x8b\x08\x00", "neither text"},
		"base64":                 {bare(der), "base64"},
		"base64 in lines":        {strings.ReplaceAll(string(body), "\n", "\r\n"), "base64"},
		"base64 of PEM":          {bare(list), "base64"},
		"hexadecimal":            {hex.EncodeToString(der), "hexadecimal"},
		"another label":          {string(encode("CRL", der)), `"CRL"`},
		"PKCS7":                  {string(encode("PKCS7", der)), `"PKCS7"`},
		"key without REVOKED":    {string(encode("PUBLIC KEY", ca.Cert.RawSubjectPublicKeyInfo)), `"PUBLIC KEY"`},
		"label in lower case":    {strings.ToLower(string(lines[0])), "PEM block"},
		"no first line":          {string(list[len(lines[0]):]), "PEM block"},
		"truncated certificate":  {string(cert[:100]), "PEM block"},
		"certificate after mark": {"\ufeff" + string(cert), "PEM block"},
		"corrupt certificate":    {string(encode("CERTIFICATE", der)), "CERTIFICATE block"},
		"dump without list":      {crlDump + "\n  Version 2\n", "lacks the list"},
		"web page":               {"<!DOCTYPE html>\n<title>Not Found</title>", "web page"},

		"dump with list":        {crlDump + "\n  Version 2\n" + string(list), ""},
		"private key":           {string(encode("EC PRIVATE KEY", []byte("key"))), ""},
		"commented certificate": {"#" + strings.ReplaceAll(string(cert), "\n", "\n#"), ""},
		"bundle's text": {"Main Root CA – Zürich\n" + strings.Repeat("=", 140) + "\nBag Attributes\n" +
			strings.Repeat("0f", 64) + "\n\n" + string(cert), ""},
	} {
		_, problems := revokedSerials(t, slices.Concat(cert, []byte(c.appended)), ca)
		if got := strings.Join(problems, "; "); c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: problems = %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyIntactFileWithdrawsRevocation(t *testing.T) {
	ca := newRevocationFolder(t).open().CA
	base := encode("CERTIFICATE", ca.Cert.Raw)
	list := encode(crlBlock, newCRL(t, ca, 0, 1))
	var guard RevocationGuard
	for _, step := range []struct {
		name     string
		appended []byte
		revoked  bool
	}{
		{"PEM list", list, true},
		{"list in UTF-16", widen(list, "", "\x00"), true},
		{"unknown block", encode("PKCS7", []byte("x")), true},
		{"no list", nil, false},
	} {
		r, err := ParseRevocations(slices.Concat(base, step.appended))
		if err != nil {
			t.Fatal(err)
		}
		if err := guard.Apply(&r); errors.As(err, new(reload.Partial)) != (r.Check() != nil) {
			t.Errorf("%s: Apply = %v, want a reload.Partial for the fault %v", step.name, err, r.Check())
		}
		if got := len(r.serials["1"]) > 0; got != step.revoked {
			t.Errorf("%s: revoked = %v, want %v", step.name, got, step.revoked)
		}
	}
}
