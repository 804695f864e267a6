package discovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/internal/servicedir"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

const (
	// closePatience bounds how long Close waits for the tier.
	closePatience = 5 * time.Second
	// handOverTime is how long a registration that has vanished may be on its way to another owner,
	// where that takes two steps. It is less than noticeTime.
	handOverTime = 500 * time.Millisecond
	// lastWordTime is how long a znode shows its last word where that is a step of its own: else
	// watchers at other members could hear of both steps as one, and of the deletion alone.
	lastWordTime = 100 * time.Millisecond
)

// wanted is what the znode is to be.
type wanted struct {
	there  bool
	data   []byte
	change uint64 // the number of the change that data belongs to
}

// keep makes the znode exist under the present session, with the present data, when the instance
// is to be registered, and not exist otherwise.
func (r *Registration) keep(ctx context.Context) error {
	r.mu.Lock()
	want := wanted{there: r.ill == nil, data: r.is.Data, change: r.change}
	r.mu.Unlock()
	var err error
	if want.there {
		err = r.enter(ctx, &want)
	} else {
		err = r.remove(ctx, nil)
	}
	if err != nil {
		r.bell.doubt()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = err
	r.registered = want.there && err == nil
	close(r.step)
	r.step = make(chan struct{})
	return err
}

// enter returns when the znode exists, belongs to the present session and has the data, and is
// watched.
func (r *Registration) enter(ctx context.Context, want *wanted) error {
	s, err := r.node.Session(ctx)
	if err != nil {
		return err
	}
	if r.watch == nil { // what follows comes behind it, and need not wait for it
		r.watch = r.tier.Follow(context.WithoutCancel(ctx), tiers.Query{
			Path: r.path, Want: tiers.WantNothing, Session: s.ID(),
			Watch: &tiers.WatchSpec{Watcher: &r.bell, Scope: tiers.ScopePersistent},
		}, nil)
	}
	if err := r.own(ctx, s, want); err != nil {
		return err
	}
	if _, err = r.watch.Wait(ctx); err == nil {
		return nil
	}
	if ctx.Err() != nil { // it is registered, and the next step looks after the watch
		r.bell.doubt()
		return nil
	}
	// A read can fail for its route's reasons, such as its age. A watch needs none.
	if err = r.tier.AddWatch(r.path, tiers.ScopePersistent, &r.bell); err != nil {
		return err
	}
	r.watch = tiers.Completed(tiers.Receipt{}, nil)
	r.bell.doubt()
	return nil
}

// unwatch ends the watch, also if it is still to begin.
func (r *Registration) unwatch() {
	if r.watch != nil {
		r.watch.Then(func(tiers.Receipt, error) {
			r.tier.Unwatch(&r.bell, "", tiers.ScopeAny)
		})
	}
}

// look reads how the znode is now.
func (r *Registration) look(ctx context.Context) (tiers.View, error) {
	r.bell.look()
	return r.tier.Read(ctx, tiers.Query{Path: r.path, Want: tiers.WantStat})
}

// known is how the znode is, without a look if that is not needed.
func (r *Registration) known(ctx context.Context, s *session.Session) (tiers.View, error) {
	switch {
	case r.session == nil && len(r.past) == 0:
		// Most likely nothing is there: to create it tells.
		return tiers.View{}, tiers.ErrNoNode
	case r.session == s && r.there && !r.bell.hasNews():
		return tiers.View{Stat: r.seen}, nil
	}
	return r.look(ctx)
}

// own returns when the znode exists, belongs to s and has the data.
func (r *Registration) own(ctx context.Context, s *session.Session, want *wanted) error {
	owned := r.session == s // the znode was there under s
	for view, err := r.known(ctx, s); ; view, err = r.look(ctx) {
		owner := view.Stat.EphemeralOwner
		_, ours := r.past[owner]
		switch {
		case err == nil && owner == s.ID():
			r.session, r.there = s, true
			if r.has(want) {
				return r.listenToOthers(ctx, want, &view.Stat)
			}
			var done bool
			if done, err = r.write(ctx, s, want, view.Stat.Version); done {
				return nil
			}
		case err == nil && owner == 0:
			return &tiers.OpError{Op: "register", Path: r.path,
				Err: fmt.Errorf("%w and is not ephemeral: delete it", tiers.ErrNodeExists)}
		case err == nil && owned && !ours:
			return fmt.Errorf("%s: %w", r.path, ErrReplaced)
		case err == nil:
			err = r.takeOver(ctx, s, want)
		case errors.Is(err, tiers.ErrNoNode) && r.there && !r.tier.Contract(r.path).Multi:
			// Who takes it over deletes it first. To create it now would be to fight.
			r.there, err = false, nil
			if retry.Sleep(ctx, handOverTime) != nil {
				return context.Cause(ctx)
			}
		case errors.Is(err, tiers.ErrNoNode):
			var done bool
			if done, err = r.create(ctx, s, want); done {
				r.session, r.there = s, true
				return nil
			}
		}
		if errors.Is(err, tiers.ErrUnknownOutcome) {
			err = steps.Settle(ctx, r.tier, s.ID(), r.path)
		}
		if err != nil {
			return err
		}
	}
}

// has tells whether the znode has been written with what is wanted.
func (r *Registration) has(want *wanted) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.written == want.change
}

// wrote notes that the znode has what is wanted.
func (r *Registration) wrote(want *wanted) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written = want.change
}

