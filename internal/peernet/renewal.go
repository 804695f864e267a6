package peernet

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/strata-coord/strata/internal/certs"
)

// A listener reports an agent's expiring certificate for as long as the agent's stream is open, and
// TLS cannot change the certificate of a stream. An agent that has loaded a new certificate
// therefore presents it in a separate handshake, a renewal, and names the stream:
//
//	dialer    TLS handshake that negotiates renewalProtocol, then the stream's ID (32)
//	listener  renewalResult (1)
//
// The listener verifies that handshake like any other, so a renewal proves that the agent could
// reconnect. Both ends derive the ID from the keys of the stream, so no other agent can name it. A
// relay answers the renewal of a [Feeds] stream, and forwards that of an [Agents] stream; see
// [upstreams].
//
// A stream is renewable if its handshake has negotiated renewableProtocol. Releases up to 0.9.0
// negotiate neither protocol, so they receive no renewals.
const (
	renewableProtocol = "strata-renewable"
	renewalProtocol   = "strata-renewal"

	streamIDLabel = "EXPORTER-strata-renewal"
	streamIDSize  = 32
)

// renewalResult is a listener's response to a renewal.
type renewalResult byte

const (
	renewalAccepted renewalResult = iota
	renewalUnknownStream
	renewalOtherSubject
	renewalNoCertificate
)

// err returns the dialer's error for r.
func (r renewalResult) err() error {
	switch r {
	case renewalAccepted:
		return nil
	case renewalUnknownStream:
		return certs.ErrUnknownConnection
	case renewalOtherSubject:
		return certs.ErrOtherSubject
	case renewalNoCertificate: // package tls withholds a certificate from a CA that is not listed
		return fmt.Errorf("%w: the peer does not trust the CA of this certificate", ErrCertificate)
	}
	return fmt.Errorf("%w: unknown response %d to a renewal", ErrFrame, r)
}

// negotiateRenewal lets a listener's config select the renewal protocol that the dialer offers. It
// must not list one otherwise, because a dialer that offers only other protocols would be rejected.
func negotiateRenewal(config *tls.Config, hello *tls.ClientHelloInfo) *tls.Config {
	for _, protocol := range []string{renewalProtocol, renewableProtocol} {
		if slices.Contains(hello.SupportedProtos, protocol) {
			config.NextProtos = append(config.NextProtos, protocol)
		}
	}
	return config
}

// renewalID returns the ID by which a renewal names s, or "" if s is not renewable.
func (s secured) renewalID() string {
	state := s.ConnectionState()
	if state.NegotiatedProtocol != renewableProtocol {
		return ""
	}
	id, _ := state.ExportKeyingMaterial(streamIDLabel, nil, streamIDSize) // cannot fail in TLS 1.3
	return string(id)
}

func (s secured) isRenewal() bool { return s.ConnectionState().NegotiatedProtocol == renewalProtocol }

// answerRenewal serves a renewal for one of the streams in m. It returns errAnswered or an I/O
// error.
func (s secured) answerRenewal(m *certs.Monitor, log *slog.Logger) error {
	var id [streamIDSize]byte
	if _, err := io.ReadFull(s, id[:]); err != nil {
		return fmt.Errorf("read a certificate renewal: %w", err)
	}
	result := renewalNoCertificate
	if chains := s.ConnectionState().VerifiedChains; len(chains) > 0 {
		switch err := m.Renew(string(id[:]), chains, log); {
		case err == nil:
			result = renewalAccepted
		case errors.Is(err, certs.ErrOtherSubject):
			result = renewalOtherSubject
		default:
			result = renewalUnknownStream
		}
	}
	if _, err := s.Write([]byte{byte(result)}); err != nil {
		return fmt.Errorf("respond to a certificate renewal: %w", err)
	}
	return errAnswered
}
