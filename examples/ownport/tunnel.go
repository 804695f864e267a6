// Package ownport runs a member on the port of a service's own HTTP server, by implementing
// coord.Config.Network. See docs/etcd-consul.md.
//
//	go test -tags integration ./examples/ownport
package ownport

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/strata-coord/strata/coord"
)

// Open starts a member that receives its connections from mux, which must be served on cfg.Bind.
func Open(ctx context.Context, mux *http.ServeMux, cfg coord.Config) (*coord.Node, error) {
	// With a Network, coord.Open only warns if a reachable address has no cluster key.
	if err := coord.CheckKey(cfg.Bind, cfg.KeyFile, cfg.InsecureMembers); err != nil {
		return nil, err
	}
	tunnel := new(Tunnel)
	mux.Handle("GET /strata", tunnel)
	cfg.Network = tunnel
	return coord.Open(ctx, cfg)
}

// Tunnel carries Strata's connections as upgraded HTTP requests. It refuses HTTPS, because a member
// would mistake the service's TLS for its own.
type Tunnel struct{ current atomic.Pointer[listener] }

const upgrade = "Connection: Upgrade\r\nUpgrade: strata\r\n\r\n"
const accepted = "HTTP/1.1 101 Switching Protocols\r\n" + upgrade

func (*Tunnel) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	response := make([]byte, len(accepted))
	_, err = fmt.Fprintf(conn, "GET /strata HTTP/1.1\r\nHost: %s\r\n%s", addr, upgrade)
	if err == nil {
		_, err = io.ReadFull(conn, response)
	}
	if !stop() {
		err = ctx.Err()
	} else if err == nil && string(response) != accepted {
		err = fmt.Errorf("unexpected response %q", response)
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("open a tunnel to %s: %w", addr, err)
	}
	return conn, nil
}

func (t *Tunnel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l := t.current.Load()
	if l == nil || l.ctx.Err() != nil || r.TLS != nil || r.Header.Get("Upgrade") != "strata" {
		http.NotFound(w, r)
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = io.WriteString(conn, accepted) // the member detects a broken connection
	select {
	case l.conns <- conn:
	case <-l.ctx.Done():
		conn.Close()
	}
}

func (t *Tunnel) Listen(addr string) (net.Listener, error) {
	bound, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, err
	}
	l := &listener{addr: bound, conns: make(chan net.Conn)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	t.current.Store(l)
	return l, nil
}

func (*Tunnel) ListenPacket(addr string) (net.PacketConn, error) {
	return net.ListenPacket("udp", addr)
}

func (*Tunnel) LookupHost(ctx context.Context, host string) ([]string, error) {
	return net.DefaultResolver.LookupHost(ctx, host)
}

type listener struct {
	addr   net.Addr
	conns  chan net.Conn
	ctx    context.Context
	cancel context.CancelFunc
}

func (l *listener) Addr() net.Addr { return l.addr }
func (l *listener) Close() error   { l.cancel(); return nil }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}
