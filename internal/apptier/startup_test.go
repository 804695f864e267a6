package apptier

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

const startTime = 3 * time.Second

var errStarting = fmt.Errorf("%w: the node is starting", tiers.ErrUnavailable)

// startingNode is a node and its tier, which are unavailable until startTime has passed. The path
// "/cached" is on a route that is not linearizable, and readable from the beginning.
type startingNode struct {
	tiers.Tier // nil

	created  time.Time
	stopped  chan struct{}
	requests int
}

func (n *startingNode) Started() bool { return time.Since(n.created) >= startTime }

func (n *startingNode) StartErr(_ tiers.Contract, local bool) error {
	if local {
		return nil
	}
	return errStarting
}

func (n *startingNode) Contract(path string) tiers.Contract {
	return tiers.Contract{Linearizable: path == "/strong"}
}

func (n *startingNode) serve(path string) error {
	n.requests++
	switch {
	case path == "/missing":
		return tiers.ErrNoNode
	case path == "/cached" || n.Started():
		return nil
	}
	return tiers.ErrUnavailable
}

func (n *startingNode) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	return tiers.View{}, n.serve(q.Path)
}

func (n *startingNode) Follow(_ context.Context, q tiers.Query, _ *tiers.Pending) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{}, n.serve(q.Path))
}

func (n *startingNode) Submit(_ context.Context, txn tiers.Txn) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{}, n.serve(txn.Ops[0].Path))
}

// stoppable is the Node of a startingNode.
type stoppable struct {
	tiers.Provider // nil

	done chan struct{}
}

func (s stoppable) Done() <-chan struct{} { return s.done }

// request sends one request through an Entry and its tier.
type request func(ctx context.Context, e *Entry, tier tiers.Tier) error

func read(q tiers.Query) request {
	return func(ctx context.Context, _ *Entry, tier tiers.Tier) error {
		_, err := tier.Read(ctx, q)
		return err
	}
}

func follow(ctx context.Context, _ *Entry, tier tiers.Tier) error {
	_, err := tier.Follow(ctx, tiers.Query{Path: "/strong"}, nil).Wait(context.Background())
	return err
}

// write submits a transaction, and again after the start if the tier requests that.
func write(waits bool) request {
	return func(ctx context.Context, _ *Entry, tier tiers.Tier) error {
		txn := tiers.Txn{Waits: waits, Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: "/readonly"}}}
		_, err := tier.Submit(ctx, txn).Wait(context.Background())
		if starting, ok := errors.AsType[*StartingError](err); ok {
			if err = starting.AwaitStart(ctx); err == nil {
				_, err = tier.Submit(ctx, txn).Wait(context.Background())
			}
		}
		return err
	}
}

func retried(path string) request {
	return func(ctx context.Context, e *Entry, tier tiers.Tier) error {
		return e.Retry(ctx, func() error { return read(tiers.Query{Path: path})(ctx, e, Below(tier)) })
	}
}

// requests lists each kind of request, and its behavior while the node is starting.
var requests = map[string]struct {
	send  request
	waits bool
	err   error // the result of a request that does not wait
}{
	"strong read":        {send: read(tiers.Query{Path: "/strong"}), waits: true},
	"uncached read":      {send: read(tiers.Query{Path: "/readonly"}), waits: true},
	"fresh read":         {send: read(tiers.Query{Path: "/cached", Fresh: true}), waits: true},
	"cached read":        {send: read(tiers.Query{Path: "/cached"})},
	"cached absence":     {send: read(tiers.Query{Path: "/missing"}), err: tiers.ErrNoNode},
	"local read":         {send: read(tiers.Query{Path: "/strong", Local: true}), err: errStarting},
	"read of any prefix": {send: read(tiers.Query{Path: "/strong", Prefix: true}), err: errStarting},
	"follow":             {send: follow, err: tiers.ErrUnavailable},
	"waiting write":      {send: write(true), waits: true},
	"other write":        {send: write(false), err: tiers.ErrUnavailable},
	"Retry":              {send: retried("/strong"), waits: true},
	"Retry of a success": {send: retried("/cached")},
	"Retry of a failure": {send: retried("/missing"), err: tiers.ErrNoNode},
}

// sendAtStart sends a request to a node that has just been created.
func sendAtStart(ctx context.Context, n *startingNode, send request) (time.Duration, error) {
	n.created = time.Now()
	e := &Entry{Node: stoppable{done: n.stopped}, Startup: n, Turns: turns.NewNode()}
	err := send(ctx, e, e.Over(n))
	return time.Since(n.created).Truncate(time.Second), err
}

func TestRequestsWaitForStartWithinTheirContext(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for name, r := range requests {
			var want time.Duration
			if r.waits {
				want = startTime
			}
			took, err := sendAtStart(t.Context(), new(startingNode), r.send)
			if !errors.Is(err, r.err) || took != want {
				t.Errorf("%s = %v after %v, want %v after %v", name, err, took, r.err, want)
			}
			if !r.waits {
				continue
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			took, err = sendAtStart(ctx, new(startingNode), r.send)
			cancel()
			if !errors.Is(err, errStarting) || !errors.Is(err, context.DeadlineExceeded) || took != time.Second {
				t.Errorf("%s = %v after %v, want the deadline and its reason after 1s", name, err, took)
			}
		}
	})
}

func TestClientsOfServerAndCallersOfStoppedNodeDoNotWait(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		stopped := make(chan struct{})
		close(stopped)
		for name, r := range requests {
			if took, _ := sendAtStart(sideband.ForClient(t.Context()), new(startingNode), r.send); took > 0 {
				t.Errorf("%s for a server's client took %v, want no wait", name, took)
			}
			if took, _ := sendAtStart(t.Context(), &startingNode{stopped: stopped}, r.send); took > 0 {
				t.Errorf("%s at a stopped node took %v, want no wait", name, took)
			}
		}
	})
}

func TestRequestWithDoneContextReachesNoTier(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for name, send := range map[string]request{
		"read": read(tiers.Query{Path: "/cached"}), "local read": read(tiers.Query{Local: true}),
		"follow": follow, "waiting write": write(true), "other write": write(false),
	} {
		n, e := new(startingNode), &Entry{Turns: turns.NewNode()}
		err := send(ctx, e, e.Over(n))
		if !errors.Is(err, context.Canceled) || errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("%s = %v, want only context.Canceled", name, err)
		}
		if n.requests > 0 {
			t.Errorf("%s sent %d requests to the tier, want 0", name, n.requests)
		}
	}
}

// interruptedTier cancels each read while it is in flight.
type interruptedTier struct {
	tiers.Tier // nil

	cancel context.CancelFunc
}

func (x interruptedTier) Read(ctx context.Context, _ tiers.Query) (tiers.View, error) {
	x.cancel()
	return tiers.View{}, &tiers.UnknownOutcomeError{Cause: ctx.Err()}
}

func TestCanceledReadHasNoUnknownOutcome(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := (&Entry{Turns: turns.NewNode()}).Over(interruptedTier{cancel: cancel}).Read(ctx, tiers.Query{Path: "/a"})
	if !errors.Is(err, context.Canceled) || errors.Is(err, tiers.ErrUnknownOutcome) {
		t.Errorf("Read = %v, want only context.Canceled", err)
	}
}
