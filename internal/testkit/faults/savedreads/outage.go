// Package savedreads restarts members without a quorum, and checks the reads that they then serve
// from their saved state. The consensus, order and lock searches share it.
//
// [Run] is one such outage. Before, during and after it, a client in each member's process creates
// znodes in a new directory on a readonly route, and reads, watches and follows that directory. No
// znode is changed or deleted, so the final directory and its czxids define every committed state.
// Type history compares the observations with those states.
package savedreads

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// These are the subjects that Run counts, all at restarted members without a quorum.
const (
	Reads    = "reads of a saved state"
	Batches  = "feed batches of a saved state"
	Refusals = "refusals beside a saved state" // of the requests that need a quorum
)

const (
	// withheldFor is the documented time for which a restarted member waits for a leader.
	withheldFor = 5 * time.Second
	// recoveryLimit is how long a cluster without faults may take to serve a request.
	recoveryLimit = 150 * time.Second
)

// Cluster controls the members, which are numbered from 0. At least two must be voters. Its methods
// are called from one goroutine.
type Cluster interface {
	// Isolate partitions each of the given members from all other members.
	Isolate(members []int) (heal func())
	// Stop returns when the member's process has exited or crashed.
	Stop(member int, graceful bool)
	Start(member int)
	// Process returns the member's running process, or false if it has failed to start.
	Process(member int) (Process, bool)
}

// Process is the API of one run of a member.
type Process struct {
	// Readonly serves the paths below /configs, and Strong those below /strong.
	Readonly, Strong tiers.Tier
	// Lock, if not nil, acquires and releases a lock.
	Lock func(context.Context) error
}

// Options configures [Run].
type Options struct {
	Members, Leader int
	Rand            *rand.Rand
	Logf            func(format string, args ...any)
	// Count receives the subjects above.
	Count func(subject string, n int)
}

// outage is the state of Run. Its goroutine owns all fields but history.
type outage struct {
	Options
	cluster Cluster
	history *history
	clients map[int]*client // by running member
}

// Run injects one outage into a cluster whose members are all running, and restarts them all before
// it returns. It returns the first violation of each safety rule. The error is a liveness failure:
// the cluster has served no request before the outage or after it.
func Run(ctx context.Context, c Cluster, opts Options) (violations []error, err error) {
	o := &outage{Options: opts, cluster: c, clients: make(map[int]*client)}
	o.history = &history{dir: fmt.Sprint("/configs/outage", o.Rand.Uint32())}
	if err := o.retry(ctx, o.history.createDir); err != nil {
		return nil, fmt.Errorf("create %s before the outage: %w", o.history.dir, err)
	}

	for member := range o.Members {
		o.startClient(ctx, member, nil)
	}
	o.wait(ctx, 500*time.Millisecond, 2*time.Second)
	o.inject(ctx)
	o.wait(ctx, time.Second, 3*time.Second) // the clients observe the change to a current state
	for member := range o.Members {
		o.stopClient(member)
	}

	o.history.count(o.Count)
	if err = o.retry(ctx, o.history.readCommitted); err != nil {
		err = fmt.Errorf("read %s after the outage: %w", o.history.dir, err)
	}
	return o.history.check(), err
}

// inject takes the quorum from some members, restarts them up to three times, and restores it.
func (o *outage) inject(ctx context.Context) {
	order := o.Rand.Perm(o.Members)
	if i := slices.Index(order, o.Leader); i > 0 && o.Rand.IntN(3) == 0 {
		order[0], order[i] = order[i], order[0]
	}
	restarted, heal := o.removeQuorum(order)
	o.wait(ctx, 0, 1500*time.Millisecond) // a leader appends entries that it cannot commit

	var firstStart time.Time
	for left := o.Rand.IntN(3); left >= 0; left-- {
		for _, member := range restarted {
			o.stop(member)
		}
		o.wait(ctx, 0, 2*time.Second)
		if firstStart.IsZero() {
			firstStart = time.Now()
		}
		for _, member := range restarted {
			o.start(ctx, member, &restart{first: firstStart, latest: time.Now()})
		}
		if left > 0 && o.Rand.IntN(2) == 0 {
			o.wait(ctx, 0, withheldFor)
		} else {
			o.wait(ctx, withheldFor+3*time.Second, withheldFor+7*time.Second)
		}
	}

	for _, member := range restarted {
		if c := o.clients[member]; c != nil {
			c.expectQuorum()
		}
	}
	o.Logf("end the outage")
	heal(ctx)
}

// removeQuorum leaves the first members of order without a quorum, and returns them.
func (o *outage) removeQuorum(order []int) (members []int, heal func(context.Context)) {
	shape := o.Rand.IntN(4)
	if shape == 0 {
		o.Logf("leave member %d as the last survivor; the leader was %d", order[0], o.Leader)
		for _, member := range order[1:] {
			o.stop(member)
		}
		return order[:1], func(ctx context.Context) {
			for _, member := range order[1:] {
				o.start(ctx, member, nil)
			}
		}
	}

	members = order
	if shape > 1 { // the others keep committing, so that the saved states become outdated
		members = order[:1+o.Rand.IntN((o.Members-1)/2)]
	}
	o.Logf("isolate members %v; the leader was %d", members, o.Leader)
	mend := o.cluster.Isolate(members)
	return members, func(context.Context) { mend() }
}

// stop stops the client first, because the goroutines of a crashed process keep running.
func (o *outage) stop(member int) {
	graceful := o.Rand.IntN(2) == 0
	o.Logf("stop member %d (graceful: %t)", member, graceful)
	o.stopClient(member)
	o.cluster.Stop(member, graceful)
}

// start starts a member and its client. r is nil if the member can reach a quorum.
func (o *outage) start(ctx context.Context, member int, r *restart) {
	o.Logf("start member %d", member)
	o.cluster.Start(member)
	o.startClient(ctx, member, r)
}

func (o *outage) startClient(ctx context.Context, member int, r *restart) {
	if p, ok := o.cluster.Process(member); ok {
		o.clients[member] = startClient(ctx, o.history, member, p, r, o.Rand.Uint64())
	}
}

func (o *outage) stopClient(member int) {
	if c := o.clients[member]; c != nil {
		c.stop()
		delete(o.clients, member)
	}
}

// retry calls f with one member after another, until it succeeds or recoveryLimit has passed.
func (o *outage) retry(ctx context.Context, f func(context.Context, tiers.Tier) error) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryLimit)
	defer cancel()
	err := tiers.ErrUnavailable
	for member := 0; ; member = (member + 1) % o.Members {
		if p, ok := o.cluster.Process(member); ok {
			err = f(ctx, p.Readonly)
		}
		if err == nil || !sleep(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

func (o *outage) wait(ctx context.Context, low, high time.Duration) {
	sleep(ctx, low+time.Duration(o.Rand.Int64N(int64(high-low))))
}

// sleep returns false if ctx is canceled.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
