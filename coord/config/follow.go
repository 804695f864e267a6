package config

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

// readTimeout limits each background read. The limit is shorter if the value is about to become
// stale.
const readTimeout = 10 * time.Second

// localReadTimeout limits the first read of a Bind whose deadline has already passed.
const localReadTimeout = 50 * time.Millisecond

// initialRead performs the first read for Bind, retrying transient errors until ctx is done.
func (v *Value[T]) initialRead(ctx context.Context) error {
	if v.hasDefault && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		// Bind will succeed, and must not use the default if the value is in local memory.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), localReadTimeout)
		defer cancel()
	}
	var attempts retry.Attempts
	for {
		err := v.read(ctx)
		if err == nil {
			v.mu.Lock()
			bad := v.known.bad
			v.mu.Unlock()
			if bad != nil && v.staging.shown != nil {
				v.staging.rejectStaged(ctx, bad)
				continue
			}
			if v.hasDefault {
				return nil
			}
			return bad
		}
		if err = attempts.Retry(ctx, retry.Transient, err); err == nil {
			continue
		}
		if v.hasDefault && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return nil // use the default; run keeps retrying
		}
		return ctxerr.Add(ctx, err)
	}
}

// run reloads the value on each watch event, and polls to confirm that it is current. After Bind
// has returned, only run reads the znode and notifies subscribers. Close waits for it.
func (v *Value[T]) run(ctx context.Context, was notifiedState) {
	defer close(v.done)
	defer close(v.changed)
	defer v.tier.Unwatch(v.watcher, "", tiers.ScopeAny)
	defer v.cancelDownload()
	defer v.passes.Wait()
	wait := func(ctx context.Context, retryAfter time.Duration) { v.waitForChange(ctx, retryAfter, was) }
	wait(ctx, 0) // Bind has just read the value
	if ctx.Err() != nil {
		return
	}
	loop := notify.Loop{Wait: wait}
	_ = loop.Run(ctx, func() (bool, error) { // ends only with ctx
		err := v.refresh(ctx)
		v.expire()
		was = v.notifyChanges(was)
		v.reportHealth(ctx)
		return false, err
	})
}

// pollInterval returns the average time between freshness checks.
func (v *Value[T]) pollInterval() time.Duration { return v.staleAfter() / 5 }

// nextPollDelay returns the time until the next check that the value is current, with jitter to
// spread the load of many clients. A check by one value of a node covers the others, so the delay
// counts from the latest such check, whichever value made it.
func (v *Value[T]) nextPollDelay() time.Duration {
	earliest := v.pollInterval() * 3 / 4
	v.mu.Lock()
	defer v.mu.Unlock()
	if age := v.known.age(time.Now()); age < earliest {
		earliest -= age
	}
	return align.Batch(earliest, v.pollInterval()/2)
}

// timeUntilStale returns the time until the value becomes stale or exceeds its WithMaxAge limit,
// but at most the given duration. If both have already happened, it returns the given duration.
func (v *Value[T]) timeUntilStale(otherwise time.Duration) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	if d := v.known.left(time.Now(), v.staleAfter(), v.maxAge); d > 0 {
		return min(d, otherwise)
	}
	return otherwise
}

// waitForChange blocks until the znode should be read again: its watch fires, the value is about to
// become stale, or the poll interval passes. A non-zero retryAfter replaces the poll interval.
// While it waits, the checks of other values can postpone the poll.
func (v *Value[T]) waitForChange(ctx context.Context, retryAfter time.Duration, was notifiedState) {
	timeout := retryAfter
	if timeout == 0 {
		timeout = v.nextPollDelay()
	}
	v.timer.Reset(v.timeUntilStale(timeout))
	defer v.timer.Stop()

	v.mu.Lock()
	v.idle = retryAfter == 0 && v.staging.canary == nil // a canary reports its health at each poll
	v.notified = was
	v.mu.Unlock()

	_ = v.watcher.wake.Wait(ctx) // callers check ctx

	v.mu.Lock()
	v.idle = false
	v.mu.Unlock()
}

// read reads the znode and updates the value. A missing znode is not an error.
func (v *Value[T]) read(ctx context.Context) error {
	tree := treeOf(v.tier.Contract(v.path))
	v.mu.Lock()
	k := &v.known
	k.due = v.watcher.dirty.Swap(false) || k.due
	v.lastDirectRead, v.doubted = time.Now(), false
	unchanged := k.at != 0 && !k.due && k.failed == nil && k.deleted == nil && k.tree == tree
	at := k.at
	v.mu.Unlock()

	// The metadata suffices to confirm an unchanged value.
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

	// Fetch the document without the mutex, because a large one is downloaded here.
	begun = time.Now()
	view, err := v.tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantData})
	asOf := begun.Add(-view.Staleness)
	var doc []byte
	if err == nil {
		doc, err = v.document(ctx, view.Data)
	}
	missing := errors.Is(err, tiers.ErrNoNode)
	if missing {
		v.cancelDownload()
	}

	v.mu.Lock()
	k.stage = v.staging.stageState()
	overtaken := missing && k.at != at // Set or Update has stored a value during the read
	restored := false
	if err == nil || missing && !overtaken {
		restored = v.trackStage()
	}
	switch {
	case err == nil:
		k.due = false
		v.applyData(doc, &view.Stat, tree, asOf)
		if _, is := large.Size(v.path, view.Data); is && k.at == view.Stat.Mzxid {
			k.manifest = view.Data
		}
	case overtaken:
		k.due, missing, err = true, false, errRecreated
	case missing:
		v.applyAbsence(err, tree, asOf)
		err = nil
	default:
		k.failed = err
	}
	if restored && v.expired == nil && v.current.Load() != v.good {
		v.publish(v.good)
	}
	undecided, held := missing && k.due, k.at
	if k.tree != tree {
		held = 0 // zxids of different trees are not comparable
	}
	v.mu.Unlock()

	if undecided {
		return v.resolveDeletion(ctx, tree, held, view.Zxid)
	}
	return err
}

