package certs

import (
	"bytes"
	"crypto/tls"
	"errors"
	"regexp"
)

// ErrEncryptedKey indicates a PEM private key that is protected by a passphrase.
var ErrEncryptedKey = errors.New(`the private key is encrypted: decrypt it with "openssl pkey -in ENCRYPTED.pem -out key.pem"`)

// certificateStart matches the first line of a certificate that is not commented out.
var certificateStart = regexp.MustCompile(`(?m)^[^#\n]*-BEGIN CERTIFICATE-`)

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

	ascii := bytes.ReplaceAll(cert, []byte{0}, nil) // to find UTF-16 without a mark too
	if err == nil && len(certificateStart.FindAll(ascii, -1)) > len(pair.Certificate) {
		return tls.Certificate{}, errors.New("a certificate of the chain is incomplete, not base64, indented, or in UTF-16 without a byte-order mark: remove or replace it")
	}
	return pair, err
}
