package discovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// ErrReplaced is a registration's last error when another session has registered the same id: the
// last one wins, and a registration that was replaced does not fight.
var ErrReplaced = errors.New("the instance was registered again by another session")

// Node is what registering needs of a *coord.Node or an *agent.Agent. A program can also bring its
// own: see the example of [Register].
type Node interface {
	Reader
	// Session returns the session that registrations belong to: another one after it was lost.
	Session(ctx context.Context) (*session.Session, error)
}

// Registration keeps an instance registered. Its methods may be called concurrently.
type Registration struct {
	node    Node
	tier    tiers.Tier
	path    string
	service string    // the name of the service's znode
	born    time.Time // when it was first registered
	check   Check

	wake notify.Signal // the watch on path, and changes of what is wanted
	bell bell          // the watch

	// owns the znode; nil: none yet, or lost. Owned by keep's caller: Register, then run
	session *session.Session
	watch   *tiers.Pending               // armed the watch; nil: nothing did. Owned likewise
	past    map[tiers.SessionID]struct{} // lost sessions that owned it. Owned likewise
	there   bool                         // the znode was there when last seen. Owned likewise
	seen    tiers.Stat                   // of the data that was last looked at. Owned likewise

	verdict verdict    // of the check. Owned by heed's caller
	passed  bool       // the check has succeeded once. Owned likewise
	beats   chan error // capacity 1: what Heartbeat was told last

	updating sync.Mutex // held from the look at is to its change; before mu
	drain    drainMark  // guarded by updating

	mu         sync.Mutex
	is         Instance      // as it is to be registered. Guarded by mu
	change     uint64        // number of the last change of is. Guarded by mu
	written    uint64        // the change that the znode shows. Guarded by mu
	ill        error         // why the check says that it is not well; nil: it is. Guarded by mu
	failed     error         // of the last step of run. Guarded by mu
	found      State         // what the check has found last. Guarded by mu
	registered bool          // guarded by mu
	closed     bool          // guarded by mu
	step       chan struct{} // closed and replaced after each step. Guarded by mu

	load      float64     // what was reported last. Guarded by mu
	reporting *time.Timer // will write it; nil: nothing is to be written. Guarded by mu
	reported  time.Time   // when it was last written. Guarded by mu

	stop context.CancelFunc
	work sync.WaitGroup // run and probe
	once sync.Once      // of Close and Abandon
	stay bool           // Abandon ends it. Written before stop is called
	last error          // of unregistering. Written by run before it ends
}

// Register makes the instance known at dir until Close, and again after each loss of the node's
// session. When it returns nil, the instance is registered, or its check says that it is not well.
// ctx bounds only this first registration, which is tried again while ctx lives. An instance of the
// same id is taken over.
func Register(
	ctx context.Context, node Node, dir string, instance Instance,
) (*Registration, error) {
	if err := steps.CheckPath(dir); err != nil {
		return nil, fmt.Errorf("register: %w", err)
	}
	if err := instance.resolveAddr(node); err != nil {
		return nil, fmt.Errorf("register at %s: %w", dir, err)
	}
	_, service := tiers.SplitPath(dir)
	r := &Registration{
		// Bypass the cache, or an agent would follow the whole service for one instance.
		node: node, tier: tiers.Uncopied(node.Tier()),
		service: service, born: time.Now(), check: instance.Check,
		wake: notify.NewSignal(), past: make(map[tiers.SessionID]struct{}),
		is: instance, change: 1, step: make(chan struct{}), beats: make(chan error, 1),
	}
	if err := r.is.complete(&Instance{}, service, r.born); err != nil {
		return nil, fmt.Errorf("register at %s: %w", dir, err)
	}
	r.path, r.bell.wake = dir+"/"+r.is.ID, r.wake
	r.check.setDefaults()
	p := new(prober)
	switch {
	case r.check.TTL > 0:
		r.heed(nil) // who registers is there
	case !r.check.none():
		r.heed(p.ask(ctx, r.check.of(&r.is), r.check.Timeout))
	}
	if err := r.first(ctx); err != nil {
		p.end()
		r.unwatch()
		return nil, fmt.Errorf("register: %w", err)
	}
	if instance.markedByOperator() {
		r.wake.Set() // for followRecordedDrain
	}
	running, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.work.Go(func() { r.run(running) })
	switch {
	case r.check.TTL > 0:
		r.work.Go(func() { r.listen(running) })
	case !r.check.none():
		r.work.Go(func() { r.probe(running, p) })
	}
	return r, nil
}

// first is the registration that Register waits for.
func (r *Registration) first(ctx context.Context) error {
	retryable := func(err error) bool {
		return steps.Retryable(err) || errors.Is(err, tiers.ErrSessionExpired)
	}
	return retry.Do(ctx, retryable, func() error { return r.keep(ctx) })
}

