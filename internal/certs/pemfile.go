package certs

import (
	"crypto/x509"
	"errors"
	"os"
	"regexp"
	"slices"

	"github.com/strata-coord/strata/internal/textfile"
)

// asciiRun matches text that cannot be part of a PEM file in UTF-16, which has a NUL byte for each
// ASCII character.
var asciiRun = regexp.MustCompile(`[ -~][ -~\r\n]{15}`)

// decodeText converts the text of a PEM file as [textfile.Normalize] does.
//
// Operators append revocations to a CA file, so the text can be followed by DER, and UTF-16 by
// ASCII. Decoding those parts would silently drop the revocations, so they keep their bytes. A file
// that is not text keeps its bytes too, and [Revocations.Check] reports it.
func decodeText(file []byte) []byte {
	end := 0
	for end < len(file) && !startsDER(file[end:]) {
		end++
	}
	if isUTF16 := end > 0 && file[0] >= 0xfe; isUTF16 {
		if at := asciiRun.FindIndex(file[:end]); at != nil {
			end = at[0]
		}
	}

	text, err := textfile.Normalize(file[:end])
	if err != nil {
		return file
	}
	return slices.Concat(text, file[end:])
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
