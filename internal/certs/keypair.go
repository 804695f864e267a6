package certs

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

// ErrEncryptedKey indicates a PEM private key that is protected by a passphrase.
var ErrEncryptedKey = errors.New(`the private key is encrypted: decrypt it with "openssl pkey -in ENCRYPTED.pem -out key.pem"`)

// certificateStart matches the first line of a certificate that is not commented out with "#" or
// ";". A marker after other text is prose, unless the base64 of a certificate follows, which starts
// with "MI".
var certificateStart = lazyre.New(`(?m)^([ \t]*-+BEGIN CERTIFICATE-|[^#;\n]*-BEGIN CERTIFICATE-(\W|\\[rn])*MI)`)

// KeyPair is like [tls.X509KeyPair], but accepts the encodings of [textfile.Normalize], and returns
// ErrEncryptedKey if that is the cause of a failure. It also fails if a certificate of the chain is
// unreadable, which X509KeyPair would skip.
func KeyPair(cert, key []byte) (tls.Certificate, error) {
	cert, key = decodeText(cert), decodeText(key)
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil && (bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) ||
		bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED"))) {
		err = ErrEncryptedKey
	}
	if err != nil {
		return pair, err
	}
	if line := findSkippedCertificate(cert, pair.Certificate); line > 0 {
		return tls.Certificate{}, fmt.Errorf("the certificate at line %d is incomplete, not base64, indented, or in UTF-16 without a byte-order mark: remove or replace it", line)
	}
	return pair, nil
}

// findSkippedCertificate returns the line of the first certificate in file that is missing from the
// chain that was parsed from it, or 0 if there is none.
func findSkippedCertificate(file []byte, chain [][]byte) int {
	file = bytes.ReplaceAll(file, []byte{0}, nil) // to find UTF-16 without a mark too
	starts := certificateStart().FindAllIndex(file, -1)
	for i, start := range starts {
		end := len(file)
		if i+1 < len(starts) {
			end = starts[i+1][0]
		}
		block, _ := pem.Decode(file[start[0]:end])
		if block == nil || i >= len(chain) || !bytes.Equal(block.Bytes, chain[i]) {
			return unparsed(file).line(start[0])
		}
	}
	return 0
}
