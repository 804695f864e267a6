package feature

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
)

const (
	// A trial takes up to maxSamples samples, but begins none after samplingLimit. The first is the
	// warm-up, unless it is the only one.
	maxSamples    = 4
	samplingLimit = 2500 * time.Millisecond
	// sampleTime is the time for which a sample repeats the operation.
	sampleTime = 100 * time.Millisecond

	// The processes are quiet if they use less than a fifth of a core during quietTime.
	quietTime   = 20 * time.Millisecond
	settleLimit = 3 * time.Second
)

// Result has the costs of one operation. Times are in seconds.
type Result struct {
	Servers, Client float64 // CPU time
	Latency         float64
	Counted         bool // Trips and Bytes are set
	Trips, Bytes    float64
	Events          float64 // the number of EventName, if that is set
	EventName       string
}

// CPU returns the CPU time of the servers and the client.
func (r Result) CPU() float64 { return r.Servers + r.Client }

// operation is the measured part of a workload. All fields but do are optional.
type operation struct {
	// do performs the operation, and fails if its result is wrong.
	do func() error
	// items divides the costs of do, except its latency.
	items int
	// before prepares each call of do, and is not measured. A sample then has only one call.
	before func() error
	// check confirms the effects of do after each sample, and is not measured.
	check func() error
	// events returns a counter whose increase is reported.
	events    func() int64
	eventName string
}

// trial is the state of a workload. Run executes the workload twice: directly for the times, and
// then through a proxy for the traffic.
type trial struct {
	*Client // nil if the row has the trait Starts
	Spec
	row  Row
	open Opener
	ctx  context.Context // canceled when the current execution ends

	loaded   bool         // the first execution has stored the workload's data
	serial   atomic.Int64 // makes names and values unique
	helper   int          // the PID of a running command or lone member, or 0
	cleanups []func() error
	workers  sync.WaitGroup // exit when ctx is canceled
}

// Run measures a Spec in JSON, and writes the Result to w as one line of JSON.
func Run(ctx context.Context, spec string, open Opener, w io.Writer) error {
	t := &trial{open: open}
	if err := json.Unmarshal([]byte(spec), &t.Spec); err != nil {
		return fmt.Errorf("decode the description of the measurement: %w", err)
	}
	i := slices.IndexFunc(Rows, func(r Row) bool { return r.ID() == t.Row })
	if i < 0 {
		return fmt.Errorf("unknown row %q", t.Row)
	}
	t.row = Rows[i]

	var result Result
	err := t.execute(ctx, t.Spec, func(op operation) (err error) {
		result, err = t.measure(op)
		return err
	})
	if err == nil && !t.row.Lone() && !t.row.Has(Uncounted|Idle) {
		err = t.countTraffic(ctx, &result)
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(result)
}

// execute opens a client at the addresses in spec, and passes the workload's operation to use.
func (t *trial) execute(ctx context.Context, spec Spec, use func(operation) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	t.ctx = ctx
	defer func() {
		for _, cleanup := range slices.Backward(t.cleanups) {
			err = cmp.Or(err, cleanup())
		}
		t.cleanups = nil
		cancel()
		t.workers.Wait()
		err = cmp.Or(err, t.Client.close())
	}()

	if !t.row.Has(Starts) {
		if t.Client, err = t.open(ctx, t.row.Interface, spec); err != nil {
			return err
		}
	}
	op, err := t.row.workload(t)
	if err != nil {
		return fmt.Errorf("prepare the workload: %w", err)
	}
	t.loaded = true
	op.items = max(1, op.items)
	return use(op)
}

func (c *Client) close() error {
	if c == nil || c.Close == nil {
		return nil
	}
	return c.Close()
}

// measure returns the sample with the median CPU time, and the median latency of all samples.
func (t *trial) measure(op operation) (Result, error) {
	var samples []Result
	for began := time.Now(); len(samples) < maxSamples && time.Since(began) < samplingLimit; {
		r, err := t.sample(op, new(proxy))
		if err != nil || t.Quick {
			return r, err
		}
		samples = append(samples, r)
	}
	if len(samples) > 1 {
		samples = samples[1:]
	}

	middle := (len(samples) - 1) / 2
	slices.SortFunc(samples, func(a, b Result) int { return cmp.Compare(a.Latency, b.Latency) })
	latency := samples[middle].Latency
	slices.SortFunc(samples, func(a, b Result) int { return cmp.Compare(a.CPU(), b.CPU()) })
	samples[middle].Latency = latency
	return samples[middle], nil
}

// sample repeats the operation for sampleTime. It measures from one quiet moment to the next, so
// that the costs include work after a response, such as replication or a client's next long poll.
func (t *trial) sample(op operation, p *proxy) (Result, error) {
	if op.events == nil {
		op.events = func() int64 { return 0 }
	}
	if op.before != nil {
		if err := op.before(); err != nil {
			return Result{}, err
		}
	}
	first, err := t.settle()
	if err != nil {
		return Result{}, err
	}

	events, trips, bytes := op.events(), p.trips.Load(), p.bytes.Load()
	began := time.Now()
	calls := 0
	for calls == 0 || op.before == nil && time.Since(began) < sampleTime {
		if err := op.do(); err != nil {
			return Result{}, err
		}
		calls++
	}
	took := time.Since(began)
	events = op.events() - events
	last, err := t.settle()

	n := float64(calls * op.items)
	r := Result{
		Servers: (last.servers - first.servers).Seconds() / n,
		Client:  (last.client - first.client).Seconds() / n,
		Latency: took.Seconds() / float64(calls),
		Trips:   float64(p.trips.Load()-trips) / n,
		Bytes:   float64(p.bytes.Load()-bytes) / n,
		Events:  float64(events) / n, EventName: op.eventName,
	}
	if err == nil && op.check != nil {
		err = op.check()
	}
	return r, err
}

// settle waits until the processes are quiet, or for settleLimit, and returns their CPU time.
func (t *trial) settle() (usage, error) {
	last, err := t.usage()
	for began := time.Now(); err == nil && time.Since(began) < settleLimit; {
		previous := last
		if err := burst.Sleep(t.ctx, quietTime); err != nil {
			return last, err
		}
		last, err = t.usage()
		if last.servers+last.client-previous.servers-previous.client < quietTime/5 {
			break
		}
	}
	return last, err
}

// unmeasured calls f with a separate Go client, or with the embedded member.
func (t *trial) unmeasured(f func(*Client) error) error {
	if t.row.Interface == Embedded {
		return f(t.Client)
	}
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	c, err := t.open(ctx, Go, t.Spec)
	if err != nil {
		return err
	}
	err = f(c)
	cancel()
	return errors.Join(err, c.close())
}

// load is like unmeasured, but does nothing in the second execution.
func (t *trial) load(f func(*Client) error) error {
	if t.loaded {
		return nil
	}
	return t.unmeasured(f)
}

// until polls f until it succeeds. It returns the last error after half a minute.
func (t *trial) until(f func() error) error {
	for began := time.Now(); ; {
		err := f()
		if err == nil || time.Since(began) > 30*time.Second {
			return err
		}
		if burst.Sleep(t.ctx, 2*time.Millisecond) != nil {
			return err
		}
	}
}

// parallel calls f for 0 to n-1, with at most limit calls in flight, and returns one of the errors.
func parallel(n, limit int, f func(i int) error) error {
	if n == 1 {
		return f(0)
	}
	errs := make([]error, min(n, limit))
	var wg sync.WaitGroup
	for worker := range errs {
		wg.Go(func() {
			for i := worker; i < n && errs[worker] == nil; i += limit {
				errs[worker] = f(i)
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs...)
}
