package zkcompat

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// testOutput drives an output that no goroutine sends. Paths below /e are in the eventual tree, and
// all others in the replicated tree.
type testOutput struct {
	*output
	t        *testing.T
	requests []*slot
}

func newTestOutput(t *testing.T) *testOutput {
	s := &Server{writers: new(writers), contract: func(path string) tiers.Contract {
		return tiers.Contract{Tier: "test", ReplicatedZxids: !isEventual(path)}
	}}
	s.shares.init()
	return &testOutput{output: &newConn(s, netip.AddrPort{}).out, t: t}
}

func isEventual(path string) bool { return strings.HasPrefix(path, "/e") }

// request queues a request for path. Requests are numbered from 1.
func (o *testOutput) request(path string, watch bool) *slot {
	s := &slot{subject: subject{path: path, watch: watch}}
	if !o.open(s) {
		o.t.Fatal("open failed: the output is closed")
	}
	o.requests = append(o.requests, s)
	return s
}

// result completes request n at the given position in its tree.
func (o *testOutput) result(n int, at int64) {
	s := o.requests[n-1]
	o.fill(s, func() {
		if isEventual(s.subject.path) {
			s.receipt.View.Seq = tiers.Seq(at)
		} else {
			s.receipt.Zxid = tiers.Zxid(at)
		}
	})
}

// change delivers an event at the given position in the tree of path.
func (o *testOutput) change(path string, at int64) {
	ev := tiers.Event{Type: tiers.NodeDataChanged, Path: path, Zxid: tiers.Zxid(at)}
	if isEventual(path) {
		ev.Zxid, ev.Seq = 0, tiers.Seq(at)
	}
	o.notify(ev)
}

func (o *testOutput) collect() []item {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.collectBatch(nil)
}

// expect checks the frames that are ready: replies by number, and events as path@position.
func (o *testOutput) expect(want ...string) {
	o.t.Helper()
	var got []string
	for _, it := range o.collect() {
		switch e := it.event; {
		case it.slot != nil:
			got = append(got, fmt.Sprint(it.slot.seq))
		case e.kind != 0:
			got = append(got, fmt.Sprintf("%s@%d", e.path, int64(e.zxid)+int64(e.seq)))
		default:
			got = append(got, "ping")
		}
	}
	if !slices.Equal(got, want) {
		o.t.Errorf("sent %v, want %v", got, want)
	}
}

