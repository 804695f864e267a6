// Package values has a system for configuration do what bench/config compares: programs follow one
// value, which changes. It is here, and not beside bench/config, as the systems are in two modules.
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

// System is what is measured. Its methods may be called concurrently.
type System interface {
	// Put gives the value another content.
	Put(ctx context.Context, value []byte) error
	// Follow connects a program that always has the latest content until ctx ends, and calls heard
	// with each. It returns when the program has the first one.
	Follow(ctx context.Context, program int, heard func(value []byte)) error
	// Read reads the value so many times, as a program does that needs it often.
	Read(ctx context.Context, times int) error
	// ReadLatest does so with all that was acknowledged before.
	ReadLatest(ctx context.Context, times int) error
	// Versions reads the last n contents. Error: ErrNone.
	Versions(ctx context.Context, n int) error
}

// ErrNone says that a system keeps no former contents.
var ErrNone = errors.New("the system keeps no version history")

// Plan is how much is done.
type Plan struct {
	Programs int // that follow the value
	Writes   int // that are measured, after a tenth as many
	Versions int
	Size     int // of the value, in bytes
}

// Figures are times in nanoseconds.
type Figures struct {
	Last       []float64 // from each write to the moment when the last program has it
	Write      []float64 // until each write is acknowledged
	Read       float64
	ReadLatest float64
	Versions   []float64 // empty: none are kept
}

// patience bounds how long programs may take to hear of a write.
const patience = time.Minute

// Run measures s and writes its Figures to w, as a line of JSON.
func Run(ctx context.Context, s System, p Plan, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := new(Figures)
	if err := f.changes(ctx, s, p); err != nil {
		return err
	}
	for range 5 {
		begun := time.Now()
		err := s.Versions(ctx, p.Versions)
		if errors.Is(err, ErrNone) {
			break
		} else if err != nil {
			return fmt.Errorf("read %d versions: %w", p.Versions, err)
		}
		f.Versions = append(f.Versions, float64(time.Since(begun)))
	}
	var err error
	if f.Read, err = each(ctx, s.Read); err == nil {
		f.ReadLatest, err = each(ctx, s.ReadLatest)
	}
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	return json.NewEncoder(w).Encode(f)
}

// content is that of write number n.
func content(n, size int) []byte {
	b := make([]byte, size)
	binary.BigEndian.PutUint64(b, uint64(n))
	return b
}

func (f *Figures) changes(ctx context.Context, s System, p Plan) error {
	if err := s.Put(ctx, content(0, p.Size)); err != nil {
		return fmt.Errorf("write the initial value: %w", err)
	}
	// has is the number of the latest write that a program has.
	has := make([]atomic.Int64, p.Programs)
	var awaited, missing atomic.Int64
	last := make(chan time.Time, 1)
	errs := make([]error, p.Programs)
	const atOnce = 50
	for from := 0; from < p.Programs; from += atOnce {
		var all sync.WaitGroup
		for i := from; i < min(p.Programs, from+atOnce); i++ {
			all.Go(func() {
				errs[i] = s.Follow(ctx, i, func(value []byte) {
					n := int64(binary.BigEndian.Uint64(value))
					if n > has[i].Swap(n) && n == awaited.Load() && missing.Add(-1) == 0 {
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
		missing.Store(int64(p.Programs))
		awaited.Store(int64(n))
		begun := time.Now()
		if err := s.Put(ctx, content(n, p.Size)); err != nil {
			return fmt.Errorf("write: %w", err)
		}
		acknowledged := time.Since(begun)
		late := time.NewTimer(patience)
		select {
		case at := <-last:
			if n > warm {
				f.Write = append(f.Write, float64(acknowledged))
				f.Last = append(f.Last, float64(at.Sub(begun)))
			}
		case <-late.C:
			return fmt.Errorf("%d clients did not receive a write within %v", missing.Load(),
				patience)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		late.Stop()
	}
	return nil
}

// each returns what one of many reads takes.
func each(ctx context.Context, read func(context.Context, int) error) (float64, error) {
	for times := 1; ; times *= 4 {
		begun := time.Now()
		if err := read(ctx, times); err != nil {
			return 0, err
		}
		if took := time.Since(begun); took > 300*time.Millisecond {
			return float64(took) / float64(times), nil
		}
	}
}
