package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"os"
	"regexp"

	"github.com/strata-coord/strata/internal/text/textfile"
)

// asciiRun matches text that cannot be part of a PEM file in UTF-16, which has a NUL byte for each
// ASCII character.
var asciiRun = regexp.MustCompile(`[ -~][ -~\r\n]{15}`)

// decodeText converts the text of a PEM file as [textfile.Normalize] does.
//
// Operators join files with cat to make a chain or a bundle, or to add revocations. Each part
// therefore has its own encoding, and may lack the final line end. A part in DER keeps its bytes.
// So does a part that is not text, which [Revocations.Check] reports.
func decodeText(file []byte) (decoded []byte) {
	for len(file) > 0 {
		part := file[:firstPartSize(file)]
		file = file[len(part):]

		if text, err := textfile.Normalize(part); err == nil && !startsDER(part) {
			part = bytes.ReplaceAll(text, []byte("----------BEGIN "), []byte("-----\n-----BEGIN "))
			if len(file) > 0 && !bytes.HasSuffix(part, []byte("\n")) {
				part = append(part, '\n')
			}
		}
		decoded = append(decoded, part...)
	}
	return decoded
}

// firstPartSize returns the offset at which the encoding of a file, which must not be empty, may
// change: at a byte-order mark, at DER, or at ASCII after UTF-16.
func firstPartSize(file []byte) int {
	end := max(1, markSize(file))
	if startsDER(file) { // skip its content, which may contain the bytes of a mark
		if rest, err := asn1.Unmarshal(file, new(asn1.RawValue)); err == nil {
			end = len(file) - len(rest)
		}
	}
	for end < len(file) && markSize(file[end:]) == 0 && !startsDER(file[end:]) {
		end++
	}
	if isUTF16 := markSize(file) == 2; !isUTF16 {
		return end
	}

	if at := asciiRun.FindIndex(file[:end]); at != nil {
		end = at[0]
	}
	if end%2 == 1 && end < len(file) && file[end-1] == 0 {
		end++ // the run began with the second byte of a big-endian character
	}
	return end - end%2 // an odd byte, such as the line end of echo, belongs to the next part
}

// markSize returns the size of the byte-order mark at the start of b, or 0 if there is none.
func markSize(b []byte) int {
	for _, mark := range [...]string{"\ufeff", "\xff\xfe", "\xfe\xff"} {
		if bytes.HasPrefix(b, []byte(mark)) {
			return len(mark)
		}
	}
	return 0
}

// readPEM reads a PEM file. See decodeText.
func readPEM(path string) ([]byte, error) {
	file, err := os.ReadFile(path)
	return decodeText(file), err
}

// ParseCA returns the certificates and the revocations of a CA file. The caller must also use
// [Revocations.Check] or a [RevocationGuard].
func ParseCA(file []byte) (*x509.CertPool, Revocations, error) {
	file = decodeText(file)
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(file) {
		return nil, Revocations{}, errors.New("the file contains no PEM certificate")
	}
	revoked, err := ParseRevocations(file)
	return roots, revoked, err
}

// ParseIntactCA is like [ParseCA], but also fails if a part of the file has no effect. It is for
// files that are never reloaded.
func ParseIntactCA(file []byte) (*x509.CertPool, Revocations, error) {
	roots, revoked, err := ParseCA(file)
	if err == nil {
		err = revoked.Check()
	}
	return roots, revoked, err
}
