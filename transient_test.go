package strata_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// causeText is part of the message of every injected error that a call must name.
const causeText = "injected fault"

var (
	noQuorum = fmt.Errorf("%w: %s: no quorum", tiers.ErrUnavailable, causeText)
	diskFull = fmt.Errorf("%w: %w: %s", tiers.ErrUnavailable, tiers.ErrNoSpace, causeText)
	tooStale = fmt.Errorf("%w: %s", tiers.ErrStale, causeText)
	limited  = &tiers.LimitedError{Limit: causeText, After: 300 * time.Millisecond}
	unknown  = &tiers.UnknownOutcomeError{Cause: errors.New(causeText)}
	moved    = fmt.Errorf("%w: %s", tiers.ErrSessionMoved, causeText)
	expired  = fmt.Errorf("%w: %s", tiers.ErrSessionExpired, causeText)
)

// outage is a row of the table. Its first fault lasts for faultTime.
type outage struct {
	name  string
	first fault
	ends  error // if not nil, the reason with which all sessions end after the first fault
	then  fault // lasts until the deadline
}

const faultTime, callTimeout = time.Second, 4 * time.Second

// outages returns three rows for each transient error: the error stops, it lasts until the
// deadline, or it is followed by requests that the deadline interrupts.
func outages() []outage {
	rows := []outage{
		{name: "unknown outcome, then no quorum",
			first: fault{writes: unknown}, then: fault{writes: noQuorum}},
		{name: "session moves away", first: fault{writes: moved, inSession: true}, ends: moved},
		{name: "session expires", first: fault{writes: expired, inSession: true}, ends: expired},
	}
	faults := map[string]fault{
		"no quorum":       {reads: noQuorum, writes: noQuorum},
		"full disk":       {writes: diskFull},
		"stale replica":   {reads: tooStale},
		"rate limit":      {writes: limited},
		"unknown outcome": {writes: unknown},
		"lost response":   {writes: unknown, applied: true},
		"session moved":   {writes: moved, inSession: true},
	}
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		f := faults[name]
		rows = append(rows, outage{name: name + " stops", first: f},
			outage{name: name + " lasts", first: f, then: f})
		if f.writes != limited { // the tier's caller repeats these writes, as one attempt
			hanging := f
			hanging.hangs = true
			rows = append(rows, outage{name: name + " then hangs", first: f, then: hanging})
		}
	}
	return rows
}

// moreCalls returns the retrying calls that contractTable lacks.
func moreCalls(f *fixture) calls {
	value := bytes.Repeat(five, 1<<10)
	put := func(ctx context.Context, name string) error {
		return errOf(large.Put(ctx, f.app.Tier(),
			large.Write{Path: f.dir + name, Value: value, Version: tiers.AnyVersion}))
	}
	check(put(f.ctx, "/large"))
	stored := must(f.app.Tier().Read(f.ctx, tiers.Query{Path: f.dir + "/large", Want: tiers.WantData}))
	held := must(lock.New(f.app, f.dir+"/released").Acquire(f.ctx))
	return calls{
		"large.Put": func(ctx context.Context) error { return put(ctx, "/large2") },
		"large.Read": func(ctx context.Context) error {
			got, err := large.Read(ctx, f.app.Tier(), f.dir+"/large", stored.Data, nil)
			return expect(bytes.Equal(got, value), err)
		},
		"lock.Held.Release": held.Release,
		"config.Bind without default": func(ctx context.Context) error {
			v, err := config.Bind[int](ctx, f.app, "/config"+f.dir+"/value", config.JSON)
			if err == nil {
				v.Close()
			}
			return err
		},
	}
}

func TestRecipesHandleEveryTransientError(t *testing.T) {
	for _, o := range outages() {
		t.Run(o.name, func(t *testing.T) { faketime.Test(t, o.run) })
	}
}

func (o outage) run(t *testing.T) {
	cluster := seeded.NewCluster(t, 1)
	over, stopHanging := context.WithCancel(t.Context())
	app := newFaultyClient(over, cluster.Node(0))
	defer app.keeper.Close(t.Context(), true)
	f := newFixture(t, &topology{Cluster: cluster, app: app, other: cluster.Node(0)}, 0, false)
	defer f.close()
	defer stopHanging()
	defer app.inject(fault{})
	maps.Copy(f.calls, moreCalls(f))

	app.inject(o.first)
	ctx, begun := within(t, callTimeout), time.Now()
	var all sync.WaitGroup
	for name, call := range f.calls {
		all.Go(func() {
			err := call(ctx)
			if want := o.verify(name, err, time.Since(begun)); want != "" {
				t.Errorf("%s = %v after %v, want %s", name, err, time.Since(begun), want)
			}
		})
	}
	time.Sleep(faultTime)
	if o.ends != nil {
		app.endSessions(o.ends)
	}
	app.inject(o.then)
	all.Wait()
}

