package order

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

var origin = tree.Origin{Member: 2, Incarnation: 7}

// write adds a transaction of session s to o.
func write(o *Outbox, s tiers.SessionID, now time.Time) *tiers.Pending {
	txn := tiers.Txn{Session: s, Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: "/x"}}}
	return o.Add(txn, Size(&txn), tree.ACLCost{}, now, origin)
}

// Transactions are sent in order. After Rewind, sending resumes at the oldest unanswered one.
func TestOutboxResendsUnansweredWritesAfterRewind(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	next := func(first uint64, txns int) {
		t.Helper()
		b, _ := o.Next(origin, now)
		switch {
		case txns == 0 && b != nil:
			t.Errorf("Next returned %d transactions from number %d, want none",
				len(b.Txns), b.First)
		case txns > 0 &&
			(b == nil || b.First != first || len(b.Txns) != txns || b.Origin != origin):
			t.Errorf("Next = %+v, want %d transactions from number %d", b, txns, first)
		}
	}
	next(0, 0)
	var ps []*tiers.Pending
	for i := range uint64(5) {
		p := write(o, 1, now)
		if id := p.Write(); id != (tiers.WriteID{Member: 2, Incarnation: 7, Number: i + 1}) {
			t.Errorf("transaction %d has ID %v, want that number from member 2, incarnation 7",
				i+1, id)
		}
		ps = append(ps, p)
	}
	next(1, 5)
	next(0, 0)
	if p, _ := answerOne(o, 2); p != ps[1] {
		t.Error("Answer(2) returned the wrong transaction, want the second")
	}
	o.Rewind()
	next(3, 3)
	if p, _ := answerOne(o, 2); p != nil {
		t.Error("second Answer(2) returned a transaction, want nil")
	}
	if !o.Unanswered(1) || o.Passed(5) {
		t.Error("the outbox reports no pending writes, want 3 to 5 pending")
	}
	answerOne(o, 5)
	if o.Unanswered(1) || !o.Passed(5) || o.Given() != 5 {
		t.Error("the outbox reports pending writes after Answer(5), want none")
	}
}

// A batch is limited in transactions and in bytes, but always has at least one transaction.
func TestBatchesAreBounded(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	o.Add(tiers.Txn{}, 3*MaxBatchBytes, tree.ACLCost{}, now, origin)
	for range MaxBatchTxns + 1 {
		o.Add(tiers.Txn{}, 32, tree.ACLCost{}, now, origin)
	}
	var sizes []int
	for b, _ := o.Next(origin, now); b != nil; b, _ = o.Next(origin, now) {
		sizes = append(sizes, len(b.Txns))
	}
	if want := []int{1, MaxBatchTxns, 1}; !slices.Equal(sizes, want) {
		t.Errorf("batches of %v txns, want %v", sizes, want)
	}
}

// A read that follows a transaction is released when that transaction completes. A linearizable
// read is released no later than just before the next transaction.
func TestOutboxReleasesReadsInSessionOrder(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	first := write(o, 1, now)
	local := &Read{QueuedAt: now}
	if local.After, _ = o.PlaceOf(first, 0); local.After != 1 {
		t.Errorf("PlaceOf(write 1) = %d, want 1", local.After)
	}
	if waits, err := o.FollowLocal(local); !waits || err != nil {
		t.Fatalf("FollowLocal = %v, %v; want true, nil", waits, err)
	}
	if n, read := o.PlaceOf(&local.Pending, 0); n != 1 || read {
		t.Errorf("PlaceOf(local read) = %d, %v; want 1, false", n, read)
	}
	if n, _ := o.PlaceOf(nil, 1); n != 1 {
		t.Errorf("PlaceOf(session 1) = %d, want 1", n)
	}
	linear := &Read{QueuedAt: now}
	if err := o.FollowLinear(linear); err != nil {
		t.Fatal(err)
	}
	if _, read := o.PlaceOf(&linear.Pending, 0); !read {
		t.Error("PlaceOf(linearizable read) reported no preceding read, want one")
	}
	write(o, 1, now)
	if due := o.PlacedBefore(1); len(due) != 0 {
		t.Errorf("PlacedBefore(1) returned %d reads, want 0", len(due))
	}
	if _, reads := answerOne(o, 1); len(reads) != 1 || reads[0] != local {
		t.Errorf("Answer(1) released %d reads, want only the local one", len(reads))
	}
	if due := o.PlacedBefore(2); len(due) != 1 || due[0] != linear {
		t.Errorf("PlacedBefore(2) returned %d reads, want only the linearizable one", len(due))
	}
	if o.Take(linear) {
		t.Error("Take of a released read = true, want false")
	}
}