// applyAbsence records that a read has failed with err because the znode is missing. It sets
// known.due if resolveDeletion must follow. The caller must hold v.mu.
func (v *Value[T]) applyAbsence(err error, tree treeID, asOf time.Time) {
	k := &v.known
	k.confirm(asOf)
	if k.at != 0 { // a znode that has never existed does not count as deleted
		k.deleted = err
	}
	if k.deleted != nil && k.tree.generation != tree.generation {
		k.kept = true // another cluster's history does not explain the deletion
	}
	// Only the replicated tree has releases, and a staged deletion is not in the history yet.
	k.due = k.deleted != nil && !k.kept && tree.tier == "" && k.stage.value == nil
	v.renew()
}

// applyData decodes data and makes it the current value, unless it is invalid or older than the
// data already applied. The caller must hold v.mu.
func (v *Value[T]) applyData(data []byte, stat *tiers.Stat, tree treeID, asOf time.Time) {
	k := &v.known
	k.confirm(asOf)
	defer v.renew()
	if k.tree == tree && stat.Mzxid < max(k.at, k.rolledBack) {
		return
	}
	same := k.at != 0 && bytes.Equal(data, k.data)
	k.tree, k.at, k.data, k.manifest, k.deleted = tree, stat.Mzxid, data, nil, nil
	k.kept, k.rolledBack = false, 0
	if same {
		return
	}
	next := v.newTarget()
	err := v.decode(data, next)
	if err == nil {
		err = v.override(next)
	}
	if err != nil {
		k.bad = &DecodeError{Path: v.path, Version: stat.Version, Err: err}
		return
	}
	k.bad, v.good = nil, next
	if v.expired == nil {
		v.publish(next)
	}
}

// resetToDefault discards the znode's data and reverts to the default value. The caller must hold
// v.mu.
func (v *Value[T]) resetToDefault() {
	if k := &v.known; k.at != 0 {
		k.at, k.data, k.manifest, k.bad, k.deleted, k.kept = 0, nil, nil, nil, nil, false
		v.good = v.initialValue()
		if v.expired == nil {
			v.publish(v.good)
		}
	}
	v.renew()
}

// publish makes next the value that Load returns. The caller must hold v.mu.
func (v *Value[T]) publish(next *T) {
	v.generation++
	v.current.Store(next)
}

// isExpired reports whether the value is older than WithMaxAge allows. The caller must hold v.mu.
func (v *Value[T]) isExpired(now time.Time) bool {
	return v.maxAge != 0 && v.known.age(now) >= v.maxAge
}

// renew replaces the WithMaxAge fallback with the last valid value once that value is fresh again.
// The caller must hold v.mu.
func (v *Value[T]) renew() {
	if v.expired != nil && !v.isExpired(time.Now()) {
		v.expired = nil
		v.publish(v.good)
	}
}

// expire switches Load to the fallback value if the value is older than WithMaxAge allows.
func (v *Value[T]) expire() {
	v.mu.Lock()
	good, old := v.good, v.isExpired(time.Now())
	done := v.expired == good
	v.mu.Unlock()
	if !old || done || v.fallback == nil {
		return
	}
	instead := v.fallback(*good)
	v.mu.Lock()
	defer v.mu.Unlock()
	// Publish the fallback only if the value was not refreshed while the fallback was being
	// computed.
	if v.good == good && v.isExpired(time.Now()) {
		v.expired = good
		v.publish(&instead)
	}
}

// notifiedState is the state of a Value at the time of its last notification.
type notifiedState struct {
	generation uint64
	errorState errorState
	expired    bool
}

func (v *Value[T]) state() notifiedState {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.stateAt(time.Now())
}

// stateAt is like state, but the caller must hold v.mu.
func (v *Value[T]) stateAt(now time.Time) notifiedState {
	problem, _ := v.known.errorState(v.path, now, v.staleAfter())
	return notifiedState{v.generation, problem, v.isExpired(now)}
}

// notifyChanges signals the Changed channel and calls the OnChange callbacks if the Value's state
// differs from the given previous state. It returns the current state.
func (v *Value[T]) notifyChanges(was notifiedState) (now notifiedState) {
	now = v.state()
	if now != was {
		v.changed.Set()
	}
	if now.generation != was.generation {
		v.subscribers.notify(v.current.Load())
	}
	return now
}
