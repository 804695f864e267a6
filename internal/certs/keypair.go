package certs

import (
	"bytes"
	"crypto/tls"
	"errors"
)

// ErrEncryptedKey indicates a PEM private key that is protected by a passphrase.
var ErrEncryptedKey = errors.New(`the private key is encrypted: decrypt it with "openssl pkey -in ENCRYPTED.pem -out key.pem"`)

// KeyPair is like [tls.X509KeyPair], but accepts the encodings of [textfile.Normalize], and returns
// ErrEncryptedKey if that is the cause of a failure.
func KeyPair(cert, key []byte) (tls.Certificate, error) {
	cert, key = decodeText(cert), decodeText(key)
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil && (bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) ||
		bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED"))) {
		err = ErrEncryptedKey
	}
	return pair, err
}
