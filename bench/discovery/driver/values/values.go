// Package values is the workload of the config comparison, in which clients subscribe to one
// changing value. It is in this module because both the Strata and the etcd driver import it.
package values

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// System is a configuration store under test. Its methods may be called concurrently.
type System interface {
	// Put replaces the value.
	Put(ctx context.Context, value []byte) error
	// Follow connects a client that calls onValue with each version until ctx is canceled. It
	// returns once the client has the current version.
	Follow(ctx context.Context, client int, onValue func(value []byte)) error
	// Read reads the value the given number of times, in the fastest way that the system offers.
	Read(ctx context.Context, times int) error
	// ReadLatest is like Read, but linearizable.
	ReadLatest(ctx context.Context, times int) error
	// Versions reads the last n versions, or returns ErrNoHistory.
	Versions(ctx context.Context, n int) error
}

// ErrNoHistory means that the system does not keep previous versions.
var ErrNoHistory = errors.New("the system keeps no version history")

// Plan sets the size of a run.
type Plan struct {
	Clients  int // the number of subscribers
	Writes   int // measured writes; a tenth as many warm up the system
	Versions int
	Size     int // the value size in bytes
}

// Results holds durations in nanoseconds.
type Results struct {
	Last       []float64 // from each write until the last client has received it
	Write      []float64 // until each write is acknowledged
	Read       float64
	ReadLatest float64
	Versions   []float64 // empty if the system keeps no history
}

// deliveryTimeout limits the time until all clients receive a write.
const deliveryTimeout = time.Minute

// Run measures s and writes its Results to w as one line of JSON.
func Run(ctx context.Context, s System, p Plan, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := new(Results)
	if err := f.changes(ctx, s, p); err != nil {
		return err
	}
	for range 5 {
		start := time.Now()
		err := s.Versions(ctx, p.Versions)
		if errors.Is(err, ErrNoHistory) {
			break
		} else if err != nil {
			return fmt.Errorf("read %d versions: %w", p.Versions, err)
		}
		f.Versions = append(f.Versions, float64(time.Since(start)))
	}
	var err error
	if f.Read, err = timePerRead(ctx, s.Read); err == nil {
		f.ReadLatest, err = timePerRead(ctx, s.ReadLatest)
	}
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	return json.NewEncoder(w).Encode(f)
}

// content returns the value of write number n.
func content(n, size int) []byte {
	b := make([]byte, size)
	binary.BigEndian.PutUint64(b, uint64(n))
	return b
}

func (f *Results) changes(ctx context.Context, s System, p Plan) error {
	if err := s.Put(ctx, content(0, p.Size)); err != nil {
		return fmt.Errorf("write the initial value: %w", err)
	}
	// latest holds the number of the latest write that each client has received.
	latest := make([]atomic.Int64, p.Clients)
	var awaited, missing atomic.Int64
	last := make(chan time.Time, 1)
	errs := make([]error, p.Clients)
	const concurrency = 50
	for from := 0; from < p.Clients; from += concurrency {
		var all sync.WaitGroup
		for i := from; i < min(p.Clients, from+concurrency); i++ {
			all.Go(func() {
				errs[i] = s.Follow(ctx, i, func(value []byte) {
					n := int64(binary.BigEndian.Uint64(value))
					if n > latest[i].Swap(n) && n == awaited.Load() && missing.Add(-1) == 0 {
						last <- time.Now()
					}
				})
			})
		}
		all.Wait()
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("follow: %w", err)
	}
	warm := p.Writes / 10
	for n := 1; n <= warm+p.Writes; n++ {
		missing.Store(int64(p.Clients))
		awaited.Store(int64(n))
		start := time.Now()
		if err := s.Put(ctx, content(n, p.Size)); err != nil {
			return fmt.Errorf("write: %w", err)
		}
		acknowledged := time.Since(start)
		timeout := time.NewTimer(deliveryTimeout)
		select {
		case at := <-last:
			if n > warm {
				f.Write = append(f.Write, float64(acknowledged))
				f.Last = append(f.Last, float64(at.Sub(start)))
			}
		case <-timeout.C:
			return fmt.Errorf("%d clients did not receive a write within %v", missing.Load(),
				deliveryTimeout)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		timeout.Stop()
	}
	return nil
}

// timePerRead returns the mean duration of a read in nanoseconds.
func timePerRead(ctx context.Context, read func(context.Context, int) error) (float64, error) {
	for times := 1; ; times *= 4 {
		start := time.Now()
		if err := read(ctx, times); err != nil {
			return 0, err
		}
		if took := time.Since(start); took > 300*time.Millisecond {
			return float64(took) / float64(times), nil
		}
	}
}
