package order

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

var origin = tree.Origin{Member: 2, Incarnation: 7}

// write adds a txn of the session at now.
func write(o *Outbox, s tiers.SessionID, now time.Time) *tiers.Pending {
	txn := tiers.Txn{Session: s, Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: "/x"}}}
	return o.Add(txn, Size(&txn), now, origin)
}

// Txns are sent in the order of their numbers, and again from the oldest unanswered one after a
// Rewind.
func TestOutboxSendsAgain(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	next := func(first uint64, txns int) {
		t.Helper()
		b, _ := o.Next(origin, now)
		switch {
		case txns == 0 && b != nil:
			t.Errorf("%d txns from %d on are sent, want none", len(b.Txns), b.First)
		case txns > 0 &&
			(b == nil || b.First != first || len(b.Txns) != txns || b.Origin != origin):
			t.Errorf("sent is %+v, want %d txns from %d on", b, txns, first)
		}
	}
	next(0, 0)
	var ps []*tiers.Pending
	for i := range uint64(5) {
		p := write(o, 1, now)
		if id := p.Write(); id != (tiers.WriteID{Member: 2, Incarnation: 7, Number: i + 1}) {
			t.Errorf("txn %d is named %v", i+1, id)
		}
		ps = append(ps, p)
	}
	next(1, 5)
	next(0, 0)
	if p, _ := answerOne(o, 2); p != ps[1] {
		t.Error("the answer to txn 2 is given to another")
	}
	o.Rewind()
	next(3, 3)
	if p, _ := answerOne(o, 2); p != nil {
		t.Error("txn 2 is answered twice")
	}
	if !o.Unanswered(1) || o.Passed(5) {
		t.Error("nothing waits any more")
	}
	answerOne(o, 5)
	if o.Unanswered(1) || !o.Passed(5) || o.Given() != 5 {
		t.Error("something waits behind the last answer")
	}
}

// A batch has a bound in txns and in bytes, and always one txn at least.
func TestBatchesAreBounded(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	o.Add(tiers.Txn{}, 3*MaxBatchBytes, now, origin)
	for range MaxBatchTxns + 1 {
		o.Add(tiers.Txn{}, 32, now, origin)
	}
	var sizes []int
	for b, _ := o.Next(origin, now); b != nil; b, _ = o.Next(origin, now) {
		sizes = append(sizes, len(b.Txns))
	}
	if want := []int{1, MaxBatchTxns, 1}; !slices.Equal(sizes, want) {
		t.Errorf("batches of %v txns, want %v", sizes, want)
	}
}

// A read behind a txn is released with its answer; a linearizable one before a later txn at the
// latest.
func TestReadsKeepTheirPlace(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	first := write(o, 1, now)
	local := &Read{QueuedAt: now}
	if local.After, _ = o.PlaceOf(first, 0); local.After != 1 {
		t.Errorf("a read behind txn 1 waits for %d", local.After)
	}
	if waits, err := o.FollowLocal(local); !waits || err != nil {
		t.Fatalf("a read behind txn 1: %v, %v", waits, err)
	}
	if n, read := o.PlaceOf(&local.Pending, 0); n != 1 || read {
		t.Errorf("a read behind that one waits for %d, behind a read: %v", n, read)
	}
	if n, _ := o.PlaceOf(nil, 1); n != 1 {
		t.Errorf("a read of the session waits for %d", n)
	}
	linear := &Read{QueuedAt: now}
	if err := o.FollowLinear(linear); err != nil {
		t.Fatal(err)
	}
	if _, read := o.PlaceOf(&linear.Pending, 0); !read {
		t.Error("a read behind a linearizable one may overtake it")
	}
	write(o, 1, now)
	if due := o.PlacedBefore(1); len(due) != 0 {
		t.Error("a read that came behind txn 1 is run before it")
	}
	if _, reads := answerOne(o, 1); len(reads) != 1 || reads[0] != local {
		t.Errorf("%d reads are run with the answer to txn 1", len(reads))
	}
	if due := o.PlacedBefore(2); len(due) != 1 || due[0] != linear {
		t.Errorf("%d reads are run before txn 2", len(due))
	}
	if o.Take(linear) {
		t.Error("a read is run twice")
	}
}

// What waits for too long is refused if it was never sent, and unknown else.
func TestOverdue(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	sent := write(o, 1, now)
	o.Next(origin, now)
	write(o, 1, now)
	if refused, unknown, _, _ := o.Overdue(now.Add(-time.Second)); len(refused)+len(unknown) != 0 {
		t.Error("what came later is overdue")
	}
	refused, unknown, _, _ := o.Overdue(now)
	if len(refused) != 1 || len(unknown) != 1 || unknown[0] != sent {
		t.Errorf("%d refused, %d unknown", len(refused), len(unknown))
	}
	if b, _ := o.Next(origin, now); b == nil || b.First != 2 ||
		b.Txns[0].Request != tree.Withdrawn {
		t.Errorf("in the place of the refused txn %+v is sent", b)
	}
	if refused, _, _, _ := o.Overdue(now); len(refused) != 0 {
		t.Error("a txn is refused twice")
	}
}

