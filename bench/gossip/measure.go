package gossip

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// cpu is the time that this process has had of all processors.
func cpu() (time.Duration, error) {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0, fmt.Errorf("read the process's CPU time: %w", err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), nil
}

// cluster forms a cluster of n, leaves it alone for a while, and registers at it if it is the one
// for that.
func (t *table) cluster(ctx context.Context, p plan, dir string, n int) (err error) {
	began := time.Now()
	ms, err := start(ctx, filepath.Join(dir, fmt.Sprint(n)), n)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ms.close()) }()
	formed := time.Since(began)
	if err := pause(ctx, p.hold/5); err != nil { // what the start leaves to do
		return err
	}
	for _, m := range ms {
		select {
		case <-m.Changed():
		default:
		}
	}
	runtime.GC()
	before, err := cpu()
	if err != nil {
		return err
	}
	if err := pause(ctx, p.hold); err != nil {
		return err
	}
	after, err := cpu()
	if err != nil {
		return err
	}
	changes := 0
	for _, m := range ms {
		select {
		case <-m.Changed():
			changes++
		default:
		}
		changes += n - m.alive()
	}
	t.Line(fmt.Sprintf("members lost from a cluster of %d (formed in %v)", n,
		formed.Round(time.Millisecond)),
		float64(changes), 0, "")
	if n != p.busy {
		return nil
	}
	rest := float64(after-before) / float64(p.hold)
	t.Line(fmt.Sprintf("idle CPU per member, %d members", n), 100*rest/float64(n), 0.2,
		"% of a core")
	return t.registrations(ctx, p, ms, rest)
}

// arrivals waits until all members have heard of a registration. It is a watcher at each of them.
type arrivals struct {
	missing atomic.Int64
	last    chan time.Time
}

func (a *arrivals) Notify(e tiers.Event) {
	if e.Type == tiers.NodeCreated && a.missing.Add(-1) == 0 {
		a.last <- time.Now()
	}
}

// registered is the service that gets the registrations.
const registered = "/api"

// registrations are made one by one, and then many at once; rest is how many cores the members
// take without them.
func (t *table) registrations(ctx context.Context, p plan, ms members, rest float64) error {
	if err := ms[0].create(ctx, registered); err != nil {
		return err
	}
	a := &arrivals{last: make(chan time.Time, 1)}
	for _, m := range ms {
		has := func() bool { return m.has(ctx, registered) }
		if err := until(ctx, "all members have the service", has); err != nil {
			return err
		}
		if err := m.AddWatch(registered, tiers.ScopeRecursive, a); err != nil {
			return err
		}
	}
	latency := load.NewLatency()
	alone, err := a.cost(ctx, p, ms, 0, 1, rest, latency)
	if err != nil {
		return err
	}
	together, err := a.cost(ctx, p, ms, p.writes, atOnce, rest, load.NewLatency())
	if err != nil {
		return err
	}
	t.Line(fmt.Sprintf("time for a registration to reach %d members, p99", len(ms)),
		float64(latency.At(0.99))/1e6, 50, "ms")
	t.Line("CPU time per registration and member", alone, 50, "µs")
	t.Line(fmt.Sprintf("CPU time per registration and member, %d concurrent", atOnce), together, 50, "µs")
	return nil
}

// atOnce is how many registrations are made together, each at another member.
const atOnce = 16

