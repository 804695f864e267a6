package zkcompat_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
)

// slowSessions blocks Open while held is set.
type slowSessions struct {
	tiers.Sessions

	held  atomic.Pointer[chan struct{}] // if not nil, Open waits until it is closed
	waits atomic.Int64                  // the number of blocked calls
}

func (s *slowSessions) Open(
	ctx context.Context, timeout time.Duration, disconnect func(error),
) (tiers.Lease, error) {
	if held := s.held.Load(); held != nil {
		s.waits.Add(1)
		<-*held
	}
	return s.Sessions.Open(ctx, timeout, disconnect)
}

// On an agent, another process opens the sessions and may not respond. Clients that already have a
// session are still served.
func TestBlockedSessionOpenDoesNotDelayOtherClients(t *testing.T) {
	t.Parallel()
	const many = 20
	slow := new(slowSessions)
	ts := newTestServer(t, func(cfg *testConfig) {
		slow.Sessions = cfg.Sessions
		cfg.Sessions, cfg.Agent = slow, true
	})
	c := ts.connect()
	release := make(chan struct{})
	slow.held.Store(&release)
	connect := jute.ConnectRequest{Timeout: 30000, Password: make([]byte, 16)}
	var others []*rawClient
	for range many {
		o := ts.dial()
		o.write(zkclient.Frames(connect.Append(nil)))
		others = append(others, o)
	}
	ts.waitFor("all handshakes are blocked", func() bool { return slow.waits.Load() == many })
	c.do(get("/", false), jute.CodeOK)
	close(release)
	for _, o := range others {
		o.readFrame() // the connect response
		o.do(get("/", false), jute.CodeOK)
	}
}
