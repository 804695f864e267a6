package zkcompat_test

import (
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// setDataFrames returns n setData requests for path, each with a value of the given size.
func setDataFrames(path string, n, size int) (frames []byte) {
	q := set(path, strings.Repeat("x", size))
	for i := range n {
		frames = append(frames, zkclient.Frames(zkclient.Request(int32(i+10), q.Op, q.Append(nil)))...)
	}
	return frames
}

// createEphemeral makes the client the owner of an ephemeral znode.
func (c *rawClient) createEphemeral(path string) {
	c.t.Helper()
	c.do(ephemeral(path), jute.CodeOK)
}

// version returns the data version of a znode.
func (ts *testServer) version(path string) int32 {
	ts.t.Helper()
	v, err := ts.tier.Read(ts.t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		ts.t.Fatal(err)
	}
	return v.Stat.Version
}

// Whatever its writes are waiting for, a client keeps its session while packets arrive from its
// host. The session expires about one timeout after they stop, and the queued writes are discarded.
func TestBackloggedSessionExpiresAfterClientHostDies(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		n, size int
		limits  []traffic.Limit
	}{
		"waiting for replies": {n: 1100, size: 1},
		"waiting for memory":  {n: 8, size: 900 << 10},
		"rate-limited":        {n: 500, size: 1, limits: []traffic.Limit{{Op: "write", Rate: 0.001}}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				const timeout = 4 * time.Second
				l, g := newPipeListener(), gate.New()
				ts := newTestServer(t, withListener(l), withGate(g))
				var received atomic.Uint32
				var hostDown atomic.Bool
				ts.server.SetReceivedBytesFunc(func() uint32 {
					if hostDown.Load() {
						return received.Load()
					}
					return received.Add(1)
				})
				client := l.connect(t)
				client.do(create("/n", ""), jute.CodeOK)
				client.createEphemeral("/e")
				if err := g.Set(c.limits); err != nil {
					t.Fatal(err)
				}
				release := ts.tier.Hold()
				var work sync.WaitGroup
				work.Go(func() { _, _ = client.nc.Write(setDataFrames("/n", c.n, c.size)) })
				work.Go(func() { _, _ = io.Copy(io.Discard, client.nc) })
				id := tiers.SessionID(client.SessionID)
				time.Sleep(time.Minute)
				if ts.sessions.SafeUntil(id).IsZero() {
					t.Fatal("the session expired while the client's host was alive")
				}
				hostDown.Store(true)
				start := time.Now()
				for !ts.sessions.SafeUntil(id).IsZero() && time.Since(start) < time.Minute {
					time.Sleep(10 * time.Millisecond)
				}
				if took := time.Since(start); took > timeout*11/10 {
					t.Errorf("the session expired after %v, want about its timeout of %v", took, timeout)
				}
				synctest.Wait() // let the expiry reach the tree
				release()
				work.Wait()
				if n := ts.version("/n"); n != 0 {
					t.Errorf("%d writes were applied after the session expired, want 0", n)
				}
			})
		})
	}
}