// cost makes p.writes registrations, so many at a time. It returns the CPU time in µs that one
// takes at each member, less what that takes at rest, and adds how long it was until all knew them.
func (a *arrivals) cost(
	ctx context.Context, p plan, ms members, first, together int, rest float64,
	latency *load.Latency,
) (float64, error) {
	began := time.Now()
	before, err := cpu()
	if err != nil {
		return 0, err
	}
	done := 0
	for ; done < p.writes; done += together {
		a.missing.Store(int64(len(ms) * together))
		written := time.Now()
		all, inTurn := errgroup.WithContext(ctx)
		for n := range together {
			i := first + done + n
			path := fmt.Sprintf("%s/10.0.%d.%d:8080", registered, i>>8, i&255)
			all.Go(func() error {
				return ms[i%len(ms)].register(inTurn, uint32(i+1), path, make([]byte, size))
			})
		}
		if err := all.Wait(); err != nil {
			return 0, err
		}
		select {
		case last := <-a.last:
			latency.Add(last.Sub(written))
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
		if err := pause(ctx, p.pause); err != nil {
			return 0, err
		}
	}
	after, err := cpu()
	if err != nil {
		return 0, err
	}
	took := float64(after-before) - rest*float64(time.Since(began))
	return took / float64(done*len(ms)) / 1e3, nil
}

// size is of an instance's data.
const size = 100

// join has a member join three others that have many records.
func (t *table) join(ctx context.Context, p plan, dir string) (err error) {
	dir = filepath.Join(dir, "join")
	ms, err := start(ctx, dir, 3)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ms.close()) }()
	n := uint32(0)
	for s := range p.services {
		if err := ms[0].create(ctx, service(s)); err != nil {
			return err
		}
		for i := range p.instances {
			n++
			path := fmt.Sprintf("%s/10.0.%d.%d:8080", service(s), s&255, i)
			if err := ms[0].register(ctx, n, path, make([]byte, size)); err != nil {
				return err
			}
		}
	}
	records := ms[0].Stats().Records
	has := func(m *member) func() bool {
		return func() bool { return m.Stats().Records == records }
	}
	for _, m := range ms {
		if err := until(ctx, "all members have all records", has(m)); err != nil {
			return err
		}
	}
	var in atomic.Int64
	before := heap()
	joins, err := open(dir, "joins", ms[0].Addr(), counted{peernet.System(), &in})
	if err != nil {
		return err
	}
	closed := false
	defer func() {
		if !closed {
			err = errors.Join(err, joins.close())
		}
	}()
	began := time.Now()
	if err := until(ctx, "the new member has all records", has(joins)); err != nil {
		return err
	}
	took := time.Since(began)
	if err := pause(ctx, p.hold/5); err != nil { // the others are compared with, too
		return err
	}
	t.Line(fmt.Sprintf("memory per record, %d records", records),
		float64(heap()-before)/float64(records), 600, "bytes")
	if err := t.resolve(ctx, p, joins); err != nil {
		return err
	}
	closed = true
	if err := joins.close(); err != nil {
		return err
	}
	kept, err := sizeOf(joins.dir)
	if err != nil {
		return err
	}
	t.Line(fmt.Sprintf("join traffic relative to stored data (joined in %v)",
		took.Round(time.Millisecond)),
		float64(in.Load())/float64(kept), 1.5, "")
	return nil
}

func service(n int) string { return fmt.Sprintf("/service-%d", n) }

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // what a finalizer held
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// sizeOf is how many bytes the files of a directory have.
func sizeOf(dir string) (n int64, err error) {
	return n, filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		i, err := d.Info()
		if err == nil {
			n += i.Size()
		}
		return err
	})
}

// program is a discovery.Reader.
type program struct{ *member }

func (p program) Tier() tiers.Tier { return p.member }

// resolve looks services up, as a program does before each of its requests.
func (t *table) resolve(ctx context.Context, p plan, m *member) error {
	w, err := discovery.Watch(ctx, program{m}, service(0))
	if err != nil {
		return err
	}
	defer w.Close()
	if n := len(w.Instances()); n != p.instances {
		return fmt.Errorf("the watcher has %d instances, want %d", n, p.instances)
	}
	found := 0
	t.Line("service lookup with discovery.Watcher", p.each(func(int) { found += len(w.Instances()) }),
		50, "ns")
	queries := make([]tiers.Query, min(p.services, 16)) // a program uses a few, again and again
	for s := range queries {
		queries[s] = tiers.Query{Path: service(s), Want: tiers.WantChildren}
	}
	t.Line("service lookup with a tier read", p.each(func(i int) {
		v, e := m.Read(ctx, queries[i%len(queries)])
		found, err = found+len(v.Children), errors.Join(err, e)
	}), 50, "ns")
	if want := 2 * p.batches * batch * p.instances; found != want {
		return errors.Join(err, fmt.Errorf("found %d instances, want %d", found, want))
	}
	return err
}

// batch is how many reads are timed together.
const batch = 1000

// each is how many nanoseconds a read takes: the median of batches, as others want the processor
// too.
func (p plan) each(read func(i int)) float64 {
	took := load.NewLatency()
	for b := range p.batches {
		began := time.Now()
		for i := range batch {
			read(b*batch + i)
		}
		took.Add(time.Since(began))
	}
	return float64(took.At(0.5)) / batch
}
