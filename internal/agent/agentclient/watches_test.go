package agentclient

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

// scriptedTable is a watch table whose responses and events the test delivers by hand.
type scriptedTable struct{ *watchTable }

func newScriptedTable(t *testing.T, contract tiers.Contract) scriptedTable {
	c := new(Client)
	c.routes.init(map[string]tiers.Contract{"/": contract})
	c.watches.init(c)
	near, far := net.Pipe()
	far.Close()
	c.watches.link = protocol.NewLink(near, 1)
	c.watches.link.Fail(io.EOF) // discards requests
	t.Cleanup(c.watches.link.Wait)
	return scriptedTable{&c.watches}
}

// request starts a read of /a with a watch, and returns the watch's number and a function that
// delivers the response at the given position.
func (ws scriptedTable) request(w tiers.Watcher, scope tiers.Scope) (uint64, func(at int)) {
	var spec protocol.WatchSpec
	q := tiers.Query{Path: "/a", Watch: &tiers.WatchSpec{Watcher: w, Scope: scope}}
	s := ws.subscribe(&q, &spec)
	return spec.Number, func(at int) {
		v := tiers.View{Armed: true, Zxid: tiers.Zxid(at), Stat: tiers.Stat{Mzxid: tiers.Zxid(at)}}
		ws.confirm(s, &v, nil, true)
	}
}

func (ws scriptedTable) arm(w tiers.Watcher, scope tiers.Scope) uint64 {
	number, respond := ws.request(w, scope)
	respond(1)
	return number
}

// change delivers one event for a change of /a to each of the given watches.
func (ws scriptedTable) change(zxid int, numbers ...uint64) {
	for _, n := range numbers {
		ws.deliverEvent(&protocol.Event{
			Watches: []uint64{n}, Type: int32(tiers.NodeDataChanged), Path: "/a", Zxid: int64(zxid),
		})
	}
}

// A tier may give its changes no position.
func TestRearmedWatchFiresAtSameZxid(t *testing.T) {
	ws, w := newScriptedTable(t, tiers.Contract{Tier: "eventual"}), new(eventCounter)
	change := func(numbers ...uint64) {
		t.Helper()
		if ws.change(7, numbers...); w.Swap(0) != 1 {
			t.Errorf("watches %v: want one event for one change", numbers)
		}
	}
	ws.arm(w, tiers.ScopeChildren)
	change(ws.arm(w, tiers.ScopeData))
	change(ws.arm(w, tiers.ScopeData))
	persistent := ws.arm(w, tiers.ScopePersistent)
	change(persistent, ws.arm(w, tiers.ScopeData))
	change(ws.arm(w, tiers.ScopeData), persistent)
	change(persistent)
}

var replicated = tiers.Contract{Tier: "readonly", ReplicatedZxids: true}

// The response to the first read arrives after its event, and after the response to the second.
func TestLateResponseKeepsNewerWatch(t *testing.T) {
	ws, w := newScriptedTable(t, replicated), new(eventCounter)
	first, respondFirst := ws.request(w, tiers.ScopeData)
	second, respondSecond := ws.request(w, tiers.ScopeData)
	ws.change(2, first)
	respondSecond(2)
	respondFirst(1)
	if ws.change(3, second); w.Load() != 2 {
		t.Errorf("got %d events for two changes, want 2", w.Load())
	}
}

// The member fails after it has sent the event for a read, but not the response.
func TestResentReadArmsFiredWatchAgain(t *testing.T) {
	ws, w := newScriptedTable(t, replicated), new(eventCounter)
	number, respond := ws.request(w, tiers.ScopeData)
	ws.change(2, number)
	ws.attach(ws.link)
	respond(2)
	if ws.change(3, number); w.Load() != 2 {
		t.Errorf("got %d events for two changes, want 2", w.Load())
	}
}

// A ZooKeeper client would receive that event before the response that sets its watch.
func TestSessionLosesWatchesIfResentReadHasFired(t *testing.T) {
	for _, otherWatch := range []bool{false, true} {
		ws, fired, unfired := newScriptedTable(t, replicated), new(sessionCounter), new(sessionCounter)
		if otherWatch {
			ws.arm(fired, tiers.ScopeChildren)
		}
		number, _ := ws.request(fired, tiers.ScopeData)
		again, _ := ws.request(fired, tiers.ScopeData)
		ws.change(2, number, again)
		_, respond := ws.request(unfired, tiers.ScopeData)
		ws.attach(ws.link)
		respond(2)
		if fired.lost != 1 {
			t.Errorf("other watch = %t: the watcher with the event lost its watches %d times, want once",
				otherWatch, fired.lost)
		}
		if ws.HasWatch(fired, "/a", tiers.ScopeAny) {
			t.Errorf("other watch = %t: the watcher with the event still has a watch", otherWatch)
		}
		if unfired.lost != 0 || !ws.HasWatch(unfired, "/a", tiers.ScopeData) {
			t.Errorf("other watch = %t: the watcher without an event lost its watch", otherWatch)
		}
	}
}

