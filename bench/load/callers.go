package load

import (
	"errors"
	"math/rand/v2"
	"sync"
	"time"
)

// Each runs f(0) to f(n-1) concurrently and returns the first error.
func Each(n int, f func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// window is the time interval of a measurement.
type window struct{ from, until time.Time }

func (w window) has(t time.Time) bool { return !t.Before(w.from) && !t.After(w.until) }

// RunCallers invokes call in a loop from spec.Sessions goroutines until the measurement ends, and
// writes the result. call returns the latency of its operation.
func RunCallers(spec Spec, out *Out, call func(caller int, rng *rand.Rand) (time.Duration, error)) error {
	from := time.Now().Add(spec.Warmup)
	w := window{from, from.Add(spec.Duration)}
	marks := make(chan error, 1)
	go func() {
		time.Sleep(time.Until(w.from))
		err := out.Mark(MarkBegin)
		time.Sleep(time.Until(w.until))
		marks <- errors.Join(err, out.Mark(MarkEnd))
	}()
	var mu sync.Mutex
	all, count := NewLatency(), int64(0)
	err := Each(spec.Sessions, func(i int) error {
		rng, seen, n := rand.New(rand.NewPCG(uint64(i), 7)), NewLatency(), int64(0)
		defer func() {
			mu.Lock()
			defer mu.Unlock()
			all.Merge(seen)
			count += n
		}()
		for {
			took, err := call(i, rng)
			if err != nil {
				return err
			}
			now := time.Now()
			if w.has(now) {
				n++
				seen.Add(took)
			}
			if now.After(w.until) {
				return nil
			}
		}
	})
	if err := errors.Join(<-marks, err); err != nil {
		return err
	}
	return out.Result(Result{Count: count, Seconds: w.until.Sub(w.from).Seconds()}, all)
}