// verify returns what the call should have returned, or "" if err is correct.
func (o outage) verify(name string, err error, took time.Duration) string {
	listed := func(names []string) bool {
		return slices.Contains(names, strings.Split(strings.Fields(name)[0], ",")[0])
	}
	waits := listed(waitingCalls) || o.first.reads == nil && listed(waitingForWrites)
	blocks := listed(blockingCalls) || strings.HasSuffix(name, " busy")
	switch {
	case err == nil, o.ends != nil && listed(holderOnlyCalls):
		return ""
	case name == "config.Bind" && took == callTimeout: // it has used its default
		return ""
	case errors.Is(err, errWrongResult):
		return "a correct result"
	case took < callTimeout && (waits || blocks && !listed(waitingForWrites)):
		return "a retry"
	case took < callTimeout && !strings.Contains(err.Error(), causeText):
		return "the injected error"
	case took < callTimeout:
		return ""
	case !errors.Is(err, context.DeadlineExceeded):
		return "context.DeadlineExceeded"
	case o.then == fault{} && !blocks:
		return "a result before the deadline"
	case o.then == fault{} && strings.Contains(err.Error(), causeText):
		return "no mention of an outage that has ended"
	case o.first.writes == unknown && errors.Is(err, tiers.ErrUnavailable):
		return "no ErrUnavailable after an unknown outcome"
	case errors.Is(err, tiers.ErrUnknownOutcome) && errors.Is(err, tiers.ErrUnavailable) &&
		!listed(backgroundCalls):
		return "either ErrUnknownOutcome or ErrUnavailable"
	case o.then == fault{}, listed(iterators),
		name == "lock.Barrier.Wait" && o.first.reads == nil,  // it does not write
		name == "lock.Election.Run" && o.first.writes == nil, // it is the leader
		listed(backgroundCalls) && o.first.writes == limited:
		return ""
	case name == "config.Group.Snapshot" && o.then.hangs &&
		strings.Contains(err.Error(), "have not received the latest change"):
		return "" // its last attempt found that a value's own read was hanging
	case !strings.Contains(err.Error(), causeText):
		return "the last cause"
	}
	return ""
}

var (
	// waitingCalls retry every transient error.
	waitingCalls = []string{
		"lock.Mutex.Acquire", "lock.RWMutex.Lock", "lock.RWMutex.RLock", "lock.Semaphore.Acquire",
		"lock.Lease.Acquire", "lock.Election.Campaign", "lock.Leased.Renew", "lock.Leased.Update",
		"lock.Leadership.SetData", "lock.Held.Release", "lock.Barrier.Create", "lock.Barrier.Remove",
		"lock.Inside.Leave", "lock.Counter.Add", "discovery.Register", "discovery.Follow",
		"discovery.Registration.Update", "discovery.Directory.Use", "config.Bind",
		"config.Group.Snapshot", "large.Read", "limits.Remove", "shard.Join",
		"shard.Follow", "shard.ReadPeers", "shard.Instance.SetWeight",
	}
	// waitingForWrites fail fast if their first read fails, and retry after that.
	waitingForWrites = []string{
		"lock.Mutex.TryAcquire", "lock.RWMutex.TryLock", "lock.RWMutex.TryRLock",
		"lock.Semaphore.TryAcquire", "lock.Lease.TryAcquire", "limits.Set", "shard.SetDrained",
		"rollout.Follow",
	}
	// iterators end without an error, so they cannot name a cause.
	iterators = []string{
		"data.Watch", "data.Changes", "lock.Election.Observe", "lock.Counter.Watch", "rollout.Follow",
	}
	// blockingCalls run until the deadline even without a fault, like the variants named "busy".
	blockingCalls = append([]string{
		"lock.Election.Run", "lock.Barrier.Wait", "lock.DoubleBarrier.Enter", "shard.Instance.Drain",
	}, iterators...)
	// backgroundCalls wait for another goroutine's write, which reports a rate limit only after
	// tiers.MaxThrottleDelay.
	backgroundCalls = []string{
		"lock.Held.Release", "lock.Leased.Renew", "lock.Leased.Update", "shard.Join",
		"shard.Instance.Drain", "shard.Instance.SetWeight", "discovery.Registration.Update",
	}
	// holderOnlyCalls need a lock that is lost with the session.
	holderOnlyCalls = []string{
		"lock.Leased.Renew", "lock.Leased.Update", "lock.Leadership.SetData", "lock.Held.Release",
	}
)
