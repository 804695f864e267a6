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
	// sampleTime is the time for which a sample repeats the operation. The warm-up and the count of
	// the traffic need only briefTime.
	sampleTime, briefTime = time.Second, 100 * time.Millisecond
	// A trial takes minSamples samples, and a further one if their spread exceeds maxSpread, so
	// that the median excludes an outlier. It begins none after samplingLimit. These limits keep a
	// run of all rows below twenty minutes.
	minSamples, maxSamples = 2, 3
	maxSpread              = 0.1
	samplingLimit          = 4 * time.Second

	// The processes are quiet if they use less than a fifth of a core during quietTime.
	quietTime   = 20 * time.Millisecond
	settleLimit = 3 * time.Second
)

// Result has the costs of one operation. Times are in seconds.
type Result struct {
	Servers, Client float64 // CPU time
	Baseline        float64 // the total CPU time without the operation's burden, if it has one
	Latency         float64
	Samples         int
	Spread          float64 // half the range of the samples' CPU times, as a fraction of their median
	Counted         bool    // Trips and Bytes are set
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
	// before prepares each call of do, and is not measured.
	before func() error
	// check confirms the effects of do after each sample, and is not measured.
	check func() error
	// burden adds something whose overhead the row measures, and is not measured itself.
	burden func() (remove func() error, err error)
	// period is the interval of the burden's periodic work, which a sample must cover once.
	period time.Duration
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
	cursor   int64        // the revision before the loaded changes of a replay
	idleRate usage        // the CPU time of one idle second, which the samples exclude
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

// measure warms the operation up, and summarizes its samples.
func (t *trial) measure(op operation) (Result, error) {
	if op.burden != nil {
		return t.measureOverhead(op)
	}
	if t.row.Has(Waits) {
		if err := t.measureIdleRate(); err != nil {
			return Result{}, err
		}
	}

	began := time.Now()
	warmUp, err := t.sample(op, new(proxy), briefTime)
	if err != nil || t.Quick {
		return warmUp, err
	}
	var samples []Result
	preparesSlowly := op.before != nil && time.Since(began) >= sampleTime
	if preparesSlowly || warmUp.Latency >= sampleTime.Seconds() { // the one call is too costly to discard
		samples = append(samples, warmUp)
	} else {
		began = time.Now()
	}

	for needsSample(samples) && time.Since(began) < samplingLimit {
		r, err := t.sample(op, new(proxy), sampleTime)
		if err != nil {
			return r, err
		}
		samples = append(samples, r)
	}
	return summarize(samples), nil
}

func needsSample(samples []Result) bool {
	return len(samples) < minSamples || len(samples) < maxSamples && summarize(samples).Spread > maxSpread
}

// summarize returns the medians of at least one sample, and the spread of their CPU times.
func summarize(samples []Result) Result {
	n := len(samples)
	sorted := func(key func(Result) float64) []Result {
		return slices.SortedFunc(slices.Values(samples), func(a, b Result) int {
			return cmp.Compare(key(a), key(b))
		})
	}
	byCPU, byLatency := sorted(Result.CPU), sorted(func(r Result) float64 { return r.Latency })
	low, high := byCPU[(n-1)/2], byCPU[n/2]
	r := Result{
		Servers: (low.Servers + high.Servers) / 2,
		Client:  (low.Client + high.Client) / 2,
		Latency: (byLatency[(n-1)/2].Latency + byLatency[n/2].Latency) / 2,
		Events:  (low.Events + high.Events) / 2, EventName: low.EventName,
		Samples: n,
	}
	if r.CPU() > 0 {
		r.Spread = (byCPU[n-1].CPU() - byCPU[0].CPU()) / 2 / r.CPU()
	}
	return r
}

// measureIdleRate sets t.idleRate.
func (t *trial) measureIdleRate() error {
	first, err := t.settle()
	if err != nil {
		return err
	}
	began := time.Now()
	if err := burst.Sleep(t.ctx, sampleTime); err != nil {
		return err
	}
	last, err := t.usage()
	t.idleRate = last.minus(first).times(1 / time.Since(began).Seconds())
	return err
}

// totals are the costs of the calls in one sample.
type totals struct {
	calls                int
	cpu                  usage
	latency              time.Duration
	trips, bytes, events int64
}

// sample repeats the operation, including its preparation, for the given time.
func (t *trial) sample(op operation, p *proxy, length time.Duration) (Result, error) {
	if op.events == nil {
		op.events = func() int64 { return 0 }
	}
	var sum totals
	for began := time.Now(); sum.calls == 0 || time.Since(began) < length; {
		repeatFor := length
		if op.before != nil {
			repeatFor = 0
			if err := op.before(); err != nil {
				return Result{}, err
			}
		}
		if err := t.repeat(op, p, repeatFor, &sum); err != nil {
			return Result{}, err
		}
	}

	n := float64(sum.calls * op.items)
	r := Result{
		Servers: max(0, sum.cpu.servers.Seconds()) / n,
		Client:  max(0, sum.cpu.client.Seconds()) / n,
		Latency: sum.latency.Seconds() / float64(sum.calls),
		Samples: 1,
		Trips:   float64(sum.trips) / n,
		Bytes:   float64(sum.bytes) / n,
		Events:  float64(sum.events) / n, EventName: op.eventName,
	}
	if t.row.Has(Idle) { // the variation of idle servers exceeds what one client adds
		r.Servers = 0
	}
	if op.check != nil {
		return r, op.check()
	}
	return r, nil
}

// repeat calls op.do at least once and for the given time, and adds the costs to sum. It measures
// from one quiet moment to the next, so that they include work after a response, such as
// replication or a client's next long poll.
func (t *trial) repeat(op operation, p *proxy, length time.Duration, sum *totals) error {
	first, err := t.settle()
	if err != nil {
		return err
	}

	events, trips, bytes := op.events(), p.trips.Load(), p.bytes.Load()
	began := time.Now()
	for again := true; again; again = time.Since(began) < length {
		if err := op.do(); err != nil {
			return err
		}
		sum.calls++
	}
	sum.latency += time.Since(began)
	sum.events += op.events() - events

	last, err := t.settle()
	used := last.minus(first).minus(t.idleRate.times(time.Since(began).Seconds()))
	sum.cpu.servers += used.servers
	sum.cpu.client += used.client
	sum.trips += p.trips.Load() - trips
	sum.bytes += p.bytes.Load() - bytes
	return err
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
