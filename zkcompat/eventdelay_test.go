package zkcompat_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// If a client's reads of a znode are rate-limited, its events for that znode are delayed until it
// may read again.
func TestRateLimitDelaysWatchEvents(t *testing.T) {
	t.Parallel()
	const data = tiers.NodeDataChanged
	// elapsed returns how long f takes.
	elapsed := func(f func()) time.Duration {
		start := time.Now()
		f()
		return time.Since(start).Round(10 * time.Millisecond)
	}
	for name, test := range map[string]func(t *testing.T, g *gate.Gate, noisy, other *rawClient){
		"frequent changes do not raise the read rate": func(t *testing.T, g *gate.Gate, noisy,
			other *rawClient) {
			var work sync.WaitGroup
			end := time.Now().Add(10 * time.Second)
			work.Go(func() {
				for time.Now().Before(end) {
					other.do(set("/busy", ""), jute.CodeOK)
					time.Sleep(time.Millisecond)
				}
			})
			reads := 1
			for ; time.Now().Before(end); reads++ {
				noisy.expectEvent(data, "/busy")
				if took := elapsed(func() { noisy.do(get("/busy", true), jute.CodeOK) }); took > 0 {
					t.Fatalf("a read took %v, want no delay because it blocks the client's other replies", took)
				}
			}
			work.Wait()
			if reads < 19 || reads > 22 {
				t.Errorf("%d reads in ten seconds, want 20", reads)
			}
			if c := g.Counts(time.Now())[0]; c.Held > 0 {
				t.Errorf("gate count = %+v, want no throttled requests", c)
			}
		},
		"repeated changes are coalesced": func(t *testing.T, _ *gate.Gate, noisy, other *rawClient) {
			watch := jute.PathInt{Path: "/busy", Value: jute.AddRecursive}
			noisy.expectReply(noisy.send(jute.OpAddWatch, watch.Append(nil)), jute.CodeOK)
			for range 100 {
				other.do(set("/busy", ""), jute.CodeOK)
			}
			other.do(create("/busy/a", ""), jute.CodeOK)
			other.do(remove("/busy/a"), jute.CodeOK)
			other.do(create("/busy/a", ""), jute.CodeOK)
			took := elapsed(func() { noisy.expectEvent(data, "/busy") })
			if took != 500*time.Millisecond {
				t.Errorf("the event arrived after %v, want 500ms", took)
			}
			noisy.expectEvent(tiers.NodeCreated, "/busy/a")
			noisy.expectEvent(tiers.NodeDeleted, "/busy/a")
			noisy.expectEvent(tiers.NodeCreated, "/busy/a")
			other.do(set("/busy", ""), jute.CodeOK) // a later change gets its own event
			noisy.expectEvent(data, "/busy")
		},
		"a reply flushes delayed events": func(t *testing.T, _ *gate.Gate, noisy,
			other *rawClient) {
			for i := range 10 {
				other.do(set("/busy", fmt.Sprint(i)), jute.CodeOK)
				took := elapsed(func() {
					xid := noisy.sendOp(jute.NodeOp{Op: jute.OpExists, Path: "/busy", Watch: true})
					noisy.expectEvent(data, "/busy")
					if s := noisy.expectReply(xid, jute.CodeOK).stat(); s.Version != int32(i+1) {
						t.Errorf("version %d, want %d", s.Version, i+1)
					}
				})
				if took > 0 {
					t.Errorf("the reply took %v, want no delay", took)
				}
			}
		},
		"an event for another znode flushes delayed events": func(t *testing.T, _ *gate.Gate, noisy,
			other *rawClient) {
			noisy.do(get("/", true), jute.CodeOK)
			other.do(set("/busy", ""), jute.CodeOK)
			other.do(set("/", ""), jute.CodeOK)
			took := elapsed(func() {
				noisy.expectEvent(data, "/busy")
				noisy.expectEvent(data, "/")
			})
			if took > 0 {
				t.Errorf("the events arrived after %v, want no delay", took)
			}
		},
		"the delay is at most a quarter of the session timeout": func(t *testing.T, g *gate.Gate,
			noisy, other *rawClient) {
			setLimit(t, g, traffic.Limit{Path: "/busy", Rate: 0.001})
			noisy.do(get("/busy", true), jute.CodeOK)
			other.do(set("/busy", ""), jute.CodeOK)
			if took := elapsed(func() { noisy.expectEvent(data, "/busy") }); took != time.Second {
				t.Errorf("the event arrived after %v, want 1s", took)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l, g := newPipeListener(), gate.New()
				newTestServer(t, withListener(l), withGate(g))
				noisy, other := l.connect(t), l.connect(t)
				other.do(create("/busy", ""), jute.CodeOK)
				setLimit(t, g, traffic.Limit{Path: "/busy", Op: "getData", Rate: 2})
				noisy.do(get("/busy", true), jute.CodeOK)
				test(t, g, noisy, other)
			})
		})
	}
}

func TestDelayedEventPrecedesReplyThatShowsChange(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		g := gate.New()
		ts := newTestServer(t, mode, withGate(g))
		noisy, other := ts.connect(), ts.connect()
		other.do(create("/busy", ""), jute.CodeOK)
		setLimit(t, g, traffic.Limit{Path: "/busy", Op: "getData", Rate: 0.001})
		noisy.do(get("/busy", true), jute.CodeOK)
		for i := range 100 {
			other.do(set("/busy", ""), jute.CodeOK)
			xid := noisy.sendOp(jute.NodeOp{Op: jute.OpExists, Path: "/busy", Watch: true})
			noisy.expectEvent(tiers.NodeDataChanged, "/busy")
			if s := noisy.expectReply(xid, jute.CodeOK).stat(); s.Version != int32(i+1) {
				t.Fatalf("version %d, want %d", s.Version, i+1)
			}
		}
	})
}
