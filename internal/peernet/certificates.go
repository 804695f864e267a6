package peernet

import (
	"crypto/tls"
	"crypto/x509"
	"net"

	"github.com/strata-coord/strata/internal/certs"
)

// ErrCertificate: the other side of a stream shows no certificate, or none that is good for it.
var ErrCertificate = certs.ErrRefused

// begun is a connection whose first byte was read already.
type begun struct {
	net.Conn
	first []byte // what is left of it
}

func (b *begun) NetConn() net.Conn { return b.Conn }

func (b *begun) Read(p []byte) (int, error) {
	if len(b.first) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.first)
	b.first = b.first[n:]
	return n, nil
}

// secured is a stream inside TLS.
type secured struct {
	*tls.Conn
	monitor *certs.Monitor // nil if the peer's credentials are not rechecked
}

// monitored returns s registered with m, which closes it if the peer's certificate is revoked.
// The caller must close the result.
func (s secured) monitored(m *certs.Monitor, own *certs.Source) secured {
	state := s.ConnectionState()
	m.Add(s.NetConn(), func() error { return own.Verify(state) })
	return secured{s.Conn, m}
}

// Close ends the connection at once: a tls.Conn would wait until the other side takes its goodbye.
// What is said on streams tells its length, so an early end is noticed without one.
func (s secured) Close() error {
	if s.monitor != nil {
		s.monitor.Remove(s.NetConn())
	}
	return s.NetConn().Close()
}

// PeerCertificate is what the other side of a stream has shown, verified; nil for a plain stream.
func PeerCertificate(c net.Conn) *x509.Certificate {
	s, ok := c.(interface{ ConnectionState() tls.ConnectionState })
	if !ok {
		return nil
	}
	if shown := s.ConnectionState().PeerCertificates; len(shown) > 0 {
		return shown[0]
	}
	return nil
}

// insideTLS tells whether a stream is, whoever is at its other end.
func insideTLS(c net.Conn) bool {
	_, inside := c.(interface{ ConnectionState() tls.ConnectionState })
	return inside
}
