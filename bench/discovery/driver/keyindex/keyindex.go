// Package keyindex is the workload of the index scenario, in which one client keeps a map of many
// keys current. It is in this module because both the Strata and the etcd driver import it.
//
// The driver prints "crash N" and "restart N" to have server N killed and restarted, and waits for
// one line of input after each. Its last line of output is the Results, as JSON.
package keyindex

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// System is a store under test.
type System interface {
	// Writer returns a new client of the given server.
	Writer(ctx context.Context, server int) (Writer, error)
	// Watcher returns a connected client that knows all servers, and passes its connections through
	// Meter.Count.
	Watcher(ctx context.Context, m *Meter) (Watcher, error)
}

// Writer sets keys. Its methods may be called concurrently.
type Writer interface {
	// Put gives the keys the same value, in one transaction.
	Put(ctx context.Context, keys []string, value []byte) error
	Close() error
}

// Watcher follows all keys.
type Watcher interface {
	// Watch calls put for each key, then loaded, and then put for each change, until ctx is canceled.
	Watch(ctx context.Context, put func(key string, value []byte), loaded func()) error
	Close() error
}

// Plan sets the size of a run.
type Plan struct {
	Servers int
	Keys    int
	Size    int // the value size in bytes; at least 8
	Writes  int // measured writes; a tenth as many warm up the system
}

// Results holds the measurements of one run.
type Results struct {
	Load      time.Duration   // until the map has all keys
	LoadBytes int64           // the watcher's traffic in that time
	Delays    []time.Duration // from the start of each write until the map has it
	Crashes   []Crash         // by server
}

// Crash describes the watch from a server's crash until settleTime after its recovery.
type Crash struct {
	Pause time.Duration // the longest time without a change, although a writer kept trying
	Bytes int64         // the watcher's traffic, including that writer's changes
}

const (
	txnKeys       = 100                    // below etcd's limit of 128 operations
	fillers       = 8                      // concurrent transactions
	writeInterval = 10 * time.Millisecond  // the pause between measured writes
	writeTimeout  = 500 * time.Millisecond // after this, a write during a crash is retried
	settleTime    = time.Second
	waitTimeout   = 2 * time.Minute
)

func keyName(i int) string { return fmt.Sprintf("key-%07d", i) }

// run is the state of one measurement. Write number n stores n in its value.
type run struct {
	Plan
	system  System
	meter   Meter
	written uint64 // the number of the last write

	mu      sync.Mutex
	values  map[string][]byte // guarded by mu
	latest  uint64            // the highest write number in values; guarded by mu
	arrived time.Time         // when latest was raised; guarded by mu
	pause   time.Duration     // the longest time between two arrivals; guarded by mu
	changed chan struct{}     // signaled when latest is raised
}

