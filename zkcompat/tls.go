package zkcompat

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/tiers"
)

// TLS configures encryption. Within it everything works as without, including four-letter words.
type TLS struct {
	// Listen is a separate port where TLS begins with the first byte: ZooKeeper's secureClientPort.
	// The Server owns it from [Listen] on. Nil: there is none.
	Listen net.Listener
	// Unify lets [Config.Listen] accept TLS too: connections whose first byte begins a TLS
	// handshake get one, others are plain.
	Unify bool
	// Config has the server's certificate. If it asks clients for certificates and verifies them,
	// their subjects are identities in the ACL scheme x509. [LoadCertificates] returns one that
	// follows its files.
	Config *tls.Config
	// SuperUser is the subject, in RFC 2253 form, that passes every ACL check. Empty: no such
	// client.
	SuperUser string
	// Reverify calls Config.VerifyConnection every second for each open connection with a client
	// certificate, and closes the connection on error. With [Certificates.Config], this disconnects
	// clients whose certificates are revoked.
	Reverify bool
}

func (t *TLS) reverifies() bool {
	return t.verifies() && t.Reverify && t.Config.VerifyConnection != nil
}

// verifies reports whether clients can authenticate by a certificate.
func (t *TLS) verifies() bool {
	if t == nil {
		return false
	}
	a := t.Config.ClientAuth
	return a == tls.RequireAndVerifyClientCert || a == tls.VerifyClientCertIfGiven
}

func (t *TLS) check() error {
	switch {
	case t == nil:
		return nil
	case t.Config == nil:
		return errors.New("zkcompat: TLS without a certificate: set its Config")
	case t.Listen == nil && !t.Unify:
		return errors.New("zkcompat: TLS that no listener has: set its Listen, or Unify")
	case t.SuperUser != "" && !t.verifies():
		return errors.New("zkcompat: an x509 super user needs certificates of clients that are " +
			"verified: set Config.ClientAuth")
	}
	return nil
}

// wrapping says what the connections of a listener use.
type wrapping int

const (
	plain   wrapping = iota
	secure           // TLS
	unified          // plain, or TLS if it begins so
)

// handshakeByte is the first byte of every TLS connection: a record of type handshake. It is no
// letter, and no valid first frame begins with it.
const handshakeByte = 0x16

// wrap starts TLS if the listener and the first bytes ask for it. The caller has set a deadline.
func (s *stream) wrap() error {
	c := s.conn
	switch s.wrapping {
	case plain:
		return nil
	case unified:
		if first, err := s.r.Peek(1); err != nil || first[0] != handshakeByte {
			return err
		}
	}
	c.srv.totals.handshakes.Add(1)
	defer c.srv.totals.handshakes.Add(-1)
	t := tls.Server(&buffered{Conn: s.nc, r: s.r}, c.srv.cfg.TLS.Config)
	if err := t.Handshake(); err != nil {
		if c.srv.ctx.Err() == nil && c.srv.notes.due("tls", c.remote.String()) {
			c.srv.cfg.Logger.Warn("a client's TLS handshake failed", "client", c.from(), "err", err)
		}
		return fmt.Errorf("TLS handshake: %w", err)
	}
	s.tls, s.rw = t, t
	c.encrypted.Store(true)
	s.r = bufio.NewReaderSize(t, 8<<10)
	return s.knowCertificate(t.ConnectionState())
}

// knowCertificate adds the identity from the client's certificate.
func (s *stream) knowCertificate(state tls.ConnectionState) error {
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	name, err := certs.Subject(state.PeerCertificates[0].RawSubject)
	if err != nil {
		return fmt.Errorf("the subject of the client's certificate: %w", err)
	}
	if srv := s.conn.srv; srv.cfg.TLS.reverifies() {
		srv.credentials.Add(s.nc, func() error { return srv.cfg.TLS.Config.VerifyConnection(state) })
	}
	out := &s.conn.out
	out.identify(tiers.Identity{Scheme: "x509", ID: name}) // there is room: the connection is new
	if super := s.conn.srv.cfg.TLS.SuperUser; super != "" && name == super {
		out.identify(tiers.Identity{Scheme: "super"})
	}
	return nil
}

// buffered is a connection of which a reader has already taken some bytes. All reads go through
// that reader.
type buffered struct {
	net.Conn
	r *bufio.Reader
}

func (b *buffered) Read(p []byte) (int, error) { return b.r.Read(p) }

// closeWrite ends the outgoing side: the client has received everything.
func (s *stream) closeWrite() error {
	if s.tls != nil {
		if err := s.tls.CloseWrite(); err != nil {
			return err
		}
	}
	if half, ok := s.nc.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