// submit makes the znode's data what is wanted, by op, and notes how it is then. It returns false
// if that is to be looked at again.
func (r *Registration) submit(
	ctx context.Context, s *session.Session, want *wanted, op tiers.Op,
) (bool, error) {
	r.bell.expect(want.data)
	done, err := tiers.Do(ctx, r.tier, tiers.Txn{Session: s.ID(), Ops: []tiers.Op{op}})
	r.bell.written()
	if err != nil {
		return false, err
	}
	r.wrote(want)
	r.seen = done.Results[0].Stat
	return r.seen.EphemeralOwner == s.ID(), nil
}

// write changes the znode's data. version is what keeps it from changing another session's, where
// the tier compares versions. It returns false if the znode is to be looked at again.
func (r *Registration) write(
	ctx context.Context, s *session.Session, want *wanted, version int32,
) (bool, error) {
	if !r.tier.Contract(r.path).Conditional {
		version = tiers.AnyVersion
	}
	done, err := r.submit(ctx, s, want, tiers.Op{Kind: tiers.OpSetData, Path: r.path,
		Data: want.data, Version: version})
	if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrBadVersion) {
		return false, nil
	}
	return done, err
}

// create makes the znode. It returns false if it is to be looked at whose that is.
func (r *Registration) create(
	ctx context.Context, s *session.Session, want *wanted,
) (bool, error) {
	done, err := r.submit(ctx, s, want, r.createOp(want))
	switch {
	case errors.Is(err, tiers.ErrNodeExists):
		return false, nil
	case errors.Is(err, tiers.ErrNoNode):
		return false, servicedir.Create(ctx, r.tier, steps.Parent(r.path))
	}
	return done, err
}

// takeOver replaces the znode by one of s: in one txn where the tier has such, so that watchers
// never see the instance gone.
func (r *Registration) takeOver(ctx context.Context, s *session.Session, want *wanted) error {
	txn := tiers.Txn{Session: s.ID(), Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: r.path,
		Version: tiers.AnyVersion}}}
	whole := r.tier.Contract(r.path).Multi
	if whole {
		txn.Ops = append(txn.Ops, r.createOp(want))
	}
	_, err := tiers.Do(ctx, r.tier, txn)
	switch {
	case err == nil && whole:
		r.wrote(want)
	case errors.Is(err, tiers.ErrNoNode):
		return nil
	}
	return err
}

func (r *Registration) createOp(want *wanted) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: r.path, Data: want.data, Mode: tiers.Ephemeral,
		ACL: tiers.OpenACL}
}

// remove returns when the znode does not exist, or belongs to somebody else. last is what it says
// before it goes, if not nil.
func (r *Registration) remove(ctx context.Context, last []byte) error {
	if r.session == nil {
		return nil
	}
	for {
		view, err := r.tier.Read(ctx, tiers.Query{Path: r.path, Want: tiers.WantStat})
		_, ours := r.past[view.Stat.EphemeralOwner]
		switch {
		case errors.Is(err, tiers.ErrNoNode):
			r.there = false
			return nil
		case err == nil && !ours && view.Stat.EphemeralOwner != r.session.ID():
			return nil
		case err == nil:
			err = r.delete(ctx, last)
		}
		switch {
		case errors.Is(err, tiers.ErrSessionExpired):
			return nil // the znode ends with it
		case errors.Is(err, tiers.ErrUnknownOutcome):
			err = steps.Settle(ctx, r.tier, r.session.ID(), r.path)
		case errors.Is(err, tiers.ErrNoNode):
			r.there = false
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// delete deletes the znode, after a last word.
func (r *Registration) delete(ctx context.Context, last []byte) error {
	txn := tiers.Txn{Session: r.session.ID(), Ops: []tiers.Op{
		{Kind: tiers.OpSetData, Path: r.path, Data: last, Version: tiers.AnyVersion},
		{Kind: tiers.OpDelete, Path: r.path, Version: tiers.AnyVersion},
	}}
	switch {
	case last == nil:
		txn.Ops = txn.Ops[1:]
	case !r.tier.Contract(r.path).Multi:
		// Without its last word, it only looks as if it had been lost.
		_, _ = tiers.Do(ctx, r.tier, tiers.Txn{Session: txn.Session, Ops: txn.Ops[:1]})
		_ = retry.Sleep(ctx, lastWordTime)
		txn.Ops = txn.Ops[1:]
	}
	_, err := tiers.Do(ctx, r.tier, txn)
	return err
}

// leave removes the znode, for Close. Callers learn that it goes on purpose.
func (r *Registration) leave() error {
	ctx, cancel := context.WithTimeout(context.Background(), closePatience)
	defer cancel()
	word := r.lastWord()
	return retry.Do(ctx, steps.Retryable, func() error { return r.remove(ctx, word) })
}

// lastWord is what the znode says before it goes; nil if callers have heard it already, or if the
// data is in a form of its own.
func (r *Registration) lastWord() []byte {
	r.mu.Lock()
	last, written := r.is.clone(), r.written == r.change
	r.mu.Unlock()
	drains := last.State == Draining
	if last.Data != nil || drains && written && time.Since(last.Since) >= lastWordTime {
		return nil
	}
	if !drains {
		last.State, last.Since, last.By, last.Why = Draining, time.Now(), "", "closed"
	}
	if last.complete(&last, r.service, r.born) != nil {
		return nil
	}
	return last.Data
}
