package lock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/cleanup"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// DoubleBarrier makes a fixed number of participants start and finish a computation together. Enter
// returns when all participants have arrived, and Leave returns when all have finished. A
// participant that crashes or loses its session is dropped: Enter waits for a replacement, and
// Leave does not wait for it.
//
// A DoubleBarrier keeps no local state; each call to Enter is a separate participant. The barrier
// is reusable: a participant that has left may enter the next round.
//
// Each participant is an ephemeral child znode of the path. The participant that completes the
// group creates an ephemeral child named "ready". This layout is compatible with kazoo's
// DoubleBarrier and Curator's DistributedDoubleBarrier.
type DoubleBarrier struct {
	queue queue
	count int
}

// readyName is the name of the znode whose creation releases the waiting participants.
const readyName = "ready"

// NewDoubleBarrier returns the double barrier at path for count participants. All participants must
// use the same count. NewDoubleBarrier does not contact the cluster.
func NewDoubleBarrier(node Node, path string, count int, opts ...Option) *DoubleBarrier {
	return &DoubleBarrier{count: count, queue: queue{node: node, path: path,
		options: newOptions(opts), recipe: "a double barrier"}}
}

// Enter blocks until count participants have arrived. If ctx is done first, Enter withdraws the
// participant and returns an error that wraps the cause of ctx. It keeps waiting during leader
// elections and loss of quorum, and enters again with a new session if the current one is lost.
func (b *DoubleBarrier) Enter(ctx context.Context) (*Inside, error) {
	if b.count < 1 {
		return nil, fmt.Errorf("enter %s: %w: participant count must be positive, got %d",
			b.queue.path, tiers.ErrBadArguments, b.count)
	}
	var in *Inside
	var id string // names the participant's znode in the latest attempt
	attempts := retry.Attempts{Withdraws: true}
	err := attempts.Do(ctx, retry.Recoverable, func() error {
		s, err := b.queue.session(ctx)
		if err == nil {
			// A call that timed out may still be withdrawing its participant, which must not count.
			err = cleanup.Await(ctx, s, b.queue.path)
		}
		if err == nil && id != "" {
			err = b.deleteParticipant(ctx, s, id)
		}
		if err == nil {
			id = newID()
			in, err = b.enter(ctx, s, id, &attempts)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("enter %s: %w", b.queue.path, ctxerr.Add(ctx, err))
	}
	return in, nil
}

// deleteParticipant deletes the znode of an earlier attempt to enter. The cluster keeps it until
// the lost session has expired, so the participant would otherwise count twice.
func (b *DoubleBarrier) deleteParticipant(ctx context.Context, s *session.Session, id string) error {
	return retry.Do(ctx, retry.Transient, func() error {
		return steps.IgnoreMissing(steps.Apply(ctx, s.Tier(), steps.Delete(b.queue.path+"/"+id)))
	})
}

func (b *DoubleBarrier) enter(
	ctx context.Context, s *session.Session, id string, attempts *retry.Attempts,
) (*Inside, error) {
	c := newClaim(s, b.queue.path, id, b.queue.policy, ephemeral(b.queue.path, id,
		b.queue.identifier, tiers.Ephemeral))
	gate := &gate{wake: notify.NewSignal()}
	p := &entrance{claim: c, count: b.count, gate: gate}
	defer c.tier.Unwatch(gate, "", tiers.ScopeAny)
	// Watch "ready" before creating the participant's znode, so that its creation is noticed even
	// if it is deleted again before the next read.
	err := c.tier.AddWatch(p.ready(), tiers.ScopePersistent, gate)
	if err == nil {
		err = c.enter(ctx)
	}
	var round tiers.Zxid
	if err == nil {
		attempts.Forget()
		round, err = p.awaitRound(ctx)
	}
	if err == nil {
		var held *Held
		if held, err = c.hold(); err == nil {
			return &Inside{queue: &b.queue, held: held, round: round}, nil
		}
	}
	lost := c.ctx.Err() != nil
	c.leave(ctx)
	c.dropUnusedReady()
	if lost {
		// The participant's znode is gone. Report that as an expired session, so that the caller
		// enters the barrier again.
		return nil, fmt.Errorf("%w: %w", tiers.ErrSessionExpired, err)
	}
	return nil, err
}

// gate records each creation of the "ready" znode, which signals that all participants have arrived
// at a double barrier.
type gate struct {
	wake  notify.Signal
	mu    sync.Mutex
	opens []tiers.Zxid // zxids of the creations, in order; guarded by mu
}

// Notify implements tiers.Watcher.
func (g *gate) Notify(ev tiers.Event) {
	if ev.Type != tiers.NodeCreated {
		return
	}
	g.mu.Lock()
	g.opens = append(g.opens, ev.Zxid)
	g.mu.Unlock()
	g.wake.Set()
}

// firstOpenAfter returns the zxid at which the double barrier first opened after zxid z, or 0 if it
// has not opened since.
func (g *gate) firstOpenAfter(z tiers.Zxid) tiers.Zxid {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, at := range g.opens {
		if at > z {
			return at
		}
	}
	return 0
}

// entrance is a participant that is still waiting to enter the double barrier.
type entrance struct {
	*claim
	count int
	gate  *gate
}

func (p *entrance) ready() string { return p.dir + "/" + readyName }

// awaitRound blocks until the double barrier opens for the participant, and returns its round: the
// group of participants that enter together. A round is identified by the zxid of the first "ready"
// znode created after the participant's znode. All participants that are older than that zxid
// belong to it.
func (p *entrance) awaitRound(ctx context.Context) (tiers.Zxid, error) {
	for {
		round, err := p.checkRound(ctx)
		switch {
		case ctx.Err() != nil && err != nil:
			return 0, p.canceledError(ctx, err)
		case err != nil && !retry.Transient(err):
			return 0, err
		case err != nil:
			if err := p.waitToRetry(ctx, err); err != nil {
				return 0, err
			}
			continue
		case round != 0:
			return round, nil
		}
		p.attempts.Reset()
		// Each arriving participant checks whether all have arrived, so waiting participants need
		// to watch only the "ready" znode.
		select {
		case <-p.gate.wake:
		case <-recheckTimer():
		case <-p.ctx.Done():
			return 0, context.Cause(p.ctx)
		case <-ctx.Done():
			return 0, p.canceledError(ctx, nil)
		}
	}
}

// checkRound checks whether enough participants have arrived at the double barrier. It returns the
// zxid that identifies their group, or 0 if too few have.
func (p *entrance) checkRound(ctx context.Context) (tiers.Zxid, error) {
	if round := p.gate.firstOpenAfter(p.created); round != 0 {
		return round, nil
	}
	view, err := p.tier.Read(ctx, tiers.Query{Path: p.dir, Want: tiers.WantChildren})
	if errors.Is(err, tiers.ErrNoNode) {
		err = nil // the participant's own znode is missing too, which is handled below
	}
	if err != nil {
		return 0, err
	}
	if !slices.Contains(view.Children, p.names[0]) {
		p.lose(Deleted, nil)
		return 0, context.Cause(p.ctx)
	}
	if len(participants(view.Children)) < p.count {
		return 0, nil
	}
	round, err := p.ensureReady(ctx)
	if err != nil {
		return 0, err
	}
	if first := p.gate.firstOpenAfter(p.created); first != 0 && first < round {
		// An earlier "ready" znode has already admitted this group of participants, and they may be
		// leaving. Delete the redundant one.
		p.session.Go(func(ctx context.Context) { _ = dropReady(ctx, p.tier, p.dir, round) })
		return first, nil
	}
	return round, nil
}

// ensureReady opens the double barrier: it ensures that a "ready" znode newer than the participant
// exists, and returns its zxid.
func (p *entrance) ensureReady(ctx context.Context) (tiers.Zxid, error) {
	view, err := p.tier.Read(ctx, tiers.Query{Path: p.ready(), Want: tiers.WantStat})
	make := ephemeral(p.dir, readyName, []byte{}, tiers.Ephemeral)
	ops := []tiers.Op{make}
	switch {
	case err == nil && view.Stat.Czxid > p.created:
		return view.Stat.Czxid, nil
	case err == nil: // "ready" is left over from an earlier round: recreate it to wake the waiters
		ops = []tiers.Op{steps.Delete(p.ready()), make}
	case !errors.Is(err, tiers.ErrNoNode):
		return 0, err
	}
	receipt, err := tiers.Do(ctx, p.tier, tiers.Txn{Session: p.session.ID(), Ops: ops})
	switch {
	case err == nil:
		return receipt.Results[len(ops)-1].Stat.Czxid, nil
	case errors.Is(err, tiers.ErrUnknownOutcome):
		if err := steps.Settle(ctx, p.tier, p.session.ID(), p.dir, err); err != nil {
			return 0, err
		}
		return 0, retry.NoEffect(ctx, err) // makes the caller retry
	case errors.Is(err, tiers.ErrNodeExists), errors.Is(err, tiers.ErrNoNode):
		return 0, tiers.ErrUnavailable // lost a race; makes the caller retry
	}
	return 0, err
}

// dropReady closes the double barrier by deleting its "ready" znode, unless a later group of
// participants created it. It retries transient errors until ctx is done.
func dropReady(ctx context.Context, t tiers.Tier, dir string, round tiers.Zxid) error {
	path := dir + "/" + readyName
	return retry.Do(ctx, retry.Transient, func() error {
		view, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat})
		if err == nil && view.Stat.Czxid <= round {
			err = steps.Apply(ctx, t, steps.Delete(path))
		}
		return steps.IgnoreMissing(err)
	})
}

// dropUnusedReady closes the double barrier if the participant, whose call has failed, was its
// last. It runs in the background, after the deletion of the participant's znode.
func (c *claim) dropUnusedReady() {
	cleanup.Start(c.session, c.cleanupPath(), func(ctx context.Context) error {
		view, err := c.tier.Read(ctx, tiers.Query{Path: c.dir, Want: tiers.WantChildren})
		if err != nil || !slices.Equal(view.Children, []string{readyName}) {
			return err
		}
		return dropReady(ctx, c.tier, c.dir, view.Zxid)
	})
}

// participants returns the sorted children of a double barrier's znode, except for the "ready"
// znode.
func participants(children []string) []string {
	return slices.DeleteFunc(slices.Sorted(slices.Values(children)),
		func(child string) bool { return child == readyName })
}
