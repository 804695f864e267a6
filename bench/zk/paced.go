package zk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// maxPacedInFlight limits the requests in flight per session of an open loop. The generator drops
// requests above the limit.
const maxPacedInFlight = 1024

// arrival is a request in flight in an open loop.
type arrival struct{ due time.Time }

// Paced runs the "paced" workload, an open loop. It sends spec.Rate requests per second without
// waiting for replies. Latency counts from the time when a request was due, so a stall affects
// every request that falls into it.
//
// The "overload" workload uses a rate that the servers cannot sustain. Its latency counts from the
// time when a request was queued, and the value "shed" is the share of dropped requests.
func Paced(ctx context.Context, spec load.Spec, out *load.Out) error {
	if err := prepare(ctx, spec); err != nil {
		return err
	}
	conns, err := open(ctx, spec, spec.Sessions, 32<<10)
	if err != nil {
		return err
	}
	defer disconnectAll(conns)
	defer context.AfterFunc(ctx, func() { disconnectAll(conns) })()
	w := windowOf(spec)
	marks := markWindow(w, out)
	paths, body := keys(spec.Root, spec.Keys), value(spec.Size)
	sessions, errs := make([]*paced, len(conns)), make([]error, len(conns))
	var wg sync.WaitGroup
	start, interval := time.Now(), time.Duration(float64(len(conns))/spec.Rate*1e9)
	for i, c := range conns {
		s := &paced{
			c: c, window: w, seen: newStats(), inFlight: make(chan arrival, maxPacedInFlight),
			interval: interval, fromDueTime: spec.Kind != "overload",
			due: start.Add(interval * time.Duration(i) / time.Duration(len(conns))),
			mix: &mix{op: spec.Op, keys: paths, value: body, rng: rand.New(rand.NewPCG(uint64(i), 6))},
		}
		sessions[i] = s
		wg.Go(func() { errs[i] = s.run() })
	}
	wg.Wait()
	if err := errors.Join(<-marks, firstError(errs)); err != nil {
		return err
	}
	all, shed := newStats(), int64(0)
	for _, s := range sessions {
		all.merge(s.seen)
		shed += s.shed
	}
	seconds := w.until.Sub(w.from).Seconds()
	closeAll(conns)
	return out.Result(load.Result{
		Count: all.count, Seconds: seconds, Errors: all.errors,
		Values: map[string]float64{"offered": spec.Rate,
			"shed": float64(shed) / (spec.Rate * (spec.Warmup + spec.Duration).Seconds())},
	}, all.latency)
}

// paced is one session of an open loop.
type paced struct {
	c           *Conn
	mix         *mix
	window      window
	stop        <-chan struct{} // if not nil, closing it ends the loop before the window does
	seen        *stats          // owned by the receiver
	inFlight    chan arrival
	interval    time.Duration
	random      bool      // intervals are exponentially distributed, and interval is their mean
	due         time.Time // the due time of the next request; owned by the sender
	fromDueTime bool      // latency counts from the due time
	shed        int64     // owned by the sender
}

func (s *paced) run() error {
	var sending error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(s.inFlight)
		if sending = s.send(); sending != nil {
			s.c.Disconnect() // unblock the receiver, which waits for replies to unsent requests
		}
	})
	err := s.receive()
	if err != nil {
		s.c.Disconnect()
		for range s.inFlight { // drain until the sender exits
		}
	}
	wg.Wait()
	return errors.Join(err, sending)
}

// send sends all due requests, at most once per millisecond.
func (s *paced) send() error {
	for {
		now := time.Now()
		if !now.Before(s.window.until) {
			return nil
		}
		for ; !s.due.After(now); s.due = s.due.Add(s.nextInterval()) {
			a := arrival{now}
			if s.fromDueTime {
				a.due = s.due
			}
			select {
			case s.inFlight <- a:
				s.mix.queue(s.c)
			default:
				s.shed++
			}
		}
		if err := s.c.Flush(); err != nil {
			return err
		}
		time.Sleep(max(time.Until(s.due), time.Millisecond))
		select {
		case <-s.stop:
			return nil
		default:
		}
	}
}

func (s *paced) nextInterval() time.Duration {
	if s.random {
		return time.Duration(rand.ExpFloat64() * float64(s.interval))
	}
	return s.interval
}

// receive reads one reply per arrival, until the sender exits.
func (s *paced) receive() error {
	for a := range s.inFlight {
		r, err := s.c.Receive()
		if err != nil {
			return fmt.Errorf("open loop: %w", err)
		}
		now := time.Now()
		switch {
		case !s.window.has(now):
		case r.Code != jute.CodeOK:
			s.seen.fail(r.Code)
		default:
			s.seen.count++
			s.seen.latency.Add(now.Sub(a.due))
		}
	}
	return nil
}