func TestOverdueWriteIsRefusedIfUnsentAndUnknownIfSent(t *testing.T) {
	o, now := NewOutbox(), time.Unix(1, 0)
	sent := write(o, 1, now)
	o.Next(origin, now)
	write(o, 1, now)
	if refused, unknown, _, _ := o.Overdue(now.Add(-time.Second)); len(refused)+len(unknown) != 0 {
		t.Error("Overdue returned writes newer than the cutoff, want none")
	}
	refused, unknown, _, _ := o.Overdue(now)
	if len(refused) != 1 || len(unknown) != 1 || unknown[0] != sent {
		t.Errorf("Overdue = %d refused, %d unknown; want 1 each", len(refused), len(unknown))
	}
	if b, _ := o.Next(origin, now); b == nil || b.First != 2 ||
		b.Txns[0].Request != tree.Withdrawn {
		t.Errorf("Next = %+v, want a withdrawn placeholder for the refused write", b)
	}
	if refused, _, _, _ := o.Overdue(now); len(refused) != 0 {
		t.Errorf("second Overdue refused %d writes, want 0", len(refused))
	}
}

func TestClosedOutboxRejectsRequests(t *testing.T) {
	o, now, cause := NewOutbox(), time.Unix(1, 0), errors.New("closed")
	write(o, 1, now)
	linear := new(Read)
	if err := o.FollowLinear(linear); err != nil {
		t.Fatal(err)
	}
	if txns, reads := o.Close(cause); len(txns) != 1 || len(reads) != 1 || reads[0] != linear {
		t.Errorf("Close returned %d transactions and %d reads, want 1 each", len(txns), len(reads))
	}
	if _, err, done := write(o, 1, now).Result(); !done || !errors.Is(err, cause) {
		t.Errorf("write after Close: done = %v, error = %v; want the close error", done, err)
	}
	if _, err := o.FollowLocal(new(Read)); !errors.Is(err, cause) {
		t.Errorf("FollowLocal after Close = %v, want the close error", err)
	}
	if err := o.FollowLinear(new(Read)); !errors.Is(err, cause) {
		t.Errorf("FollowLinear after Close = %v, want the close error", err)
	}
}

// Both the leader's queue and the entries that it produces are limited in size.
func TestQueueIsBounded(t *testing.T) {
	q := NewQueue()
	batch := &tree.Batch{Origin: origin, First: 1, Txns: make([]tiers.Txn, MaxBatchTxns)}
	taken := 0
	for ; q.Add(batch) == nil; taken++ {
	}
	if want := maxQueued/MaxBatchTxns + 1; taken != want {
		t.Errorf("the queue accepted %d batches, want %d", taken, want)
	}
	for range taken {
		if e, _ := q.Next(); e == nil || len(e.Batches) != 1 {
			t.Fatalf("Next = %+v, want an entry with one batch", e)
		}
	}
	if e, _ := q.Next(); e != nil {
		t.Errorf("Next on an empty queue = %+v, want nil", e)
	}
}

func answerOne(o *Outbox, n uint64) (*tiers.Pending, []*Read) {
	pending, reads := o.Answer(n, n, nil)
	return pending[0], reads
}

func TestWritesAreNotAppliedAsOneBatchAcrossQueuedRead(t *testing.T) {
	o := NewOutbox()
	add := func(n int) {
		for range n {
			o.Add(tiers.Txn{}, 1, tree.ACLCost{}, time.Now(), tree.Origin{Member: 1})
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

// An installed snapshot may already contain pending writes. A queued read must not observe a later
// write of its own session, so it fails instead.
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

func TestWriteThatTimesOutUnsentFailsLaterWritesOfItsPipeline(t *testing.T) {
	o, now, pipeline := NewOutbox(), time.Unix(1, 0), new(tiers.Pipeline)
	add := func(at time.Time) *tiers.Pending {
		return o.Add(tiers.Txn{Session: 1, Pipeline: pipeline}, 100, tree.ACLCost{}, at, origin)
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

// A request to another tree, or a rejected one, can come between two reads of a session, so that
// the second does not name the first as its predecessor.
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
