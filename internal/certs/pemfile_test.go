package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// editors maps the name of a text format to a function that converts ASCII to it.
func editors() map[string]func([]byte) []byte {
	crlf := func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("\n"), []byte("\r\n")) }
	return map[string]func([]byte) []byte{
		"CRLF":            crlf,
		"CR":              func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("\n"), []byte("\r")) },
		"UTF-8 with mark": func(b []byte) []byte { return append([]byte("\ufeff"), crlf(b)...) },
		"UTF-16LE":        func(b []byte) []byte { return append([]byte("\xff\xfe"), widen(crlf(b), "", "\x00")...) },
		"UTF-16BE":        func(b []byte) []byte { return append([]byte("\xfe\xff"), widen(b, "\x00", "")...) },
	}
}

func TestFilesFromAnyEditorAreRead(t *testing.T) {
	for name, save := range editors() {
		t.Run(name, func(t *testing.T) {
			r := newRevocationFolder(t)
			web := r.reissue("web")
			dir := filepath.Dir(r.memberCA())
			token := filepath.Join(dir, "token")
			r.check(os.WriteFile(token, []byte("token-of-16-letters\n"), 0o600))
			r.check(filepath.WalkDir(r.dir, func(path string, e fs.DirEntry, err error) error {
				if err != nil || e.IsDir() {
					return err
				}
				text, err := os.ReadFile(path)
				r.check(err)
				return os.WriteFile(path, save(text), 0o600)
			}))

			files := Files{
				Cert: filepath.Join(dir, CertName), Key: filepath.Join(dir, KeyName), CA: r.memberCA(),
			}
			p, err := files.Read(Member)
			r.check(err)
			r.check(p.Revoked.Check())
			if p.caExpiry.IsZero() {
				t.Error("the CA has no expiry, want that of its certificate")
			}
			p, err = Files{Token: token, CA: r.memberCA()}.Read(Agent)
			r.check(err)
			if p.Token != "token-of-16-letters" {
				t.Errorf("token = %q, want it without the mark and the line end", p.Token)
			}

			_, err = r.open().Revoke("web")
			r.check(err)
			_, err = r.open().Renew(Year)
			r.check(err)
			r.expectRevoked("web", web, true)
		})
	}
}

func TestListAppendedInAnotherEncodingIsHonoredOrRefused(t *testing.T) {
	ca := newRevocationFolder(t).open().CA
	const serial = 0x0d0a // a line end, which DER must keep
	der := newCRL(t, ca, 0, serial)
	list := encode(crlBlock, der)
	for editor, save := range editors() {
		// The comment has the byte 0x81, which is also the second byte of DER.
		cert := save(append([]byte("# Ё\n"), encode("CERTIFICATE", ca.Cert.Raw)...))
		for name, c := range map[string]struct {
			appended []byte
			usable   bool
		}{
			"DER":           {der, true},
			"PEM":           {list, true},
			"truncated DER": {der[:40], false},
			"truncated PEM": {list[:40], false},
			"base64":        {[]byte(base64.StdEncoding.EncodeToString(der)), false},
			"web page":      {[]byte("<html>\n<title>Not Found</title>"), false},
			"second mark":   {editors()["UTF-16LE"](list), true},
		} {
			_, revoked, err := ParseIntactCA(slices.Concat(cert, c.appended))
			if (err == nil) != c.usable {
				t.Errorf("%s and %s: ParseIntactCA = %v, want success: %v", editor, name, err, c.usable)
			}
			if c.usable && !revoked.contains(&x509.Certificate{SerialNumber: big.NewInt(serial)}, ca.Cert) {
				t.Errorf("%s and %s: the listed certificate is valid, want it revoked", editor, name)
			}
		}
	}
}

func TestCorruptListIsReportedWithLineAndRemedy(t *testing.T) {
	_, err := ParseRevocations(append([]byte("# comment\n"), encode(crlBlock, []byte{0, 0, 0})...))
	if want := "X509 CRL block at line 2 is corrupt or unsupported: replace it"; err == nil ||
		!strings.Contains(err.Error(), want) {
		t.Errorf("ParseRevocations = %v, want an error with %q", err, want)
	}
}

func TestJoinedFilesAreReadLikeCleanOnes(t *testing.T) {
	ca := newRevocationFolder(t).open().CA
	const serial = 0x01fffeefbbbf // byte-order marks, which DER must keep
	cert, der := encode("CERTIFICATE", ca.Cert.Raw), newCRL(t, ca, 0, serial)
	keyDER, err := x509.MarshalPKCS8PrivateKey(ca.Key)
	if err != nil {
		t.Fatal(err)
	}
	key := encode("PRIVATE KEY", keyDER)
	formats := editors()
	formats["LF"] = bytes.Clone
	delete(formats, "CR") // refused after DER, where text without a mark keeps its bytes

	for first, saveFirst := range formats {
		for second, saveSecond := range formats {
			for joint, start := range map[string][]byte{
				"cat":                  saveFirst(cert),
				"echo":                 append(saveFirst(cert), '\n'),
				"no line end":          saveFirst(bytes.TrimSpace(cert)),
				"no line end and echo": append(saveFirst(bytes.TrimSpace(cert)), '\n'),
			} {
				name := first + ", " + joint + ", " + second
				chain := slices.Concat(start, saveSecond(cert), saveFirst(key))
				if pair, err := KeyPair(chain, chain); err != nil || len(pair.Certificate) != 2 {
					t.Errorf("%s: KeyPair = %d certificates, %v, want 2", name, len(pair.Certificate), err)
				}
				for _, rest := range [][]byte{
					saveSecond(encode(crlBlock, der)), slices.Concat(der, []byte("\n"), saveSecond(cert)),
				} {
					_, revoked, err := ParseIntactCA(slices.Concat(start, rest))
					if err != nil || !revoked.contains(&x509.Certificate{SerialNumber: big.NewInt(serial)}, ca.Cert) {
						t.Errorf("%s: ParseIntactCA = %v, want success and the revocation", name, err)
					}
				}
			}
		}
	}

	for name, c := range map[string]struct {
		appended []byte
		usable   bool
	}{
		"truncated":      {cert[:100], false},
		"without a mark": {widen(cert, "", "\x00"), false},
		"commented out":  {append([]byte("#"), bytes.ReplaceAll(cert, []byte("\n"), []byte("\n#"))...), true},
		"after ;":        {append([]byte("; "), bytes.ReplaceAll(cert, []byte("\n"), []byte("\n; "))...), true},
		"after prose":    {append([]byte("Paste from -----BEGIN CERTIFICATE----- on:\n"), cert...), true},
		"joined to text": {append([]byte("subject=CN=ca"), cert...), false},
		"indented":       {slices.Concat([]byte("  "), cert, cert), false},
		"on one line":    {bytes.ReplaceAll(cert, []byte("\n"), []byte(" ")), false},
	} {
		_, err := KeyPair(slices.Concat(cert, c.appended), key)
		if (err == nil) != c.usable {
			t.Errorf("second certificate %s: KeyPair = %v, want success: %v", name, err, c.usable)
		}
		line := fmt.Sprintf("at line %d ", 1+bytes.Count(cert, []byte("\n")))
		if err != nil && !strings.Contains(err.Error(), line) {
			t.Errorf("second certificate %s: KeyPair = %v, want an error with %q", name, err, line)
		}
	}
}
