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

// If the cluster has a key, each stream starts with a challenge-response handshake, in which both
// sides prove that they know the key without revealing it. The handshake neither encrypts nor
// authenticates the rest of the stream. Its messages are as follows, with sizes in bytes:
//
//	dialer    'K', version (1), protocol (1), nonce (32)
//	listener  version (1), nonce (32), proof (32)
//	dialer    proof (32)
//
// A proof is an HMAC-SHA-256 under a key that is derived from the cluster key for this purpose. It
// covers both nonces, which prevents replay, and the name of the proving side, which prevents
// reflection. The listener uses its first key. The dialer accepts any of its own keys, and responds
// with the one that matched.
//
// A listener that has certificates ends its nonce with takesTLS or wantsTLS. A dialer that also has
// certificates then reconnects with TLS. The proof covers the nonce, so an attacker cannot remove
// the marker to force a downgrade.
//
// A listener that has Options.NoMembers but no key ends its nonce with noMembers. No dialer can
// verify that marker, so it only selects the error of a handshake that has failed.
const (
	keyedStream      Protocol = 'K' // sent instead of the protocol byte
	handshakeVersion byte     = 1
	nonceSize                 = 32
	proofSize                 = sha256.Size
	helloSize                 = 3 + nonceSize
	challengeSize             = 1 + nonceSize + proofSize

	noTLS    = ""
	takesTLS = "strata takes TLS" // TLS is optional; 16 bytes of the nonce stay random
	wantsTLS = "strata wants TLS" // TLS is required

	noMembers = "strata is single"
)

// ErrKey indicates that the two sides of a stream have no cluster key in common.
var ErrKey = errors.New("no common cluster key: give all members the same key file")

// errTakesTLS is returned by prove if both sides support TLS, so that the dialer reconnects with
// it.
var errTakesTLS = errors.New("the other side takes TLS")

// proof computes the HMAC with which the named side of the handshake proves that it knows key.
func proof(key []byte, side string, hello, nonce []byte) []byte {
	derived, err := hkdf.Key(sha256.New, key, nil, "strata members' streams", sha256.Size)
	if err != nil {
		return nil // unreachable: the requested key size is within HKDF's limit
	}
	m := hmac.New(sha256.New, derived)
	m.Write([]byte(side))
	m.Write(hello)
	m.Write(nonce)
	return m.Sum(nil)
}

// prove performs the dialer's side of the cluster key handshake on a new stream. It returns ErrKey
// if no key matches, errTakesTLS if both sides have certificates, ErrCertificate if the listener
// requires a certificate that the dialer lacks, ErrNoMembers, or an I/O error.
func prove(rw io.ReadWriter, proto Protocol, keys Keys, certified bool) error {
	hello := []byte{byte(keyedStream), handshakeVersion, byte(proto), helloSize - 1: 0}
	rand.Read(hello[3:]) // never fails
	if _, err := rw.Write(hello); err != nil {
		return err
	}
	var challenge [challengeSize]byte
	if _, err := io.ReadFull(rw, challenge[:]); err != nil {
		return fmt.Errorf("the peer closed the connection during the handshake: check that it uses the same key file: %w", err)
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
				return fmt.Errorf("%w: the peer requires TLS, but this member has no certificate: issue one with \"strata ca\"", ErrCertificate)
			}
			_, err := rw.Write(proof(key, "dialer", hello, nonce))
			return err
		}
	}
	if proto != Agents && bytes.HasSuffix(nonce, []byte(noMembers)) {
		return ErrNoMembers
	}
	return ErrKey
}

// verify performs the listener's side of the cluster key handshake, after the first byte has been
// read, and returns the requested protocol. It reads nothing beyond the handshake. The offer
// argument tells the dialer whether the listener accepts or requires TLS. verify returns ErrKey or
// an I/O error.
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