func TestOutputOrdersRepliesAndEvents(t *testing.T) {
	for name, run := range map[string]func(*testOutput){
		"replies follow request order": func(o *testOutput) {
			o.request("/a", false)
			o.request("/a", false)
			o.result(2, 5)
			o.expect()
			o.result(1, 4)
			o.expect("1", "2")
		},
		"an event waits for an older result": func(o *testOutput) {
			o.request("/a", false)
			o.change("/a", 5)
			o.expect()
			o.result(1, 4)
			o.expect("1", "/a@5")
		},
		"a watch that moves to the replicated tree fires after its reply": func(o *testOutput) {
			o.request("/a", false)
			s := o.request("/e", true)
			o.fill(s, func() { s.receipt.View.Zxid, s.receipt.View.Seq = 5, 9 })
			o.events.contract = func(string) tiers.Contract { return tiers.Contract{ReplicatedZxids: true} }
			o.notify(tiers.Event{Type: tiers.NodeDataChanged, Path: "/e", Zxid: 5})
			o.result(1, 4)
			o.expect("1", "2", "/e@5")
		},
		"a watch that moves ahead of an agent's routes fires after its reply": func(o *testOutput) {
			o.request("/a", true)
			o.result(1, 5)
			o.notify(tiers.Event{Type: tiers.NodeDataChanged, Path: "/a", Zxid: 5, Seq: 1})
			o.expect("1", "/a@6")
		},
		"an event precedes the reply that shows it": func(o *testOutput) {
			o.request("/e", true)
			o.change("/e", 5)
			o.change("/e", 6)
			o.result(1, 5)
			o.expect("/e@5", "1", "/e@6")
		},
		"an event passes a later change that a restored watch has reported": func(o *testOutput) {
			o.request("/a", false)
			o.change("/b", 7)
			o.change("/a", 5)
			o.change("/c", 5)
			o.result(1, 5)
			o.expect("/a@5", "/c@5", "1", "/b@7")
		},
		"an undated event does not delay an earlier one": func(o *testOutput) {
			o.request("/a", false)
			o.change("/a", 5)
			o.result(1, 5)
			o.notify(tiers.Event{Type: tiers.NodeDataChanged, Path: "/b", Zxid: 2, Until: 7})
			o.expect("/a@5", "1", "/b@2")
		},
		"an event does not wait for later requests": func(o *testOutput) {
			o.change("/a", 5)
			o.request("/a", true)
			o.expect("/a@5")
		},
		"an event does not wait for another tree": func(o *testOutput) {
			o.request("/a", false)
			o.change("/a", 5)
			o.change("/e", 1)
			o.expect("/e@1")
		},
		"an event does not wait for a request without a tree": func(o *testOutput) {
			o.request("", false)
			o.change("/a", 5)
			o.expect("/a@5")
		},
		"an event waits for an older reply that another tree delays": func(o *testOutput) {
			o.request("/a", false)
			o.request("/e", false)
			o.result(2, 1)
			o.change("/e", 2)
			o.expect()
			o.result(1, 9)
			o.expect("1", "2", "/e@2")
		},
		"an event follows addWatch in every tree": func(o *testOutput) {
			o.request("/a", false)
			o.request("", true)
			o.change("/a", 5)
			o.change("/a", 6)
			o.change("/e", 1)
			o.result(1, 5)
			o.expect("/a@5", "1")
			o.result(2, 9)
			o.expect("2", "/a@6", "/e@1")
		},
		"an event follows an earlier removeWatches": func(o *testOutput) {
			o.request("", false).op = jute.OpRemoveWatches
			o.result(1, 4)
			o.change("/e", 2)
			o.expect("1", "/e@2")
		},
		"a failed request shows no state": func(o *testOutput) {
			o.request("/a", false).err = tiers.ErrUnavailable
			o.request("", true)
			o.change("/a", 5)
			o.result(1, 9)
			o.result(2, 9)
			o.expect("1", "2", "/a@5")
		},
		"whoAmI precedes a later change": func(o *testOutput) {
			o.request("/a", false)
			o.request("", false).op = jute.OpWhoAmI
			o.result(2, 0)
			o.change("/a", 5)
			o.result(1, 4)
			o.expect("1", "2", "/a@5")
		},
		"a multiRead has a position in each tree": func(o *testOutput) {
			s := o.request("", false)
			s.op = jute.OpMultiRead
			s.parts = []part{{view: view{Zxid: 5}}, {view: view{Zxid: 7, Seq: 1}}}
			o.change("/a", 5)
			o.change("/a", 6)
			o.change("/e", 2)
			o.expect()
			o.result(1, 7)
			o.expect("/a@5", "1", "/a@6", "/e@2")
		},
		"without positions, arrival decides": func(o *testOutput) {
			o.request("/e", false)
			o.change("/e/1", 0)
			o.result(1, 0)
			o.change("/e/2", 0)
			o.expect("/e/1@0", "1", "/e/2@0")
		},
		"without positions, an event follows the reply that set its watch": func(o *testOutput) {
			o.request("/e/1", true)
			o.change("/e/2", 0)
			o.change("/e/1", 0)
			o.result(1, 0)
			o.expect("/e/2@0", "1", "/e/1@0")
		},
		"a ping does not wait for a result": func(o *testOutput) {
			o.request("/a", false)
			o.ping()
			o.expect("ping")
			o.ping()
			o.request("/a", false)
			o.ping()
			o.result(2, 2)
			o.result(1, 1)
			o.expect("1", "ping", "2", "ping")
		},
		"nothing follows a session move": func(o *testOutput) {
			o.request("/a", false)
			s := o.request("/a", false)
			o.result(1, 1)
			o.fill(s, func() { s.fatal, s.err = true, tiers.ErrSessionMoved })
			o.expect("1")
			if err := o.closeReason(); !errors.Is(err, tiers.ErrSessionMoved) {
				o.t.Errorf("closeReason() = %v, want ErrSessionMoved", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { run(newTestOutput(t)) })
	}
}

func TestReplyZxidStaysBelowUnsentEvent(t *testing.T) {
	o := newTestOutput(t)
	eventual := o.request("/e", false)
	o.request("/a", false)
	o.change("/a", 9)
	o.fill(eventual, func() { eventual.receipt = receipt{Zxid: 10, Seq: 1} })
	o.expect("1")
	if eventual.headerZxid > 8 {
		t.Errorf("header zxid = %d, want at most 8", eventual.headerZxid)
	}
}

// Requests take effect in order within their tree, and their results arrive late and in any order.
// The frames of each tree must come out in the order of their states.
func TestOutputMergesRandomSchedules(t *testing.T) {
	paths := []string{"/a", "/e"}
	for seed := range uint64(300) {
		rng, o := rand.New(rand.NewPCG(seed, 0)), newTestOutput(t)
		state := map[string]int64{"/a": 1, "/e": 1}
		waiting := make(map[string][]int) // requests that have not taken effect
		var results []func()
		var sent []item
		frames := 0
		for step := 0; step < 200 || len(sent) < frames; step++ {
			switch path, action := paths[rng.IntN(2)], rng.IntN(5); {
			case step > 10000:
				t.Fatalf("seed %d: sent %d of %d frames", seed, len(sent), frames)
			case action == 0 && step < 200:
				o.request(path, rng.IntN(2) == 0)
				waiting[path], frames = append(waiting[path], len(o.requests)), frames+1
			case action == 1 && step < 200:
				state[path]++
				o.change(path, state[path])
				frames++
			case action == 2 && len(waiting[path]) > 0:
				n, at := waiting[path][0], state[path]
				waiting[path] = waiting[path][1:]
				results = append(results, func() { o.result(n, at) })
			case action == 3 && len(results) > 0:
				i := rng.IntN(len(results))
				results[i]()
				results = slices.Delete(results, i, i+1)
			case action == 4:
				sent = append(sent, o.collect()...)
			}
		}
		known := map[treeID]int64{replicatedTree: 1, "test": 1}
		for _, it := range sent {
			if s := it.slot; s == nil {
				known[o.events.treeOf(it.event.path)]++
			} else if tree := o.events.treeOf(s.subject.path); s.positionIn(tree) != known[tree] {
				t.Fatalf("seed %d: reply %d shows state %d after the events up to state %d",
					seed, s.seq, s.positionIn(tree), known[tree])
			}
		}
		if o.events.trees != nil || o.events.bytes != 0 || len(o.slots) != 0 {
			t.Fatalf("seed %d: the output retains %+v and %d replies", seed, &o.events, len(o.slots))
		}
	}
}
