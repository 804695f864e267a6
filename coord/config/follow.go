package config

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// readTimeout bounds a read of a value that is old already.
const readTimeout = 10 * time.Second

// first is the read that Bind waits for.
func (v *Value[T]) first(ctx context.Context) error {
	var backoff retry.Backoff
	for {
		err := v.read(ctx)
		if err == nil {
			v.mu.Lock()
			bad := v.known.bad
			v.mu.Unlock()
			if bad != nil && v.trial.shown != nil {
				v.trial.refuse(ctx, bad)
				continue
			}
			if v.hasDefault {
				return nil
			}
			return bad
		}
		if ctx.Err() == nil && !steps.Retryable(err) {
			return err
		}
		if ctx.Err() == nil && backoff.Wait(ctx) == nil {
			continue
		}
		if v.hasDefault && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return nil // run goes on trying
		}
		return err
	}
}

// run reloads the value on each watch event, and polls to confirm that it is current. After Bind
// has returned, only run reads the znode and notifies subscribers. Close waits for it.
func (v *Value[T]) run(ctx context.Context, was told) {
	defer close(v.done)
	defer close(v.changed)
	defer v.tier.Unwatch(v.ear, "", tiers.ScopeAny)
	defer v.abandon()
	if v.waitForChange(ctx, 0); ctx.Err() != nil { // Bind has just read the value
		return
	}
	loop := notify.Loop{Wait: v.waitForChange}
	_ = loop.Run(ctx, func() (bool, error) { // ends only with ctx
		reading, cancel := context.WithTimeout(ctx, v.left(readTimeout))
		err := v.look(reading)
		cancel()
		v.expire()
		was = v.tell(was)
		v.reportHealth(ctx)
		return false, err
	})
}

// every is the time between two looks.
func (v *Value[T]) every() time.Duration { return v.doubt() / 5 }

// pace is the time until the next look. Those of many programs spread. It counts from what another
// value of the group has learned, if that is recent: it may be the last to ask for this one.
func (v *Value[T]) pace() time.Duration {
	d := v.every()*3/4 + rand.N(v.every()/2)
	v.mu.Lock()
	defer v.mu.Unlock()
	if age := v.known.age(time.Now()); age < v.every()*3/4 {
		return d - age
	}
	return d
}

// left is the time until the value becomes old by itself; at most, and if it is, otherwise.
func (v *Value[T]) left(otherwise time.Duration) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	if d := v.known.left(time.Now(), v.doubt(), v.maxAge); d > 0 {
		return min(d, otherwise)
	}
	return otherwise
}

// waitForChange blocks until the watch fires, the value is about to become stale, or the next read
// is due: after retryAfter if it is not zero, and otherwise at the next poll.
func (v *Value[T]) waitForChange(ctx context.Context, retryAfter time.Duration) {
	timeout := retryAfter
	if timeout == 0 {
		timeout = v.pace()
	}
	_ = v.ear.wake.WaitFor(ctx, v.left(timeout)) // callers check ctx
}

// read takes what the znode holds. Its error is that of the read; that the znode does not exist is
// none.
func (v *Value[T]) read(ctx context.Context) error {
	tree := treeOf(v.tier.Contract(v.path))
	v.mu.Lock()
	k := &v.known
	k.due = v.ear.heard.Swap(false) || k.due
	v.looked = time.Now()
	unchanged := k.at != 0 && !k.due && k.failed == nil && k.gone == nil && k.tree == tree
	at := k.at
	v.mu.Unlock()
	begun := time.Now()
	if unchanged {
		view, err := v.tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantStat})
		if err == nil && view.Stat.Mzxid == at {
			v.mu.Lock()
			defer v.mu.Unlock()
			k.confirm(begun.Add(-view.Staleness))
			v.renew()
			return nil
		}
	}
	begun = time.Now()
	view, err := v.tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantData})
	asOf := begun.Add(-view.Staleness)
	var doc []byte
	if err == nil {
		doc, err = v.document(ctx, view.Data)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	k.stage = v.trial.stageState()
	switch {
	case err == nil:
		k.due = false
		v.take(doc, &view.Stat, tree, asOf)
		if _, is := large.Size(v.path, view.Data); is && k.at == view.Stat.Mzxid {
			k.manifest = view.Data
		}
		return nil
	case errors.Is(err, errNever):
		k.due = false
		k.confirm(asOf)
		v.restart()
		return nil
	case errors.Is(err, tiers.ErrNoNode):
		k.due = false
		k.confirm(asOf)
		if v.hasDefault && k.tree.generation != tree.generation {
			v.restart() // the znode has never existed in the rebuilt cluster
			k.tree = tree
		}
		if k.at != 0 { // else it has not been there yet
			k.gone = err
		}
		v.renew()
		return nil
	}
	k.failed = err
	return err
}

// take makes data the value if it can be decoded, and if it is not older than what was taken
// before. Callers hold mu.
func (v *Value[T]) take(data []byte, stat *tiers.Stat, tree treeID, asOf time.Time) {
	k := &v.known
	k.confirm(asOf)
	defer v.renew()
	if k.tree == tree && stat.Mzxid < k.at {
		return
	}
	same := k.at != 0 && bytes.Equal(data, k.data)
	k.tree, k.at, k.data, k.manifest, k.gone = tree, stat.Mzxid, data, nil, nil
	if same {
		return
	}
	next := v.newTarget()
	err := v.codec.Decode(data, next)
	if err == nil {
		err = v.override(next)
	}
	if err != nil {
		k.bad = &DecodeError{Path: v.path, Version: stat.Version, Err: err}
		return
	}
	k.bad, v.good = nil, next
	if v.expired == nil {
		v.show(next)
	}
}

// restart forgets the value: it goes on with the default. Callers hold mu.
func (v *Value[T]) restart() {
	if k := &v.known; k.at != 0 {
		k.at, k.data, k.manifest, k.bad, k.gone = 0, nil, nil, nil, nil
		v.good = v.beginning()
		if v.expired == nil {
			v.show(v.good)
		}
	}
	v.renew()
}

// show makes next what Load returns. Callers hold mu.
func (v *Value[T]) show(next *T) {
	v.generation++
	v.current.Store(next)
}

// old tells whether the value is older than WithMaxAge allows. Callers hold mu.
func (v *Value[T]) old(now time.Time) bool {
	return v.maxAge != 0 && v.known.age(now) >= v.maxAge
}

// renew shows the good value again when it is no longer too old. Callers hold mu.
func (v *Value[T]) renew() {
	if v.expired != nil && !v.old(time.Now()) {
		v.expired = nil
		v.show(v.good)
	}
}

// expire puts what WithMaxAge says in the place of a value that has become too old.
func (v *Value[T]) expire() {
	v.mu.Lock()
	good, old := v.good, v.old(time.Now())
	done := v.expired == good
	v.mu.Unlock()
	if !old || done || v.then == nil {
		return
	}
	instead := v.then(*good)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.good == good && v.old(time.Now()) { // nothing was heard meanwhile
		v.expired = good
		v.show(&instead)
	}
}

// told is what run has notified of last.
type told struct {
	generation uint64
	trouble    trouble
	expired    bool
}

func (v *Value[T]) state() told {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	problem, _ := v.known.trouble(v.path, now, v.doubt())
	return told{v.generation, problem, v.old(now)}
}

// tell notifies of what has changed since was, and returns what is told now.
func (v *Value[T]) tell(was told) (now told) {
	now = v.state()
	if now != was {
		v.changed.Set()
	}
	if now.generation != was.generation {
		v.subscribers.tell(v.current.Load())
	}
	return now
}
