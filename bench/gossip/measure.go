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

// processCPU returns the total CPU time of this process.
func processCPU() (time.Duration, error) {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0, fmt.Errorf("read the process's CPU time: %w", err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), nil
}

// cluster forms a cluster of n members and measures it while idle. If n is p.busy, it also measures
// registrations.
func (t *table) cluster(ctx context.Context, p plan, dir string, n int) (err error) {
	began := time.Now()
	ms, err := start(ctx, filepath.Join(dir, fmt.Sprint(n)), n)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ms.close()) }()
	formed := time.Since(began)
	if err := pause(ctx, p.idleTime/5); err != nil { // let startup work finish
		return err
	}
	for _, m := range ms {
		select {
		case <-m.Changed():
		default:
		}
	}
	runtime.GC()
	before, err := processCPU()
	if err != nil {
		return err
	}
	if err := pause(ctx, p.idleTime); err != nil {
		return err
	}
	after, err := processCPU()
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
	idleCores := float64(after-before) / float64(p.idleTime)
	t.Line(fmt.Sprintf("idle CPU per member, %d members", n), 100*idleCores/float64(n), 0.2,
		"% of a core")
	return t.registrations(ctx, p, ms, idleCores)
}

// arrivals is a watcher on every member. It reports when the last member receives a registration.
type arrivals struct {
	missing atomic.Int64
	last    chan time.Time
}

func (a *arrivals) Notify(e tiers.Event) {
	if e.Type == tiers.NodeCreated && a.missing.Add(-1) == 0 {
		a.last <- time.Now()
	}
}

// servicePath is the service under which instances register.
const servicePath = "/api"

// registrations measures sequential and then concurrent registrations. idleCores is the members'
// CPU use without them.
func (t *table) registrations(ctx context.Context, p plan, ms members, idleCores float64) error {
	if err := ms[0].create(ctx, servicePath); err != nil {
		return err
	}
	a := &arrivals{last: make(chan time.Time, 1)}
	for _, m := range ms {
		has := func() bool { return m.has(ctx, servicePath) }
		if err := waitUntil(ctx, "all members have the service", has); err != nil {
			return err
		}
		if err := m.AddWatch(servicePath, tiers.ScopeRecursive, a); err != nil {
			return err
		}
	}
	latency := load.NewLatency()
	sequential, err := a.cost(ctx, p, ms, 0, 1, idleCores, latency)
	if err != nil {
		return err
	}
	concurrent, err := a.cost(ctx, p, ms, p.writes, concurrency, idleCores, load.NewLatency())
	if err != nil {
		return err
	}
	t.Line(fmt.Sprintf("time for a registration to reach %d members, p99", len(ms)),
		float64(latency.At(0.99))/1e6, 50, "ms")
	t.Line("CPU time per registration and member", sequential, 50, "µs")
	t.Line(fmt.Sprintf("CPU time per registration and member, %d concurrent", concurrency),
		concurrent, 50, "µs")
	return nil
}

// concurrency is the number of concurrent registrations, each on a different member.
const concurrency = 16

// cost makes p.writes registrations in concurrent batches. It returns the CPU time per registration
// and member in µs, excluding idle CPU use, and adds each batch's propagation time to latency.
func (a *arrivals) cost(
	ctx context.Context, p plan, ms members, first, concurrent int, idleCores float64,
	latency *load.Latency,
) (float64, error) {
	began := time.Now()
	before, err := processCPU()
	if err != nil {
		return 0, err
	}
	done := 0
	for ; done < p.writes; done += concurrent {
		a.missing.Store(int64(len(ms) * concurrent))
		written := time.Now()
		all, groupCtx := errgroup.WithContext(ctx)
		for n := range concurrent {
			i := first + done + n
			path := fmt.Sprintf("%s/10.0.%d.%d:8080", servicePath, i>>8, i&255)
			all.Go(func() error {
				return ms[i%len(ms)].register(groupCtx, uint32(i+1), path, make([]byte, instanceSize))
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
	after, err := processCPU()
	if err != nil {
		return 0, err
	}
	took := float64(after-before) - idleCores*float64(time.Since(began))
	return took / float64(done*len(ms)) / 1e3, nil
}

// instanceSize is the size of an instance's data in bytes.
const instanceSize = 100

// join measures a new member that joins three members with many records.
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
			if err := ms[0].register(ctx, n, path, make([]byte, instanceSize)); err != nil {
				return err
			}
		}
	}
	records := ms[0].Stats().Records
	has := func(m *member) func() bool {
		return func() bool { return m.Stats().Records == records }
	}
	for _, m := range ms {
		if err := waitUntil(ctx, "all members have all records", has(m)); err != nil {
			return err
		}
	}
	var in atomic.Int64
	before := heap()
	joiner, err := open(dir, "joins", ms[0].Addr(), countingNetwork{peernet.System(), &in})
	if err != nil {
		return err
	}
	closed := false
	defer func() {
		if !closed {
			err = errors.Join(err, joiner.close())
		}
	}()
	began := time.Now()
	if err := waitUntil(ctx, "the new member has all records", has(joiner)); err != nil {
		return err
	}
	took := time.Since(began)
	if err := pause(ctx, p.idleTime/5); err != nil { // include synchronization with the other members
		return err
	}
	t.Line(fmt.Sprintf("memory per record, %d records", records),
		float64(heap()-before)/float64(records), 600, "bytes")
	if err := t.resolve(ctx, p, joiner); err != nil {
		return err
	}
	closed = true
	if err := joiner.close(); err != nil {
		return err
	}
	stored, err := sizeOf(joiner.dir)
	if err != nil {
		return err
	}
	t.Line(fmt.Sprintf("join traffic relative to stored data (joined in %v)",
		took.Round(time.Millisecond)),
		float64(in.Load())/float64(stored), 1.5, "")
	return nil
}

func service(n int) string { return fmt.Sprintf("/service-%d", n) }

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // collect objects that finalizers have released
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// sizeOf returns the total size of the files below dir.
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

// reader implements discovery.Reader.
type reader struct{ *member }

func (p reader) Tier() tiers.Tier { return p.member }

// resolve measures the service lookup that an application performs before each request.
func (t *table) resolve(ctx context.Context, p plan, m *member) error {
	w, err := discovery.Watch(ctx, reader{m}, service(0))
	if err != nil {
		return err
	}
	defer w.Close()
	if n := len(w.Instances()); n != p.instances {
		return fmt.Errorf("the watcher has %d instances, want %d", n, p.instances)
	}
	found := 0
	t.Line("service lookup with discovery.Watcher",
		p.medianReadTime(func(int) { found += len(w.Instances()) }),
		50, "ns")
	queries := make([]tiers.Query, min(p.services, 16)) // applications use a few services repeatedly
	for s := range queries {
		queries[s] = tiers.Query{Path: service(s), Want: tiers.WantChildren}
	}
	t.Line("service lookup with a tier read", p.medianReadTime(func(i int) {
		v, e := m.Read(ctx, queries[i%len(queries)])
		found, err = found+len(v.Children), errors.Join(err, e)
	}), 50, "ns")
	if want := 2 * p.batches * batch * p.instances; found != want {
		return errors.Join(err, fmt.Errorf("found %d instances, want %d", found, want))
	}
	return err
}

// batch is the number of reads that are timed together.
const batch = 1000

// medianReadTime returns the nanoseconds per read. It uses the median batch, to exclude scheduling
// delays.
func (p plan) medianReadTime(read func(i int)) float64 {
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
