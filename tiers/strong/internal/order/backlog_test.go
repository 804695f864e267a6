package order

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// backlogFixture submits transactions to an outbox through a backlog that admits one at a time.
type backlogFixture struct{ *Backlog }

// withBacklog runs test with a backlogFixture, on fake time.
func withBacklog(t *testing.T, test func(t *testing.T, e *backlogFixture)) {
	faketime.Test(t, func(t *testing.T) {
		e := &backlogFixture{NewBacklog(NewOutbox(), time.Minute, func() time.Duration { return 0 })}
		e.Narrow()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			e.Run(ctx)
			close(done)
		}()
		test(t, e)
		e.outbox.Close(tiers.ErrClosed)
		e.Close()
		cancel()
		<-done
	})
}

func (e *backlogFixture) submit(
	ctx context.Context, s tiers.SessionID, path string, urgent bool,
) *tiers.Pending {
	txn := tiers.Txn{Session: s, Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: path}}}
	size := Size(&txn)
	add := func() *tiers.Pending { return e.outbox.Add(txn, size, tree.ACLCost{}, time.Now(), origin) }
	if e.Pass(size) {
		return add()
	}
	count := func() *tiers.Pending {
		e.Count(size)
		return add()
	}
	p := e.Submit(&txn, size, urgent, count, func(cause error) *tiers.Pending {
		return tiers.Completed(tiers.Receipt{}, cause)
	})
	if p == nil {
		return count()
	}
	p.EndWith(ctx)
	return p
}

// drain completes all transactions in the outbox and returns their paths.
func (e *backlogFixture) drain() (paths []string) {
	synctest.Wait()
	for {
		b, _ := e.outbox.Next(origin, time.Now())
		if b == nil {
			break
		}
		for i := range b.Txns {
			paths = append(paths, b.Txns[i].Ops[0].Path)
			if p, _ := answerOne(e.outbox, b.First+uint64(i)); p != nil {
				p.Complete(tiers.Receipt{}, nil)
			}
		}
	}
	e.Answered()
	return paths
}

// Urgent transactions overtake those of other sessions, but not those of their own. Each waiting
// transaction is released as soon as its predecessor completes.
func TestBacklogPrioritizesUrgentButKeepsSessionOrder(t *testing.T) {
	withBacklog(t, func(t *testing.T, e *backlogFixture) {
		ctx, begun := t.Context(), time.Now()
		e.submit(ctx, 1, "/1a", false)
		e.submit(ctx, 1, "/1b", false)
		synctest.Wait() // the first waiting transaction is always released
		var last *tiers.Pending
		for _, path := range []string{"/2a", "/2b"} {
			last = e.submit(ctx, 2, path, false)
		}
		e.submit(ctx, 2, "/2urgent", true)
		e.submit(ctx, 3, "/3urgent", true)
		e.submit(ctx, 3, "/3a", false)
		if !e.Holds(2) || e.Passed(e.Given()) || last.Write() != (tiers.WriteID{}) {
			t.Errorf("Waiting() = %+v and the last write has ID %v, want session 2 held and no ID",
				e.Waiting(), last.Write())
		}
		var got [][]string
		for batch := e.drain(); batch != nil; batch = e.drain() {
			got = append(got, batch)
		}
		if all := slices.Concat(got...); !slices.Equal(all, []string{
			"/1a", "/1b", "/3urgent", "/2a", "/3a", "/2b", "/2urgent"}) {
			t.Errorf("send order = %v, want /1a /1b /3urgent /2a /3a /2b /2urgent", got)
		}
		if id := last.Write(); id.Number != 6 || tiers.Relay(last).Write() != id {
			t.Errorf("write ID after waiting = %v, want number 6", id)
		}
		if e.Busy() || !e.Passed(e.Given()) || !time.Now().Equal(begun) {
			t.Errorf("after %v, Waiting() = %+v; want no elapsed time and an empty backlog",
				time.Since(begun), e.Waiting())
		}
	})
}

