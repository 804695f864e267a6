package zk

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// Connect runs the "connect" workload, in which spec.Sessions workers repeatedly connect, open a
// session and close it. Latency covers all three steps.
func Connect(ctx context.Context, spec load.Spec, out *load.Out) error {
	w := windowOf(spec)
	marks := markWindow(w, out)
	all, err := eventLoops(spec.Sessions)
	if err != nil {
		return err
	}
	errs, sessionStats := make([]error, len(all)), make([]*stats, len(all))
	var wg sync.WaitGroup
	for i, s := range all {
		sessionStats[i] = newStats()
		wg.Go(func() {
			defer s.close()
			errs[i] = churnSessions(ctx, s, spec, w, sessionStats[i], i, len(all))
		})
	}
	wg.Wait()
	if err := errors.Join(<-marks, firstError(errs), context.Cause(ctx)); err != nil {
		return err
	}
	sum := newStats()
	for _, t := range sessionStats {
		sum.merge(t)
	}
	return out.Result(load.Result{Count: sum.count, Seconds: w.until.Sub(w.from).Seconds(),
		Errors: sum.errors}, sum.latency)
}

// churnSessions opens and closes sessions on every slot of s until the window ends. The slots are
// the workers first, first+step, and so on.
func churnSessions(ctx context.Context, s *eventLoop, spec load.Spec, w window, t *stats, first,
	step int) error {
	began := make([]time.Time, len(s.sockets))
	connects := make([]int, len(s.sockets))
	inFlight := 0 // slots that are still connecting or closing
	next := func(slot int) error {
		s.disconnect(slot)
		if began[slot] = time.Now(); !began[slot].Before(w.until) {
			inFlight--
			return nil
		}
		worker := first + slot*step
		connects[slot]++
		return s.dial(slot, spec.Servers[(worker+connects[slot])%len(spec.Servers)], worker)
	}
	s.onOpen = func(slot int) error {
		s.sockets[slot].closing = true
		return s.write(slot, closeFrame)
	}
	s.onReply = func(slot int, r Reply) error {
		switch now := time.Now(); {
		case !w.has(now):
		case r.Code != jute.CodeOK:
			t.fail(r.Code)
		default:
			t.count++
			t.latency.Add(now.Sub(began[slot]))
		}
		return next(slot)
	}
	s.onLost = func(slot int, cause error) error {
		if w.has(time.Now()) {
			t.errors[cause.Error()]++
		}
		return next(slot)
	}
	for slot := range s.sockets {
		inFlight++
		if err := next(slot); err != nil {
			return err
		}
	}
	return s.run(func() bool { return inFlight > 0 && ctx.Err() == nil })
}