// An offline cache would serve the failed read, and set its watch after that has fired.
func TestSessionLosesWatchesIfFailedReadHasFired(t *testing.T) {
	for fires, want := range map[bool]int{true: 1, false: 0} {
		ws, w := newScriptedTable(t, replicated), new(sessionCounter)
		number, _ := ws.request(w, tiers.ScopeData)
		read := &pendingRead{c: ws.c, subscription: ws.byNumber[number]}
		if fires {
			ws.change(2, number)
		}
		read.receive(nil, errConnLost)
		if w.lost != want {
			t.Errorf("fired = %t: the watcher lost its watches %d times, want %d", fires, w.lost, want)
		}
		if len(ws.byNumber)+len(ws.owners) != 0 {
			t.Errorf("fired = %t: the table still has the failed read's watch", fires)
		}
	}
}

// removalCounter is a watcher that counts the removals that the table reports to it.
type removalCounter struct {
	eventCounter
	marks int
}

func (c *removalCounter) MarkWatchRemoval() { c.marks++ }

func TestUnwatchMarksOnlyActualRemoval(t *testing.T) {
	ws, w := newScriptedTable(t, replicated), new(removalCounter)
	ws.arm(w, tiers.ScopePersistent)
	for range 2 {
		ws.Unwatch(w, "/a", tiers.ScopeAny)
	}
	if w.marks != 1 {
		t.Errorf("got %d marks for one removed watch, want 1", w.marks)
	}
}

// zxidLog is a watcher that records the zxids of its events.
type zxidLog []tiers.Zxid

func (l *zxidLog) Notify(ev tiers.Event) { *l = append(*l, ev.Zxid) }

// A model of the member sends responses arbitrarily late, even between the events for one change.
// Every watcher must receive the events that it would receive at the member, each once.
func TestWatchesMatchMemberInAnyResponseOrder(t *testing.T) {
	for seed := range uint64(2000) {
		r, ws := rand.New(rand.NewPCG(seed, 1)), newScriptedTable(t, replicated)
		var got, want [4]zxidLog
		var once, persistent [4]bool // the watches that each watcher would have at the member
		armed := make(map[uint64]tiers.Scope)
		var responses []func()
		respond := func(n int) {
			for ; n > 0 && len(responses) > 0; n-- {
				i := r.IntN(len(responses))
				responses[i]()
				responses = slices.Delete(responses, i, i+1)
			}
		}
		for zxid := 2; zxid < 12; zxid++ {
			for range r.IntN(4) {
				i, scope := r.IntN(len(got)), tiers.ScopeData
				if r.IntN(6) == 0 {
					scope, persistent[i] = tiers.ScopePersistent, true
				}
				number, confirm := ws.request(&got[i], scope)
				armed[number], once[i] = scope, true
				responses = append(responses, func() { confirm(zxid - 1) })
			}
			numbers := slices.Sorted(maps.Keys(armed))
			r.Shuffle(len(numbers), func(i, j int) { numbers[i], numbers[j] = numbers[j], numbers[i] })
			for _, n := range numbers {
				respond(r.IntN(3) / 2)
				if ws.change(zxid, n); armed[n] == tiers.ScopeData {
					delete(armed, n)
				}
			}
			for i := range want {
				if once[i] || persistent[i] {
					want[i], once[i] = append(want[i], tiers.Zxid(zxid)), false
				}
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("seed %d: events = %v, want %v", seed, got, want)
		}
		respond(len(responses))
		if ws.change(12, slices.Sorted(maps.Keys(armed))...); len(ws.byNumber) > 1 {
			t.Fatalf("seed %d: %d subscriptions remain, want at most 1", seed, len(ws.byNumber))
		}
	}
}

// Earlier reads, which the cache or the next member answers instead, can show the change. Its event
// would then precede the response to the addWatch.
func TestSessionLosesWatchesIfUnconfirmedPersistentWatchHasFired(t *testing.T) {
	for _, resent := range []bool{false, true} {
		ws, w := newScriptedTable(t, replicated), new(sessionCounter)
		number, _ := ws.request(w, tiers.ScopePersistent)
		ws.change(2, number)
		if resent {
			ws.attach(ws.link)
		} else {
			read := &pendingRead{c: ws.c, subscription: ws.byNumber[number]}
			read.receive(nil, errConnLost)
		}
		if w.lost != 1 {
			t.Errorf("resent = %t: the watcher lost its watches %d times, want once", resent, w.lost)
		}
	}
}