// Run measures s. It exchanges lines with the scenario through r and w.
func Run(ctx context.Context, s System, p Plan, r io.Reader, w io.Writer) (err error) {
	x := &run{Plan: p, system: s, values: make(map[string][]byte), changed: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := x.withWriter(ctx, 0, x.fill); err != nil {
		return fmt.Errorf("create the keys: %w", err)
	}
	watcher, err := s.Watcher(ctx, &x.meter)
	if err != nil {
		return fmt.Errorf("connect the watcher: %w", err)
	}
	var watching sync.WaitGroup
	defer func() { cancel(nil); watching.Wait(); err = errors.Join(err, watcher.Close()) }()

	var results Results
	loaded, began, before := make(chan int, 1), time.Now(), x.meter.Bytes()
	watching.Go(func() { cancel(watcher.Watch(ctx, x.put, func() { loaded <- len(x.values) })) })
	select {
	case keys := <-loaded:
		if keys != p.Keys {
			return fmt.Errorf("the watch loaded %d keys, want %d", keys, p.Keys)
		}
	case <-ctx.Done():
		return fmt.Errorf("load the keys: %w", context.Cause(ctx))
	}
	results.Load, results.LoadBytes = time.Since(began), x.meter.Bytes()-before

	err = x.withWriter(ctx, 0, func(ctx context.Context, writer Writer) (err error) {
		results.Delays, err = x.measureDelays(ctx, writer)
		return err
	})
	input := bufio.NewReader(r)
	request := func(command string, server int) error {
		if _, err := fmt.Fprintln(w, command, server); err != nil {
			return err
		}
		_, err := input.ReadString('\n')
		return err
	}
	for server := 0; server < p.Servers && err == nil; server++ {
		err = x.withWriter(ctx, (server+1)%p.Servers, func(ctx context.Context, writer Writer) error {
			crash, err := x.measureCrash(ctx, writer, func() error { return request("crash", server) })
			results.Crashes = append(results.Crashes, crash)
			return err
		})
		if err == nil {
			err = request("restart", server)
		}
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(results)
}

func (x *run) withWriter(
	ctx context.Context, server int, f func(context.Context, Writer) error,
) error {
	writer, err := x.system.Writer(ctx, server)
	if err != nil {
		return fmt.Errorf("connect a writer: %w", err)
	}
	return errors.Join(f(ctx, writer), writer.Close())
}

func (x *run) fill(ctx context.Context, writer Writer) error {
	errs := make([]error, fillers)
	var all sync.WaitGroup
	for i := range fillers {
		all.Go(func() {
			for from := i * txnKeys; from < x.Keys && errs[i] == nil; from += fillers * txnKeys {
				keys := make([]string, min(txnKeys, x.Keys-from))
				for k := range keys {
					keys[k] = keyName(from + k)
				}
				errs[i] = writer.Put(ctx, keys, make([]byte, x.Size))
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// put applies one change to the map.
func (x *run) put(key string, value []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.values[key] = value
	if n := binary.BigEndian.Uint64(value); n > x.latest {
		now := time.Now()
		x.latest, x.arrived, x.pause = n, now, max(x.pause, now.Sub(x.arrived))
		select {
		case x.changed <- struct{}{}:
		default:
		}
	}
}

// write sends the next write, to the next key.
func (x *run) write(ctx context.Context, writer Writer) error {
	x.written++
	value := make([]byte, x.Size)
	binary.BigEndian.PutUint64(value, x.written)
	return writer.Put(ctx, []string{keyName(int(x.written) % x.Keys)}, value)
}

// await waits until the map has write n or a later one, and returns when the latest arrived.
func (x *run) await(ctx context.Context, n uint64) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		x.mu.Lock()
		latest, arrived := x.latest, x.arrived
		x.mu.Unlock()
		if latest >= n {
			return arrived, nil
		}
		select {
		case <-x.changed:
		case <-ctx.Done():
			return arrived, fmt.Errorf("wait for write %d: %w", n, context.Cause(ctx))
		}
	}
}

func (x *run) measureDelays(ctx context.Context, writer Writer) (delays []time.Duration, _ error) {
	for i := -x.Writes / 10; i < x.Writes; i++ {
		time.Sleep(writeInterval)
		began := time.Now()
		if err := x.write(ctx, writer); err != nil {
			return nil, fmt.Errorf("write: %w", err)
		}
		arrived, err := x.await(ctx, x.written)
		if err != nil {
			return nil, err
		}
		if i >= 0 {
			delays = append(delays, arrived.Sub(began))
		}
	}
	return delays, nil
}

// measureCrash writes through a server that survives, before and after it calls crash.
func (x *run) measureCrash(ctx context.Context, writer Writer, crash func() error) (Crash, error) {
	if err := x.keepWriting(ctx, writer); err != nil {
		return Crash{}, err
	}
	before := x.meter.Bytes()
	if err := crash(); err != nil {
		return Crash{}, err
	}
	x.mu.Lock()
	x.arrived, x.pause = time.Now(), 0
	x.mu.Unlock()
	err := x.keepWriting(ctx, writer)
	x.mu.Lock()
	defer x.mu.Unlock()
	return Crash{Pause: x.pause, Bytes: x.meter.Bytes() - before}, err
}

// keepWriting writes until settleTime after the first of its writes has reached the map, and then
// waits for its last one.
func (x *run) keepWriting(ctx context.Context, writer Writer) error {
	first, deadline := x.written+1, time.Now().Add(waitTimeout)
	var recovered time.Time
	for ctx.Err() == nil && time.Now().Before(deadline) {
		attempt, cancel := context.WithTimeout(ctx, writeTimeout)
		err := x.write(attempt, writer)
		cancel()
		x.mu.Lock()
		if recovered.IsZero() && x.latest >= first {
			recovered = time.Now()
		}
		x.mu.Unlock()
		if err == nil && !recovered.IsZero() && time.Since(recovered) > settleTime {
			_, err = x.await(ctx, x.written)
			return err
		}
		time.Sleep(writeInterval)
	}
	return errors.Join(errors.New("the watch did not resume"), context.Cause(ctx))
}