// A transaction that is rejected while it waits is never sent, and its error reports that. Later
// requests continue.
func TestBacklogRejectsCanceledAndOverdueWrites(t *testing.T) {
	withBacklog(t, func(t *testing.T, e *backlogFixture) {
		e.submit(t.Context(), 1, "/1", false)
		e.submit(t.Context(), 1, "/1b", false)
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		given := e.submit(ctx, 2, "/given-up", false)
		relayed := tiers.Relay(given)
		given.Then(func(r tiers.Receipt, err error) { relayed.Complete(r, err) })
		read := e.Follow(t.Context(), tiers.Query{Session: 2}, given,
			func(_ context.Context, _ tiers.Query, after *tiers.Pending) *tiers.Pending {
				if n, _ := e.outbox.PlaceOf(after, 2); n != 0 {
					t.Errorf("a read after an unsent write waits for write %d, want 0", n)
				}
				return tiers.Completed(tiers.Receipt{Zxid: 7}, nil)
			})
		late := e.submit(t.Context(), 0, "/late", false)
		cancel()
		synctest.Wait()
		var limited *tiers.LimitedError
		if _, err, _ := relayed.Result(); !errors.As(err, &limited) ||
			!errors.Is(err, context.Canceled) || errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("canceled write = %v, want a LimitedError with context.Canceled and a known outcome",
				err)
		}
		time.Sleep(tiers.MaxThrottleDelay)
		synctest.Wait()
		if _, err, _ := late.Result(); !errors.As(err, &limited) || limited.After <= 0 {
			t.Errorf("overdue write = %v, want a LimitedError with a retry delay", err)
		}
		for batch := e.drain(); batch != nil; batch = e.drain() {
			if slices.Contains(batch, "/given-up") || slices.Contains(batch, "/late") {
				t.Errorf("sent %v, want no rejected write", batch)
			}
		}
		if r, err, done := read.Result(); !done || err != nil || r.Zxid != 7 {
			t.Errorf("read after the canceled write = zxid %v, %v, done = %v; want zxid 7",
				r.Zxid, err, done)
		}
		if w := e.Waiting(); w != (Waiting{Refused: 2}) {
			t.Errorf("Waiting() = %+v, want only Refused = 2", w)
		}
	})
}

func TestClosedBacklogFailsPendingAndNewWrites(t *testing.T) {
	var ps []*tiers.Pending
	withBacklog(t, func(t *testing.T, e *backlogFixture) {
		for s := range tiers.SessionID(5) {
			for range 3 {
				ps = append(ps, e.submit(t.Context(), s, "/x", false))
			}
		}
		txns, _ := e.outbox.Close(tiers.ErrClosed)
		for _, p := range txns {
			p.Complete(tiers.Receipt{}, tiers.ErrClosed)
		}
		e.Close()
		for _, session := range []tiers.SessionID{1, 9} {
			ps = append(ps, e.submit(t.Context(), session, "/x", false))
		}
	})
	for i, p := range ps {
		if _, err, done := p.Result(); !done || !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("transaction %d: done = %v, error = %v; want ErrClosed", i, done, err)
		}
	}
}

// If no write completes for a long time, the backlog passes everything to the outbox, which reports
// the cause.
func TestStalledBacklogFlushesToOutbox(t *testing.T) {
	withBacklog(t, func(t *testing.T, e *backlogFixture) {
		for range 10 {
			e.submit(t.Context(), 1, "/x", false)
		}
		time.Sleep(e.stallTimeout + time.Second)
		if e.Busy() || e.outbox.Given() != 10 {
			t.Errorf("Waiting() = %+v with %d writes in the outbox, want none and 10",
				e.Waiting(), e.outbox.Given())
		}
	})
}

// Ordinary transactions get a minimum share, however many urgent ones arrive.
func TestUrgentWritesDoNotStarveOthers(t *testing.T) {
	withBacklog(t, func(t *testing.T, e *backlogFixture) {
		const urgent = 100
		e.submit(t.Context(), 2, "/first", true)
		for range urgent {
			e.submit(t.Context(), 1, "/x", false)
		}
		for n := range uint64(urgent) {
			e.submit(t.Context(), 2, "/x", true)
			answerOne(e.outbox, n+1)
			e.Answered()
			synctest.Wait()
		}
		others := urgent - e.Waiting().Writes
		if share := urgent / minShare; others < share/2 || others > share+1 {
			t.Errorf("%d ordinary writes were released during %d urgent ones, want about %d",
				others, urgent, share)
		}
	})
}