func TestClosedOutbox(t *testing.T) {
	o, now, why := NewOutbox(), time.Unix(1, 0), errors.New("closed")
	write(o, 1, now)
	linear := new(Read)
	if err := o.FollowLinear(linear); err != nil {
		t.Fatal(err)
	}
	if txns, reads := o.Close(why); len(txns) != 1 || len(reads) != 1 || reads[0] != linear {
		t.Errorf("%d txns and %d reads wait", len(txns), len(reads))
	}
	if _, err, done := write(o, 1, now).Result(); !done || !errors.Is(err, why) {
		t.Errorf("a write is answered: %v, %v", done, err)
	}
	if _, err := o.FollowLocal(new(Read)); !errors.Is(err, why) {
		t.Errorf("a local read: %v", err)
	}
	if err := o.FollowLinear(new(Read)); !errors.Is(err, why) {
		t.Errorf("a linearizable read: %v", err)
	}
}

// A leader's queue has a bound, and its entries too.
func TestQueueIsBounded(t *testing.T) {
	q := NewQueue()
	batch := &tree.Batch{Origin: origin, First: 1, Txns: make([]tiers.Txn, MaxBatchTxns)}
	taken := 0
	for ; q.Add(batch) == nil; taken++ {
	}
	if want := maxQueued/MaxBatchTxns + 1; taken != want {
		t.Errorf("%d batches are taken, want %d", taken, want)
	}
	for range taken {
		if e, _ := q.Next(); e == nil || len(e.Batches) != 1 {
			t.Fatalf("an entry is %+v", e)
		}
	}
	if e, _ := q.Next(); e != nil {
		t.Errorf("an entry of nothing: %+v", e)
	}
}

func answerOne(o *Outbox, n uint64) (*tiers.Pending, []*Read) {
	pending, reads := o.Answer(n, n, nil)
	return pending[0], reads
}

func TestRunEndsAtPlacedRead(t *testing.T) {
	o := NewOutbox()
	add := func(n int) {
		for range n {
			o.Add(tiers.Txn{}, 1, time.Now(), tree.Origin{Member: 1})
		}
	}
	add(5)
	if err := o.FollowLinear(&Read{}); err != nil {
		t.Fatal(err)
	}
	add(5)
	if n := o.RunLength(1, 10); n != 5 {
		t.Errorf("run before a linearizable read has length %d, want 5", n)
	}
	if _, err := o.FollowLocal(&Read{After: 3}); err != nil {
		t.Fatal(err)
	}
	if n := o.RunLength(1, 10); n != 3 {
		t.Errorf("run before a local read has length %d, want 3", n)
	}
}

func TestSnapshotFailsOnlyReadsThatPrecedeWriteOfTheirSession(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	read := func(s tiers.SessionID) *Read {
		f := &Read{Query: tiers.Query{Session: s}, After: o.Last(s)}
		if err := o.FollowLinear(f); err != nil {
			t.Fatal(err)
		}
		return f
	}
	write(o, 1, now)
	linear, local := read(1), &Read{Query: tiers.Query{Session: 1}, After: 1}
	if _, err := o.FollowLocal(local); err != nil {
		t.Fatal(err)
	}
	read(2)
	write(o, 1, now)
	read(1)
	if got := o.TakeOvertaken(); !slices.Equal(got, []*Read{linear, local}) {
		t.Errorf("TakeOvertaken returned %d reads, want the two before the second write", len(got))
	}
}

func TestWithdrawnWriteStopsItsPipeline(t *testing.T) {
	o, now, pipeline := NewOutbox(), time.Unix(1, 0), new(tiers.Pipeline)
	add := func(at time.Time) *tiers.Pending {
		return o.Add(tiers.Txn{Session: 1, Pipeline: pipeline}, 100, at, origin)
	}
	add(now)
	second := add(now.Add(time.Second))
	write(o, 2, now.Add(time.Second))
	if refused, _, _, _ := o.Overdue(now); len(refused) != 1 {
		t.Errorf("Overdue refused %d writes, want 1", len(refused))
	}
	add(now.Add(2 * time.Second))
	b, _ := o.Next(origin, now)
	var sessions []tiers.SessionID
	for _, txn := range b.Txns {
		sessions = append(sessions, txn.Session)
	}
	if want := []tiers.SessionID{0, 0, 2, 0}; !slices.Equal(sessions, want) {
		t.Errorf("sent writes of sessions %v, want %v", sessions, want)
	}
	if second.Answered() {
		t.Error("the second write failed before its turn, so reads can overtake earlier requests")
	}
	pending, _ := o.Answer(2, 2, nil)
	pending[0].Complete(tiers.Receipt{}, tiers.ErrSealed)
	if _, err, _ := second.Result(); !errors.Is(err, tiers.ErrUnavailable) {
		t.Errorf("second write returned %v, want ErrUnavailable", err)
	}
}

// A request to another tree, or a rejected one, can come between two reads of a session, so that the
// second does not name the first as its predecessor.
func TestLocalReadWaitsForLinearizableReadOfItsSession(t *testing.T) {
	const session, collides = 1, 1 + tiers.SessionID(len(readCounts{}))
	o := NewOutbox()
	f := &Read{Query: tiers.Query{Session: session}}
	if err := o.FollowLinear(f); err != nil {
		t.Fatal(err)
	}
	check := func(id tiers.SessionID, want bool) {
		t.Helper()
		reached, _ := o.Reached(nil, id)
		if _, behind := o.PlaceOf(nil, id); behind != want || reached == want {
			t.Errorf("session %d: behind a read = %v, reached = %v, want %v and %v",
				id, behind, reached, want, !want)
		}
	}
	check(session, true)
	check(collides, false)
	o.Take(f)
	check(session, false)
}
