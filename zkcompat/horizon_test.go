package zkcompat

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// read queues a getData of /a that has returned v.
func (o *testOutput) read(v tiers.View) *slot {
	s := o.request("/a", v.Armed)
	s.op = jute.OpGetData
	o.fill(s, func() {
		if s.receipt.View.set(&v); v.Unchecked && v.Armed {
			o.markUnchecked(s, v.Zxid)
		}
	})
	return s
}

// write queues a write of /a that was applied at z.
func (o *testOutput) write(z tiers.Zxid) *slot {
	s := o.request("/a", false)
	o.fill(s, func() { s.receipt = receipt{Zxid: z, Results: make([]tiers.Result, 1)} })
	return s
}

// wantReply checks the zxid and the error with which s is sent.
func (o *testOutput) wantReply(s *slot, zxid tiers.Zxid, err error) {
	o.t.Helper()
	o.collect()
	if s.headerZxid != zxid || !errors.Is(s.err, err) {
		o.t.Errorf("reply %d has zxid %d and error %v, want %d and %v", s.seq, s.headerZxid, s.err,
			zxid, err)
	}
}

// A watch could not be restored after zxid 5. The client will restore it from the last zxid that it
// receives, so replies report at most 5, and those that reveal a later change fail.
func TestUnrestoredWatchFailsRepliesThatShowLaterChanges(t *testing.T) {
	o := newTestOutput(t)
	o.request("", true).gap = watchGap{5, untilReconnect}
	o.result(1, 9)
	o.wantReply(o.requests[0], 5, nil)
	o.wantReply(o.read(tiers.View{Zxid: 9, Stat: tiers.Stat{Mzxid: 5}}), 5, nil)
	o.wantReply(o.read(tiers.View{Zxid: 9, Stat: tiers.Stat{Mzxid: 6}}), 0, errUnordered)
	o.wantReply(o.write(10), 0, errUnordered)
	eventual := o.request("/e", false)
	o.fill(eventual, func() { eventual.receipt.View = view{Zxid: 10, Seq: 1} })
	o.wantReply(eventual, 0, nil)
}

// A watch could not be restored after zxid 5. Later events are not sent, because they could
// overtake an event that this watch has missed.
func TestUnrestoredWatchWithholdsLaterEvents(t *testing.T) {
	o := newTestOutput(t)
	o.request("", true).gap = watchGap{5, untilReconnect}
	o.change("/a", 5)
	o.change("/a", 6)
	o.result(1, 5)
	o.expect("1", "/a@5")
}

// A disconnected agent sets a watch on cached data at zxid 5. Replies report at most that zxid
// until one comes from a member again.
func TestOfflineWatchLimitsZxidUntilChecked(t *testing.T) {
	o := newTestOutput(t)
	newer := tiers.View{Zxid: 9, Stat: tiers.Stat{Mzxid: 7}, Unchecked: true}
	o.wantReply(o.read(newer), 7, nil)
	o.wantReply(o.read(tiers.View{Zxid: 5, Armed: true, Unchecked: true}), 0, nil)
	o.wantReply(o.read(newer), 5, nil)
	o.wantReply(o.write(10), 10, nil)
	if o.interrupted {
		t.Error("the connection is marked for closing, want it to stay open")
	}
}

// An event is only known to have occurred between zxids 5 and 8. A read at zxid 6 cannot be ordered
// with it and fails, whereas reads at 4 and 8 succeed.
func TestReadFailsIfEventWithInexactZxidMayBeLater(t *testing.T) {
	o := newTestOutput(t)
	for range 3 {
		o.request("/a", false)
	}
	o.notify(tiers.Event{Type: tiers.NodeDataChanged, Path: "/b", Zxid: 5, Until: 8})
	for i, at := range []int64{4, 6, 8} {
		o.result(i+1, at)
	}
	o.expect("1", "/b@5", "2", "3")
	o.wantReply(o.requests[0], 4, nil)
	o.wantReply(o.requests[1], 0, errUnordered)
	o.wantReply(o.requests[2], 8, nil)
}

// An event is only known to have occurred between zxids 5 and 8. Unlike a read, a write at zxid 6
// still returns its result.
func TestWriteKeepsResultAfterEventWithInexactZxid(t *testing.T) {
	o := newTestOutput(t)
	o.notify(tiers.Event{Type: tiers.NodeDeleted, Path: "/b", Zxid: 5, Until: 8})
	o.wantReply(o.write(6), 6, nil)
}

// The server answers some requests itself, possibly between two events of one transaction.
func TestLocalReplyReportsZxidBelowPartlyDeliveredTransaction(t *testing.T) {
	o := newTestOutput(t)
	o.change("/a", 5)
	if s := o.request("", false); s.floor != 4 {
		t.Errorf("zxid of a local reply = %d, want 4", s.floor)
	}
}

// The result is still queued when the agent reconnects, for example while its lease is unconfirmed.
func TestUndatedEventFollowsOlderResultFromOfflineCache(t *testing.T) {
	for state, want := range map[tiers.Zxid][]string{6: {"1", "/a@5"}, 8: {"/a@5", "1"}} {
		o := newTestOutput(t)
		s := o.request("/a", false)
		o.notify(tiers.Event{Type: tiers.NodeDataChanged, Path: "/a", Zxid: 5, Until: 8})
		o.fill(s, func() { s.receipt.View.Zxid, s.receipt.View.Unchecked = state, true })
		if o.expect(want...); s.err != nil {
			t.Errorf("the read at zxid %v failed: %v", state, s.err)
		}
	}
}

// The cache served the first read before the agent had noticed the partition.
func TestUndatedEventFollowsResultsThatArrivedBeforeIt(t *testing.T) {
	o := newTestOutput(t)
	first := o.read(tiers.View{Zxid: 6})
	o.read(tiers.View{Zxid: 6, Unchecked: true})
	o.notify(tiers.Event{Type: tiers.NodeDataChanged, Path: "/a", Zxid: 5, Until: 8})
	o.expect("1", "2", "/a@5")
	o.wantReply(first, 4, nil)
}

// partialMultiRead completes s as a multiRead whose eventual part has failed, and whose other part
// shows the given zxid.
func (o *testOutput) partialMultiRead(s *slot, at tiers.Zxid) *slot {
	s.op = jute.OpMultiRead
	o.fill(s, func() {
		s.parts = []part{{path: "/e", err: tiers.ErrUnavailable}, {path: "/a", view: view{Zxid: at}}}
	})
	return s
}

func TestPartlyFailedMultiReadPrecedesLaterEvent(t *testing.T) {
	o := newTestOutput(t)
	s := o.request("", false)
	o.change("/a", 6)
	o.partialMultiRead(s, 5)
	o.expect("1", "/a@6")
}

func TestUnrestoredWatchFailsPartlyFailedMultiRead(t *testing.T) {
	o := newTestOutput(t)
	o.markUnrestored(o.request("", true), "/a", 5)
	o.result(1, 5)
	o.wantReply(o.partialMultiRead(o.request("", false), 6), 0, errUnordered)
}
