package order

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// entrance gives txns to an outbox through a backlog that lets one go at a time.
type entrance struct{ *Backlog }

// enter runs a test with one, in a bubble.
func enter(t *testing.T, test func(t *testing.T, e *entrance)) {
	synctest.Test(t, func(t *testing.T) {
		e := &entrance{NewBacklog(NewOutbox(), time.Minute, func() time.Duration { return 0 })}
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

func (e *entrance) submit(
	ctx context.Context, s tiers.SessionID, path string, urgent bool,
) *tiers.Pending {
	txn := tiers.Txn{Session: s, Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: path}}}
	size := Size(&txn)
	add := func() *tiers.Pending { return e.outbox.Add(txn, size, time.Now(), origin) }
	if e.Pass(size) {
		return add()
	}
	count := func() *tiers.Pending {
		e.Count(size)
		return add()
	}
	p := e.Submit(&txn, size, urgent, count, func(why error) *tiers.Pending {
		return tiers.Completed(tiers.Receipt{}, why)
	})
	if p == nil {
		return count()
	}
	p.EndWith(ctx)
	return p
}

// sent returns the paths of what the outbox has, and answers it all.
func (e *entrance) sent() (paths []string) {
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

// Urgent txns go past others, but not past those of their session. Each txn that waits goes with
// the answer to the one before it, without a moment in between.
func TestBacklogGoesInTurn(t *testing.T) {
	enter(t, func(t *testing.T, e *entrance) {
		ctx, begun := t.Context(), time.Now()
		e.submit(ctx, 1, "/1a", false)
		e.submit(ctx, 1, "/1b", false)
		synctest.Wait() // the first that waits goes in any case
		var last *tiers.Pending
		for _, path := range []string{"/2a", "/2b"} {
			last = e.submit(ctx, 2, path, false)
		}
		e.submit(ctx, 2, "/2urgent", true)
		e.submit(ctx, 3, "/3urgent", true)
		e.submit(ctx, 3, "/3a", false)
		if !e.Holds(2) || e.Passed(e.Given()) || last.Write() != (tiers.WriteID{}) {
			t.Errorf("%+v wait; the last one is %v", e.Waiting(), last.Write())
		}
		var got [][]string
		for some := e.sent(); some != nil; some = e.sent() {
			got = append(got, some)
		}
		if all := slices.Concat(got...); !slices.Equal(all, []string{
			"/1a", "/1b", "/3urgent", "/2a", "/3a", "/2b", "/2urgent"}) {
			t.Errorf("the order is %v", got)
		}
		if id := last.Write(); id.Number != 6 || tiers.Relay(last).Write() != id {
			t.Errorf("a txn that has waited is named %v", id)
		}
		if e.Busy() || !e.Passed(e.Given()) || !time.Now().Equal(begun) {
			t.Errorf("after %v, %+v wait", time.Since(begun), e.Waiting())
		}
	})
}

// What is refused after it has waited was never sent, and its caller is told so; what follows it
// goes on.
func TestBacklogRefuses(t *testing.T) {
	enter(t, func(t *testing.T, e *entrance) {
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
					t.Errorf("a read behind what was never sent waits for %d", n)
				}
				return tiers.Completed(tiers.Receipt{Zxid: 7}, nil)
			})
		late := e.submit(t.Context(), 0, "/late", false)
		cancel()
		synctest.Wait()
		var limited *tiers.LimitedError
		if _, err, _ := relayed.Result(); !errors.As(err, &limited) ||
			!errors.Is(err, context.Canceled) || errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("who waits no more is told: %v", err)
		}
		time.Sleep(tiers.MaxThrottleDelay)
		synctest.Wait()
		if _, err, _ := late.Result(); !errors.As(err, &limited) || limited.After <= 0 {
			t.Errorf("who has waited for too long is told: %v", err)
		}
		for some := e.sent(); some != nil; some = e.sent() {
			if slices.Contains(some, "/given-up") || slices.Contains(some, "/late") {
				t.Errorf("%v are sent", some)
			}
		}
		if r, err, done := read.Result(); !done || err != nil || r.Zxid != 7 {
			t.Errorf("the read behind it: %v, %v, %v", r.Zxid, err, done)
		}
		if w := e.Waiting(); w != (Waiting{Refused: 2}) {
			t.Errorf("%+v", w)
		}
	})
}

// All that waits when the member is closed is answered, and what comes later, too.
func TestClosedBacklog(t *testing.T) {
	var ps []*tiers.Pending
	enter(t, func(t *testing.T, e *entrance) {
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
			t.Errorf("txn %d is answered: %v, %v", i, done, err)
		}
	}
}

// While nothing is answered for long, nothing waits here any more: the outbox tells why.
func TestBacklogWithoutAnswers(t *testing.T) {
	enter(t, func(t *testing.T, e *entrance) {
		for range 10 {
			e.submit(t.Context(), 1, "/x", false)
		}
		time.Sleep(e.stallTimeout + time.Second)
		if e.Busy() || e.outbox.Given() != 10 {
			t.Errorf("%+v wait, %d are in the outbox", e.Waiting(), e.outbox.Given())
		}
	})
}

// However many urgent txns there are, one in so many is another.
func TestBacklogIsNeverStarved(t *testing.T) {
	enter(t, func(t *testing.T, e *entrance) {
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
		if most := urgent / minShare; others < most/2 || others > most+1 {
			t.Errorf("%d others went beside %d urgent ones", others, urgent)
		}
	})
}
