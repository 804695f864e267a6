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
	// registrars is the number of clients that register instances. Each sends one request at a
	// time.
	registrars = 64
	// Callers watch watchedService, and the fill command registers instances of bulkService.
	watchedService, bulkService = "api", "many"
	// FirstPort is the initial port of every instance.
	FirstPort = 27100
	// propagationTimeout limits the time until all callers receive a change.
	propagationTimeout = 3 * time.Minute
)

// Run executes commands until in reaches EOF. It does not remove the remaining registrations.
func Run(ctx context.Context, s System, in io.Reader, out io.Writer) error {
	d := &driver{system: s, ports: make(map[int]int)}
	err := each(registrars, func(n int) (err error) {
		d.registrars[n], err = s.Registrar(ctx, n%s.Servers())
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
		took, err := d.execute(ctx, words)
		if err != nil {
			return fmt.Errorf("%s: %w", lines.Text(), err)
		}
		var response strings.Builder
		response.WriteString(words[0])
		for _, t := range took {
			response.WriteString(" " + strconv.FormatInt(int64(t), 10))
		}
		if _, err := fmt.Fprintln(out, response.String()); err != nil {
			return err
		}
	}
	return nil
}

// driver holds the clients of a system. Only the goroutine of Run may call methods other than
// onChange.
type driver struct {
	system        System
	registrars    [registrars]Registrar
	callers       []Caller    // watchers of watchedService
	counters      []Caller    // watchers of bulkService, one per server
	ports         map[int]int // port offsets of changed instances, by instance number
	filled        int
	pendingChange atomic.Pointer[pendingChange] // the change that is being measured
}

// pendingChange is a change that every caller must receive.
type pendingChange struct {
	id, addr string        // addr is the expected result of Caller.Addr
	received []atomic.Bool // by caller
	missing  atomic.Int64
	last     chan time.Time // receives the time at which missing reaches 0
}

func (d *driver) execute(ctx context.Context, words []string) ([]time.Duration, error) {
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
		return d.propagate(ctx, words[0], ns[0])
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

func (d *driver) instance(n int) Instance { return Instance{watchedService, n, FirstPort + d.ports[n]} }

func (d *driver) open(ctx context.Context, callers, instances int) error {
	if err := d.register(ctx, instances, d.instance); err != nil {
		return err
	}
	all := make([]Caller, callers)
	err := each(callers, func(n int) (err error) {
		all[n], err = d.system.Caller(ctx, n%d.system.Servers(), watchedService, func() { d.onChange(n) })
		return err
	})
	if err != nil {
		return err
	}
	d.callers = all
	return awaitInstances(ctx, all, instances)
}

// onChange is called when caller n has received a change.
func (d *driver) onChange(n int) {
	a := d.pendingChange.Load()
	if a == nil || a.received[n].Load() || d.callers[n].Addr(a.id) != a.addr ||
		a.received[n].Swap(true) {
		return
	}
	if a.missing.Add(-1) == 0 {
		a.last <- time.Now()
	}
}

// propagate changes an instance, and returns the time until all callers have received the change.
func (d *driver) propagate(ctx context.Context, what string, n int) ([]time.Duration, error) {
	act := d.registrars[n%registrars].Register
	switch what {
	case "change":
		act = d.registrars[n%registrars].Change
		d.ports[n]++
	case "drop":
		act = d.registrars[n%registrars].Remove
	}
	i := d.instance(n)
	a := &pendingChange{id: i.ID(), addr: i.Addr(), received: make([]atomic.Bool, len(d.callers)),
		last: make(chan time.Time, 1)}
	if what == "drop" {
		a.addr = ""
	}
	a.missing.Store(int64(len(d.callers)))
	d.pendingChange.Store(a)
	began := time.Now()
	acted := make(chan error, 1)
	go func() { acted <- act(ctx, i) }()
	timeout := time.NewTimer(propagationTimeout)
	defer timeout.Stop()
	select {
	case last := <-a.last:
		return []time.Duration{last.Sub(began)}, <-acted
	case <-timeout.C:
		return nil, fmt.Errorf("%d callers were not notified within %v", a.missing.Load(),
			propagationTimeout)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (d *driver) fill(ctx context.Context, n int) ([]time.Duration, error) {
	if d.counters == nil {
		d.counters = make([]Caller, d.system.Servers())
		for s := range d.counters {
			var err error
			if d.counters[s], err = d.system.Caller(ctx, s, bulkService, func() {}); err != nil {
				return nil, err
			}
		}
	}
	began := time.Now()
	if err := d.register(ctx, n, func(k int) Instance {
		return Instance{bulkService, k, FirstPort}
	}); err != nil {
		return nil, err
	}
	acknowledged := time.Since(began)
	d.filled = n
	err := awaitInstances(ctx, d.counters, n)
	return []time.Duration{acknowledged, time.Since(began)}, err
}

// register registers n instances, spread over the registrars.
func (d *driver) register(ctx context.Context, n int, instance func(int) Instance) error {
	return each(registrars, func(p int) error {
		for k := p; k < n; k += registrars {
			if err := d.registrars[p].Register(ctx, instance(k)); err != nil {
				return err
			}
		}
		return nil
	})
}

// removals is the number of concurrent removals. Strata drains an instance before deleting it, so
// sequential removal would be slow.
const removals = 512

func (d *driver) clear(ctx context.Context) error {
	err := each(removals, func(first int) error {
		for n := first; n < d.filled; n += removals {
			i := Instance{bulkService, n, FirstPort}
			if err := d.registrars[n%registrars].Remove(ctx, i); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return awaitInstances(ctx, d.counters, 0)
}

// awaitInstances waits until every caller has n instances.
func awaitInstances(ctx context.Context, callers []Caller, n int) error {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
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

// each runs f(0) to f(n-1) concurrently and joins their errors.
func each(n int, f func(n int) error) error {
	errs := make([]error, n)
	var work sync.WaitGroup
	for i := range n {
		work.Go(func() { errs[i] = f(i) })
	}
	work.Wait()
	return errors.Join(errs...)
}
