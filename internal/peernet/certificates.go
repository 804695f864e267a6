package peernet

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"

	"github.com/strata-coord/strata/internal/certs"
)

// ErrCertificate indicates that the peer presented no certificate, or one that is not valid for the
// stream.
var ErrCertificate = certs.ErrRefused

// peekedConn is a connection that replays its first byte, which was already read to detect the
// protocol.
type peekedConn struct {
	net.Conn
	first []byte // the bytes that remain to be replayed
}

func (b *peekedConn) NetConn() net.Conn { return b.Conn }

func (b *peekedConn) Read(p []byte) (int, error) {
	if len(b.first) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.first)
	b.first = b.first[n:]
	return n, nil
}

// secured is a stream that uses TLS.
type secured struct {
	*tls.Conn
	monitor *certs.Monitor // nil if the peer's credentials are not rechecked

	// These fields are set only on a dialed stream.
	own       *certs.Source
	presented *tls.Certificate // that of own in the handshake; nil with a token
}

var _ map[secured]struct{} // servers use their streams as map keys

// monitored registers the TLS stream with the monitor m, which closes it if the peer's certificate
// is revoked. The caller must close the returned stream.
func (s secured) monitored(m *certs.Monitor, own *certs.Source) secured {
	state := s.ConnectionState()
	m.Add(s.NetConn(), func() error { return own.Verify(state) })
	s.monitor = m
	return s
}

// monitorExpiry reports an agent's certificate when it is expiring. s must be monitored.
func (s secured) monitorExpiry(log *slog.Logger) {
	address := s.RemoteAddr().String()
	if Relayed(s) {
		address = "via relay " + address
	}
	s.monitor.AddClient(s.NetConn(), address, s.ConnectionState().VerifiedChains, log)
}

// ExpiringAgents returns the expiring certificates of the connected agents, including those that
// connect through relays.
func (p *Port) ExpiringAgents() certs.Expiring { return p.monitor.Expiring() }

// ExpiringAgents returns the expiring certificates of the agents that have a feed stream. The relay
// cannot see the certificates in the streams that it forwards.
func (r *Relay) ExpiringAgents() certs.Expiring { return r.monitor.Expiring() }

// Close closes the underlying connection immediately. tls.Conn.Close could block on sending
// close_notify, which is unnecessary because all messages are length-prefixed, so truncation is
// detected anyway.
func (s secured) Close() error {
	if s.monitor != nil {
		s.monitor.Remove(s.NetConn())
	}
	return s.NetConn().Close()
}

// PeerCertificate returns the peer's verified certificate, or nil if it presented none or the
// stream is plaintext.
func PeerCertificate(c net.Conn) *x509.Certificate {
	s, ok := c.(tlsConn)
	if !ok {
		return nil
	}
	if shown := s.ConnectionState().PeerCertificates; len(shown) > 0 {
		return shown[0]
	}
	return nil
}

// insideTLS reports whether c uses TLS, whether or not the peer presented a certificate.
func insideTLS(c net.Conn) bool {
	_, inside := c.(tlsConn)
	return inside
}
