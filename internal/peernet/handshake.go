package peernet

import (
	"bytes"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
)

// With Keys, a stream begins with a handshake by which both sides show that they have a key of the
// cluster, without telling it; after it the stream is as without: neither encrypted nor
// authenticated any further. Numbers are bytes:
//
//	dialer    'K', version 1, protocol 1, nonce 32
//	listener  version 1, nonce 32, proof 32
//	dialer    proof 32
//
// A proof is HMAC-SHA-256, under a key derived from the cluster's for this alone, of the side that
// makes it and all that went before: fresh nonces of both sides, so that nothing recorded helps,
// and the side's name, so that no side's proof is good for the other. The listener's is under its
// first key; the dialer may have that one at any place, and answers under the same.
//
// A listener that has certificates ends its nonce with takesTLS or wantsTLS. A dialer that has some
// then dials anew and begins with TLS. Nobody in between can hide it, as the proof is of the nonce
// too.
const (
	keyedStream      Protocol = 'K' // in the place of the protocol
	handshakeVersion byte     = 1
	nonceSize                 = 32
	proofSize                 = sha256.Size
	helloSize                 = 3 + nonceSize
	challengeSize             = 1 + nonceSize + proofSize

	noTLS    = ""
	takesTLS = "strata takes TLS" // 16 bytes: as many are left of the nonce
	wantsTLS = "strata wants TLS" // and takes nothing else
)

// ErrKey: the other side of a stream does not have the same key.
var ErrKey = errors.New("no common cluster key: give all members the same key file")

// errTakesTLS is prove's answer to a dialer that looks for it.
var errTakesTLS = errors.New("the other side takes TLS")

// proof is what one side of a stream shows.
func proof(key []byte, side string, hello, nonce []byte) []byte {
	derived, err := hkdf.Key(sha256.New, key, nil, "strata members' streams", sha256.Size)
	if err != nil {
		return nil // cannot be: the size is small
	}
	m := hmac.New(sha256.New, derived)
	m.Write([]byte(side))
	m.Write(hello)
	m.Write(nonce)
	return m.Sum(nil)
}

// prove is the dialer's side, of a stream on which nothing was sent. Errors: ErrKey; errTakesTLS if
// the dialer has certificates, too; ErrCertificate if it would need some; the stream's.
func prove(rw io.ReadWriter, proto Protocol, keys Keys, certified bool) error {
	hello := []byte{byte(keyedStream), handshakeVersion, byte(proto), helloSize - 1: 0}
	rand.Read(hello[3:]) // never fails
	if _, err := rw.Write(hello); err != nil {
		return err
	}
	var challenge [challengeSize]byte
	if _, err := io.ReadFull(rw, challenge[:]); err != nil {
		return fmt.Errorf("the peer closed the connection during the handshake: check that it "+
			"uses the same key file: %w", err)
	}
	nonce, shown := challenge[1:1+nonceSize], challenge[1+nonceSize:]
	if challenge[0] != handshakeVersion {
		return fmt.Errorf("%w: unsupported handshake version %d", ErrKey, challenge[0])
	}
	for _, key := range keys {
		if hmac.Equal(shown, proof(key, "listener", hello, nonce)) {
			wants := bytes.HasSuffix(nonce, []byte(wantsTLS))
			switch {
			case certified && (wants || bytes.HasSuffix(nonce, []byte(takesTLS))):
				return errTakesTLS
			case wants:
				return fmt.Errorf("%w: the peer requires TLS, but this member has no "+
					"certificate: issue one with \"strata ca\"", ErrCertificate)
			}
			_, err := rw.Write(proof(key, "dialer", hello, nonce))
			return err
		}
	}
	return ErrKey
}

// verify is the listener's side, of a stream whose first byte, keyedStream, was read. It reads
// nothing beyond the handshake. offer says what the listener does about TLS. Errors: ErrKey; the
// stream's.
func verify(rw io.ReadWriter, keys Keys, offer string) (Protocol, error) {
	hello := [helloSize]byte{byte(keyedStream)}
	if _, err := io.ReadFull(rw, hello[1:]); err != nil {
		return 0, err
	}
	if hello[1] != handshakeVersion {
		return 0, fmt.Errorf("%w: unsupported handshake version %d", ErrKey, hello[1])
	}
	challenge := make([]byte, 1+nonceSize, challengeSize)
	challenge[0] = handshakeVersion
	rand.Read(challenge[1:]) // never fails
	nonce := challenge[1:]
	copy(nonce[nonceSize-len(offer):], offer)
	if _, err := rw.Write(append(challenge, proof(keys[0], "listener", hello[:], nonce)...)); err != nil {
		return 0, err
	}
	var shown [proofSize]byte
	if _, err := io.ReadFull(rw, shown[:]); err != nil {
		return 0, err
	}
	if !hmac.Equal(shown[:], proof(keys[0], "dialer", hello[:], nonce)) {
		return 0, ErrKey
	}
	return Protocol(hello[2]), nil
}
