package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"regexp"
	"strings"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

// This file reports the parts of a CA file that look like a certificate or a revocation, but have
// no effect. Other text is not reported, because bundles contain comments and OpenSSL's dumps.

// unparsed is a copy of a CA file in which the parts that have been parsed are blanked out.
type unparsed []byte

// blank replaces the bytes in [from, to) with spaces, except for line ends.
func (u unparsed) blank(from, to int) {
	for i := from; i < to; i++ {
		if u[i] != '\n' {
			u[i] = ' '
		}
	}
}

func (u unparsed) line(offset int) int { return 1 + bytes.Count(u[:offset], []byte("\n")) }

// checkBlock reports a PEM block that is not a revocation, and that starts at the given offset,
// unless it is a usable certificate. Private keys are expected, because one file may serve as the
// key, the certificate and the CA file.
func (r *Revocations) checkBlock(block *pem.Block, file unparsed, offset int) {
	switch kind := block.Type; {
	case kind == "CERTIFICATE":
		if _, err := x509.ParseCertificate(block.Bytes); err != nil || len(block.Headers) > 0 {
			r.report("the CERTIFICATE block at line %d is corrupt or unsupported: remove or replace it", file.line(offset))
		}
	case strings.HasSuffix(kind, "PRIVATE KEY"), strings.HasSuffix(kind, "PARAMETERS"):
	default:
		r.report("the PEM block at line %d has the unsupported type %.40q: want CERTIFICATE, %s or %s",
			file.line(offset), kind, crlBlock, revokedBlock)
	}
}

// unparsedForms lists the forms of content that are reported. The first that matches applies.
var unparsedForms = []struct {
	pattern func() *regexp.Regexp
	problem string
}{
	// U+FFFE is the mark of appended text with the other byte order.
	{lazyre.New(`[\x00-\x08\x0e-\x19\x{fffe}]`),
		"is neither text in the file's encoding nor a CRL in DER: convert it to PEM, and save the file as UTF-8"},
	{lazyre.New(`(?im)^[^#\n]*?(-{3}|[–—]) ?(BEGIN|END) `),
		"is a PEM block that is incomplete, not base64, or not at the start of a line: replace it"},
	// The shortest revocation, an Ed25519 key, has 60 characters. Like all DER sequences, it starts
	// with M. Other text must be longer than a SHA-512 fingerprint in hexadecimal.
	{lazyre.New(`(?m)^[ \t\x{feff}]*(M([\w+/-]\r?\n?){55}|([\w+/]\r?\n?){130})`),
		`is base64 or hexadecimal without PEM's BEGIN and END lines: convert it to PEM`},
	{lazyre.New(`(?im)^[ \t]*<(!doctype|html|\?xml)`),
		"is a web page, probably from a failed download: replace it"},
}

// crlDump starts the output of "openssl crl -text", which omits the list itself with -noout.
const crlDump = "Certificate Revocation List (CRL):"

// checkUnparsed reports content that is neither a PEM block nor a CRL in DER.
func (r *Revocations) checkUnparsed(file unparsed) {
	var rest unparsed // without the blanks, which can be megabytes and would slow down the search
	for line := range bytes.Lines(file) {
		rest = append(append(rest, bytes.TrimRight(line, " \n")...), '\n')
	}
	for _, form := range unparsedForms {
		if at := form.pattern().FindIndex(rest); at != nil {
			r.report("the content at line %d %s", rest.line(at[0]), form.problem)
			return
		}
	}
	if bytes.Count(rest, []byte(crlDump)) > len(r.crls) {
		r.report("the file describes a CRL in text, but lacks the list itself: append it in PEM or DER format")
	}
}
