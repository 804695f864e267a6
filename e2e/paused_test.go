//go:build integration || long

package e2e

import (
	"context"
	be "encoding/binary"
	"flag"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

var pausedTrials = flag.Int("paused.trials", 12,
	"number of pauses in TestPausedLeaderServesNoStaleReads")

// observer reads a counter at one member and records stale results.
type observer struct {
	*zkclient.Conn
	inFlight sync.WaitGroup

	mu    sync.Mutex
	stale []string // guarded by mu
	reads int      // guarded by mu
}

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}

func observe(t *testing.T, m *member) *observer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	c, err := zkclient.Dial(ctx, dialTCP, m.ZK, zkclient.Session{Timeout: 40 * time.Second})
	if err != nil {
		t.Fatalf("connect to %s: %v", m.Name, err)
	}
	t.Cleanup(c.Close)
	return &observer{Conn: c}
}

// read sends a read that must return at least minValue.
func (o *observer) read(path, when string, minValue uint64) {
	o.inFlight.Add(1)
	op := jute.NodeOp{Op: jute.OpGetData, Path: path}
	o.Send(op.Op, op.Append(nil), func(r zkclient.Reply) {
		defer o.inFlight.Done()
		o.mu.Lock()
		defer o.mu.Unlock()
		if !r.OK() { // a failed read is not stale
			return
		}
		o.reads++
		if data := jute.NewDecoder(r.Body).Buffer(); len(data) != 8 ||
			be.BigEndian.Uint64(data) < minValue {
			o.stale = append(o.stale,
				fmt.Sprintf("%s: read %s = %x, want at least %d, which was acknowledged before it was sent", path, when, data, minValue))
		}
	})
}

// The leader is paused, the other members acknowledge a write, and the leader resumes. No read sent
// after the acknowledgement may return the old value, whether it waited in the leader's socket or
// arrived later. With -paused.trials 1000, the test takes a few minutes.
func TestPausedLeaderServesNoStaleReads(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	const path = "/clock"
	c := startCluster(t)
	observers := make(map[*member]*observer)
	for _, m := range c {
		observers[m] = observe(t, m)
	}
	reconnect := func(m *member) {
		old, next := observers[m], observe(t, m)
		old.inFlight.Wait()
		next.reads, next.stale = old.reads, old.stale
		observers[m] = next
	}
	do := func(m *member, op jute.NodeOp) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		for {
			r := observers[m].Do(ctx, op)
			switch {
			case r.OK():
				return
			case ctx.Err() == nil && (r.Err != nil || r.Code == jute.CodeConnectionLoss):
				reconnect(m) // a busy machine had no quorum in time; a retry is harmless
			default:
				t.Fatalf("op %d on %s = %v, want success", op.Op, op.Path, r.String())
			}
		}
	}
	number := func(n uint64) []byte { return be.BigEndian.AppendUint64(nil, n) }
	acl := []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}
	do(c[0], jute.NodeOp{Op: jute.OpCreate, Path: path, Data: number(0), ACL: acl})
	reads, start := 0, time.Now()
	for n := uint64(1); n <= uint64(*pausedTrials); n++ {
		leader := c.leader(t)
		atOldLeader, writeAt := observers[leader], c.without(leader)[n%2]
		atOldLeader.read(path, "before the pause", n-1)
		leader.pause(t)
		for range 4 {
			atOldLeader.read(path, "during the pause", n-1)
		}
		do(writeAt, jute.NodeOp{Op: jute.OpSetData, Path: path, Data: number(n), Version: -1})
		for range 16 {
			atOldLeader.read(path, "that waited in the socket", n)
		}
		leader.resume(t)
		for range 16 {
			atOldLeader.read(path, "after the pause", n)
			for _, o := range observers { // this also keeps their sessions alive
				if o != atOldLeader {
					o.read(path, "at another member", n)
				}
			}
		}
		for m, o := range observers {
			o.inFlight.Wait()
			if o.Lost() != nil {
				reconnect(m)
			}
		}
	}
	for _, o := range observers {
		reads += o.reads
		for _, s := range o.stale {
			t.Error(s)
		}
	}
	if want := *pausedTrials * 45; reads < want {
		t.Errorf("%d reads succeeded, want at least %d", reads, want)
	}
	t.Logf("%d pauses, %d reads, %v", *pausedTrials, reads, time.Since(start).Round(time.Second))
}
