package discoverydns

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// stream is a client's TCP connection. Its queries are answered in order, except that a held query
// is answered when it is complete (RFC 7766, section 6.2.1.1). A dns.Server cannot do that: it
// reads the next query only after the previous response, so each held query would add two seconds
// to all that follow it.
type stream struct {
	server *Server
	conn   *dns.Conn
	held   sync.WaitGroup // the goroutines of the held queries

	// sending is locked while a response is encoded and written, so that a client that does not
	// read occupies only one buffer.
	sending sync.Mutex
}

// acceptStreams serves TCP connections until the listener is closed.
func (s *Server) acceptStreams() {
	for {
		c, err := s.tcp.Accept()
		if err != nil {
			return // the listener retries all other errors
		}
		s.work.Go((&stream{server: s, conn: &dns.Conn{Conn: c}}).serve)
	}
}

// serve answers queries until the connection fails or is idle, or the server is closed.
func (c *stream) serve() {
	defer c.conn.Close()
	defer context.AfterFunc(c.server.ctx, func() { c.conn.Close() })()
	defer c.held.Wait() // the client may have closed only its side of the connection
	for c.conn.SetReadDeadline(time.Now().Add(idleTime)) == nil {
		var header dns.Header
		data, err := c.conn.ReadMsgHeader(&header)
		if errors.Is(err, dns.ErrShortRead) {
			continue // without a header, there is no ID to respond to
		}
		if err != nil {
			return
		}
		c.handle(header, data)
	}
}

// handle responds to one message. It rejects the same messages as the dns.Server that serves UDP.
func (c *stream) handle(header dns.Header, data []byte) {
	s, q := c.server, new(dns.Msg)
	action := s.accept(header)
	if action == dns.MsgIgnore {
		return
	}
	if action != dns.MsgAccept {
		data = data[:questionOffset]
	}
	if err := q.Unpack(data); err != nil || action != dns.MsgAccept {
		m := new(dns.Msg).SetRcode(q, dns.RcodeFormatError)
		if action == dns.MsgRejectNotImplemented {
			m.Rcode = dns.RcodeNotImplemented
		}
		c.send(&reply{Msg: m, client: c.conn})
		return
	}

	m, held := s.begin(q, c.conn)
	if !held {
		s.codes[m.Rcode].Add(1)
		c.send(m)
		return
	}
	c.held.Go(func() {
		defer s.release()
		s.await(m)
		s.codes[m.Rcode].Add(1)
		c.send(m)
	})
}

// send writes a response, and closes the connection if that fails.
func (c *stream) send(m *reply) {
	c.sending.Lock()
	defer c.sending.Unlock()
	if c.server.ctx.Err() != nil {
		// The closed connection notifies the client. SERVFAIL would make HAProxy remove its servers
		// whenever the DNS server restarts.
		return
	}
	if err := m.send(dns.MaxMsgSize); err != nil {
		c.server.logSendError(c.conn, err)
		c.conn.Close()
	}
}
