package turns

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
)

// PriorityProtocol is the application protocol (ALPN) with which a client claims priority for its
// handshake. No server selects it. The claim is not authenticated, so it only chooses a queue.
const PriorityProtocol = "strata-priority"

// Acceptor performs the server's side of the TLS handshakes of one listener. It is safe for
// concurrent use.
//
// A handshake first waits in a Lobby, when the client's hello has arrived. It ends its turn whenever
// it reads, writes, or calls a function of the configuration, which may block. It then continues
// ahead of the handshakes that have not begun.
type Acceptor struct {
	base  *tls.Config // as given to NewAcceptor
	outer *tls.Config // calls configForClient, and holds the keys of session tickets

	lobby *Lobby
	begun Queue
}

// NewAcceptor returns an Acceptor that uses the node's slots and the given configuration.
func (n *Node) NewAcceptor(config *tls.Config) *Acceptor {
	a := &Acceptor{
		base: config, outer: config.Clone(),
		lobby: n.NewLobby(),
		begun: Queue{pool: n.Handshakes, discipline: begun},
	}
	a.outer.GetConfigForClient = a.configForClient
	return a
}

// Handshake starts TLS on raw, which must have a deadline. If the client leaves or ctx is done before
// the first turn, or if the queue overflows, it returns ErrBusy. The caller must close raw after any
// error, and must set a new deadline to read from it.
func (a *Acceptor) Handshake(ctx context.Context, raw net.Conn) (*tls.Conn, error) {
	c := &conn{Conn: Conn{Conn: raw}, handshake: &handshake{ctx: ctx}}
	t := tls.Server(c, a.outer)
	err := t.Handshake()
	h := c.handshake
	c.handshake = nil
	h.turn.End()
	c.StopReading() // discards nothing after a complete handshake, which reads after its hello
	return t, err
}

// configForClient waits for the first turn of a handshake, and returns its configuration.
func (a *Acceptor) configForClient(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	c, config := hello.Conn.(*conn), a.base
	if config.GetConfigForClient != nil {
		own, err := config.GetConfigForClient(hello)
		if err != nil {
			return nil, err
		}
		if own != nil {
			config = own
		}
	}
	var err error
	h, priority := c.handshake, slices.Contains(hello.SupportedProtos, PriorityProtocol)
	if h.turn, err = a.lobby.Admit(h.ctx, &c.Conn, priority); err != nil {
		h.refused = true
		return nil, err
	}
	h.begun = &a.begun
	return c.withoutTurnInCallbacks(config), nil
}

// handshake is the state of a connection during Acceptor.Handshake, whose goroutine owns it.
type handshake struct {
	ctx     context.Context
	turn    Turn
	begun   *Queue // nil until the first turn
	refused bool   // the first turn was refused
}

// resume takes another turn, if the handshake has had its first one. The wait is short, because
// the queue is served first.
func (h *handshake) resume() {
	if h.begun != nil && h.begun.take(context.Background()) == nil {
		h.turn = Turn{pool: h.begun.pool}
	}
}

// conn is the transport of a TLS connection. During the handshake, it holds no turn while it waits
// for the client.
type conn struct {
	Conn
	handshake *handshake // nil afterwards
}

// NetConn returns the underlying connection.
func (c *conn) NetConn() net.Conn { return c.Conn.Conn }

func (c *conn) Read(b []byte) (n int, err error) {
	h := c.handshake
	if h == nil {
		return c.Conn.Read(b)
	}
	h.turn.End()
	n, err = c.Conn.Read(b)
	if err == nil {
		h.resume()
	}
	return n, err
}

// Write takes no new turn, because a handshake writes only at the end of a computation.
func (c *conn) Write(b []byte) (int, error) {
	if h := c.handshake; h != nil {
		if h.refused { // agents would take the TLS alert for a rejection of their credentials
			return 0, ErrBusy
		}
		h.turn.End()
	}
	return c.Conn.Write(b)
}

// withoutTurnInCallbacks returns a copy of config whose certificate callbacks run between turns.
// Those of an application may query a disk or another server.
func (c *conn) withoutTurnInCallbacks(config *tls.Config) *tls.Config {
	config = config.Clone()
	pause := func() (resume func()) {
		c.handshake.turn.End()
		return c.handshake.resume
	}
	if f := config.GetCertificate; f != nil {
		config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			defer pause()()
			return f(hello)
		}
	}
	if f := config.VerifyPeerCertificate; f != nil {
		config.VerifyPeerCertificate = func(raw [][]byte, chains [][]*x509.Certificate) error {
			defer pause()()
			return f(raw, chains)
		}
	}
	if f := config.VerifyConnection; f != nil {
		config.VerifyConnection = func(state tls.ConnectionState) error {
			defer pause()()
			return f(state)
		}
	}
	return config
}