// run keeps the znode as it is wanted. Close waits for it.
func (r *Registration) run(ctx context.Context) {
	defer r.unwatch()
	var backoff retry.Backoff
	for {
		var lost <-chan struct{}
		if r.session != nil {
			lost = r.session.Context().Done()
		}
		select {
		case <-r.wake:
		case <-lost:
			r.past[r.session.ID()] = struct{}{}
			r.session, r.there = nil, false
		case <-ctx.Done():
			if !r.stay {
				r.last = r.leave()
			}
			return
		}
		err := r.keep(ctx)
		if err == nil {
			err = r.followRecordedDrain(ctx)
		}
		switch {
		case err == nil:
			backoff.Reset()
		case errors.Is(err, ErrReplaced):
			<-ctx.Done()
			return
		default:
			if backoff.Wait(ctx) == nil {
				r.wake.Set()
			}
		}
	}
}

// Update changes the registered instance in place: callers see it change, and never gone. change
// gets the instance as it is, and may set all but its ID; it must not call r. Meta, Ports and Data
// are copies.
//
// Update returns when the change is registered, or will be with the instance, as its check says
// that it is not well. If ctx ends before that, the change is still written when the tier can be
// reached. Errors: tiers.ErrBadArguments, and nothing has changed; ErrReplaced; tiers.ErrClosed.
func (r *Registration) Update(ctx context.Context, change func(*Instance)) error {
	n, err := r.alter(change)
	if err == nil {
		err = r.settled(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("update instance %s: %w", r.path, err)
	}
	return nil
}

// alter calls change with a copy of the instance, and makes it what is to be registered.
func (r *Registration) alter(change func(*Instance)) (uint64, error) {
	r.updating.Lock()
	defer r.updating.Unlock()
	r.mu.Lock()
	was := r.is
	r.mu.Unlock()
	next := was.clone()
	change(&next)
	if err := next.resolveAddr(r.node); err != nil {
		return 0, err
	}
	changesState := next.State != was.State || !next.Since.Equal(was.Since)
	if changesState && next.By == was.By && was.markedByOperator() {
		next.By = "" // the application's own state must not pass for an operator's mark
	}
	n, err := r.become(&was, &next)
	if err == nil && changesState {
		r.drain = drainMark{}
	}
	return n, err
}

// become makes next what is to be registered instead of was, and returns the number of the change.
// Callers hold updating.
func (r *Registration) become(was, next *Instance) (uint64, error) {
	if err := next.complete(was, r.service, r.born); err != nil {
		return 0, err
	}
	r.mu.Lock()
	r.is = *next
	r.change++
	n := r.change
	r.mu.Unlock()
	r.wake.Set()
	return n, nil
}

// settled waits until a change is written, or has nothing to be written to.
func (r *Registration) settled(ctx context.Context, change uint64) error {
	for {
		r.mu.Lock()
		step, failed, done := r.step, r.failed, r.written >= change || r.ill != nil
		closed := r.closed
		r.mu.Unlock()
		switch {
		case errors.Is(failed, ErrReplaced):
			return failed
		case closed:
			return tiers.ErrClosed
		case done:
			return nil
		}
		select {
		case <-step:
		case <-ctx.Done():
			err := fmt.Errorf("not written yet, and tried again: %w", context.Cause(ctx))
			return errors.Join(err, failed)
		}
	}
}

// Registered tells whether the instance is registered, as far as this member knows.
func (r *Registration) Registered() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.registered
}

// Err tells why the instance is not registered: its check's error, the tier's, or ErrReplaced,
// which is final. What failed otherwise is tried again. It is nil when the instance is registered.
func (r *Registration) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed != nil {
		return r.failed
	}
	return r.ill
}

// Close unregisters the instance and stops its check. An error says that the tier did not take it
// within a few seconds: the znode is then there until the node's session ends. Later calls return
// nil.
func (r *Registration) Close() error { return r.end(false) }

// Abandon stops the check, and leaves the instance as it is: registered until the node's session
// ends, or somebody else registers it. Later calls, of Close too, do nothing.
func (r *Registration) Abandon() { _ = r.end(true) } // nothing is written, so nothing can fail

func (r *Registration) end(stay bool) error {
	var err error
	r.once.Do(func() {
		r.stay = stay
		r.stop()
		r.work.Wait()
		r.mu.Lock()
		r.registered, r.closed = false, true
		if r.reporting != nil {
			r.reporting.Stop()
		}
		close(r.step) // nobody replaces it any more
		r.mu.Unlock()
		if r.last != nil {
			err = fmt.Errorf("unregister: %w", r.last)
		}
	})
	return err
}
