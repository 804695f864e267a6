package zkcompat_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// FuzzUnifiedListener sends arbitrary bytes to a port that serves both TLS and plaintext. The
// server must release the connection when the client closes it, and still serve both kinds of
// client.
func FuzzUnifiedListener(f *testing.F) {
	ca := newAuthority(f, "ca")
	clientTLS := &tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1"}
	f.Add([]byte{})
	f.Add([]byte("ruok"))
	f.Add([]byte{0x16})
	f.Add([]byte{0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0})
	f.Add([]byte{0x16, 3, 3, 0x40, 1, 1, 0, 0x40, 0})
	f.Add([]byte{0x15, 3, 3, 0, 2, 2, 40})
	f.Add(clientHello(f, clientTLS))

	tier := memtier.New(memtier.Options{})
	sessions := memtier.NewSessions(tier, 50*time.Millisecond, time.Minute)
	l := newPipeListener()
	cfg := testConfig{Listen: l, Tier: sessions.Tier(), Sessions: sessions,
		Logger: slog.New(slog.DiscardHandler)}
	withUnifiedTLS(newCertFiles(f, ca, nil).load().Config())(&cfg)
	server, err := cfg.listen()
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := errors.Join(server.Close(ctx), l.Close()); err != nil {
			f.Error(err)
		}
		sessions.Stop()
		tier.Close()
	})
	f.Fuzz(func(t *testing.T, stream []byte) {
		nc := l.dial()
		if err := nc.SetDeadline(time.Now().Add(testTimeout)); err != nil {
			t.Fatal(err)
		}
		go func() {
			_, _ = nc.Write(stream) // the server may close the connection first
			nc.Close()
		}()
		for b := make([]byte, 4096); ; {
			if _, err := nc.Read(b); err != nil {
				break
			}
		}
		waitForNoConnections(t, server)
		for _, next := range []net.Conn{l.dial(), tls.Client(l.dial(), clientTLS)} {
			c := &rawClient{t: t, nc: next}
			c.handshake(jute.ConnectRequest{Timeout: 30000})
			c.expectReply(c.send(jute.OpCloseSession, nil), jute.CodeOK)
			c.expectClosed()
			next.Close()
		}
		waitForNoConnections(t, server)
	})
}

// clientHello returns the first TLS record that a client sends.
func clientHello(f *testing.F, config *tls.Config) []byte {
	f.Helper()
	a, b := net.Pipe()
	defer b.Close()
	go func() {
		_ = tls.Client(a, config).Handshake() // fails when the pipe closes
		a.Close()
	}()
	hello := make([]byte, 4096)
	n, err := b.Read(hello)
	if err != nil {
		f.Fatal(err)
	}
	return hello[:n]
}
