package driver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// programs register instances. Each makes one request at a time.
	programs = 64
	// followed is the service of the callers, and many the one that is filled.
	followed, many = "api", "many"
	// FirstPort is that of instances that were never changed.
	FirstPort = 27100
	// patience bounds how long callers may take to learn of anything.
	patience = 3 * time.Minute
)

// Run carries out commands until in ends. What is registered then is left as it is.
func Run(ctx context.Context, s System, in io.Reader, out io.Writer) error {
	d := &driver{system: s, ports: make(map[int]int)}
	err := each(programs, func(n int) (err error) {
		d.programs[n], err = s.Program(ctx, n%s.Servers())
		return err
	})
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(out, "ready"); err != nil {
		return err
	}
	for lines := bufio.NewScanner(in); lines.Scan(); {
		words := strings.Fields(lines.Text())
		took, err := d.carryOut(ctx, words)
		if err != nil {
			return fmt.Errorf("%s: %w", lines.Text(), err)
		}
		answer := words[0]
		for _, t := range took {
			answer += " " + strconv.FormatInt(int64(t), 10)
		}
		if _, err := fmt.Fprintln(out, answer); err != nil {
			return err
		}
	}
	return nil
}

// driver has the programs and callers of a system. All but heard belongs to Run.
type driver struct {
	system   System
	programs [programs]Program
	callers  []Caller    // of followed
	counters []Caller    // of many, one at each server
	ports    map[int]int // of the changed instances, by number
	filled   int
	awaited  atomic.Pointer[awaited] // what the callers are to learn
}

// awaited is a change that each caller is to learn of.
type awaited struct {
	id, addr string        // addr as of Caller.Addr
	knows    []atomic.Bool // by caller
	missing  atomic.Int64
	last     chan time.Time // gets the time when none is missing
}

func (d *driver) carryOut(ctx context.Context, words []string) ([]time.Duration, error) {
	var ns []int
	for _, w := range words[min(1, len(words)):] {
		n, err := strconv.Atoi(w)
		if err != nil {
			return nil, err
		}
		ns = append(ns, n)
	}
	command := ""
	if len(words) > 0 {
		command = fmt.Sprint(words[0], len(ns))
	}
	switch command {
	case "open2":
		return nil, d.open(ctx, ns[0], ns[1])
	case "add1", "change1", "drop1":
		return d.tell(ctx, words[0], ns[0])
	case "lookup1":
		began := time.Now()
		err := d.callers[0].Lookup(ctx, ns[0])
		return []time.Duration{time.Since(began)}, err
	case "close0":
		err := each(len(d.callers), func(n int) error { return d.callers[n].Close() })
		d.callers = nil
		return nil, err
	case "fill1":
		return d.fill(ctx, ns[0])
	case "clear0":
		return nil, d.clear(ctx)
	}
	return nil, errors.New("unknown command")
}

func (d *driver) instance(n int) Instance { return Instance{followed, n, FirstPort + d.ports[n]} }

func (d *driver) open(ctx context.Context, callers, instances int) error {
	if err := d.register(ctx, instances, d.instance); err != nil {
		return err
	}
	all := make([]Caller, callers)
	err := each(callers, func(n int) (err error) {
		all[n], err = d.system.Caller(ctx, n%d.system.Servers(), followed, func() { d.heard(n) })
		return err
	})
	if err != nil {
		return err
	}
	d.callers = all
	return until(ctx, all, instances)
}

// heard is called when a caller has learnt of something.
func (d *driver) heard(n int) {
	a := d.awaited.Load()
	if a == nil || a.knows[n].Load() || d.callers[n].Addr(a.id) != a.addr ||
		a.knows[n].Swap(true) {
		return
	}
	if a.missing.Add(-1) == 0 {
		a.last <- time.Now()
	}
}

// tell changes an instance, and returns how long it took until all callers knew.
func (d *driver) tell(ctx context.Context, what string, n int) ([]time.Duration, error) {
	act := d.programs[n%programs].Register
	switch what {
	case "change":
		act = d.programs[n%programs].Change
		d.ports[n]++
	case "drop":
		act = d.programs[n%programs].Remove
	}
	i := d.instance(n)
	a := &awaited{id: i.ID(), addr: i.Addr(), knows: make([]atomic.Bool, len(d.callers)),
		last: make(chan time.Time, 1)}
	if what == "drop" {
		a.addr = ""
	}
	a.missing.Store(int64(len(d.callers)))
	d.awaited.Store(a)
	began := time.Now()
	acted := make(chan error, 1)
	go func() { acted <- act(ctx, i) }()
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case last := <-a.last:
		return []time.Duration{last.Sub(began)}, <-acted
	case <-late.C:
		return nil, fmt.Errorf("%d callers were not notified within %v", a.missing.Load(),
			patience)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (d *driver) fill(ctx context.Context, n int) ([]time.Duration, error) {
	if d.counters == nil {
		d.counters = make([]Caller, d.system.Servers())
		for s := range d.counters {
			var err error
			if d.counters[s], err = d.system.Caller(ctx, s, many, func() {}); err != nil {
				return nil, err
			}
		}
	}
	began := time.Now()
	if err := d.register(ctx, n, func(k int) Instance {
		return Instance{many, k, FirstPort}
	}); err != nil {
		return nil, err
	}
	answered := time.Since(began)
	d.filled = n
	err := until(ctx, d.counters, n)
	return []time.Duration{answered, time.Since(began)}, err
}

// register has the programs register so many instances, each one after the other.
func (d *driver) register(ctx context.Context, n int, instance func(int) Instance) error {
	return each(programs, func(p int) error {
		for k := p; k < n; k += programs {
			if err := d.programs[p].Register(ctx, instance(k)); err != nil {
				return err
			}
		}
		return nil
	})
}

// removals is how many are made at once: Strata's programs let callers finish before an instance is
// gone, and one by one that would take long.
const removals = 512

func (d *driver) clear(ctx context.Context) error {
	err := each(removals, func(first int) error {
		for n := first; n < d.filled; n += removals {
			i := Instance{many, n, FirstPort}
			if err := d.programs[n%programs].Remove(ctx, i); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return until(ctx, d.counters, 0)
}

// until returns when all callers know n instances.
func until(ctx context.Context, callers []Caller, n int) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, c := range callers {
		for c.Len() != n {
			select {
			case <-time.After(time.Millisecond):
			case <-ctx.Done():
				return fmt.Errorf("a caller has %d instances, want %d: %w", c.Len(), n,
					context.Cause(ctx))
			}
		}
	}
	return nil
}

// each runs f(0) to f(n-1) at the same time and returns their errors.
func each(n int, f func(n int) error) error {
	errs := make([]error, n)
	var work sync.WaitGroup
	for i := range n {
		work.Go(func() { errs[i] = f(i) })
	}
	work.Wait()
	return errors.Join(errs...)
}
