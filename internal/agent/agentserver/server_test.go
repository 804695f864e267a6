package agentserver

import (
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// slowCloseConn is a connection whose Close waits, as that of a socket does for its reader.
type slowCloseConn struct {
	net.Conn

	closing chan<- struct{}
	release <-chan struct{}
}

func (c slowCloseConn) Close() error {
	c.closing <- struct{}{}
	<-c.release
	return nil
}

func TestSlowCloseDelaysNoOtherAgent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const agents = 10
		closing, release := make(chan struct{}, agents), make(chan struct{})
		s := &Server{conns: make(map[*agentConn]struct{})}
		for range agents {
			conn := slowCloseConn{closing: closing, release: release}
			s.conns[&agentConn{link: protocol.NewLink(conn, protocol.ServerBuffer)}] = struct{}{}
		}
		var work sync.WaitGroup
		defer work.Wait()
		defer close(release)
		work.Go(s.DisconnectAll)
		synctest.Wait()
		if len(closing) != agents {
			t.Errorf("%d connections are being closed, want %d", len(closing), agents)
		}
		if !s.mu.TryLock() {
			t.Fatal("handshakes are blocked while connections are being closed")
		}
		s.mu.Unlock()
	})
}
