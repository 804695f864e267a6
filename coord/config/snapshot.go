package config

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Snapshot holds the values of a [Group] as of one state of the cluster. It is immutable. Read it
// with [Value.In].
type Snapshot struct {
	values map[reporter]any // *T for each *Value[T]
}

// In returns the value as it was in snapshot s. If s is nil, or the Value did not belong to the
// Group when the snapshot was taken, In is the same as Load. As with Load, the caller must not
// modify the maps and slices of the result.
func (v *Value[T]) In(s *Snapshot) T {
	if s == nil {
		return v.Load()
	}
	if t, ok := s.values[v].(*T); ok {
		return *t
	}
	return v.Load()
}

// Snapshot returns the group's values such that every release, staged or not, is visible either
// completely or not at all. Separate calls to Load have no such guarantee, and neither do values
// on eventual routes. Missing, deleted and expired values are the same as for Load.
//
// While no value has changed, Snapshot returns the previous result from memory. After a change it
// waits for the other values to catch up and confirms them with reads that require a quorum.
//
// If no quorum responds within a second, or within half of the time that ctx leaves, Snapshot
// succeeds if all values match one local state, such as an agent's saved cache. That requires that
// every value has been read, and that none is staged or has an update pending.
//
// Snapshot fails if ctx expires first, if a read is denied, if a document is invalid
// (*DecodeError), or if the application has rejected part of a staged release. Earlier snapshots
// remain usable. A staged value is returned only after it has passed its [WithHealth] check.
func (g *Group) Snapshot(ctx context.Context) (*Snapshot, error) {
	if err := ctxerr.Of(ctx); err != nil {
		return nil, wrapReadError("snapshot", err)
	}
	var s *Snapshot
	err := retry.Do(ctx, retry.Transient, func() (err error) {
		s, err = g.trySnapshot(ctx)
		return err
	})
	if err != nil {
		return nil, wrapReadError("snapshot", err)
	}
	return s, nil
}

var (
	errCatchingUp    = fmt.Errorf("%w: some values of the configuration group have not received the latest change yet", tiers.ErrUnavailable)
	errStageRejected = fmt.Errorf("%w: the application rejected the staged value", tiers.ErrBadValue)
)

// cachedSnapshot returns the previous snapshot, or nil if any value has changed since.
func (g *Group) cachedSnapshot() *Snapshot {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.snapshot == nil {
		return nil
	}
	for v := range g.values {
		if g.snapshot.values[v] != v.loadPointer() {
			return nil
		}
	}
	return g.snapshot
}

// trySnapshot captures all values and then verifies that each is still current. If so, all of
// them were current at the instant between the two passes. Watch events are not sufficient,
// because an agent's cache does not order the events of different paths.
func (g *Group) trySnapshot(ctx context.Context) (*Snapshot, error) {
	if s := g.cachedSnapshot(); s != nil {
		return s, nil
	}
	select {
	case g.snapshotting <- struct{}{}:
		defer func() { <-g.snapshotting }()
	case <-ctx.Done():
		return nil, ctxerr.Of(ctx)
	}
	if s := g.cachedSnapshot(); s != nil {
		return s, nil
	}
	g.mu.Lock()
	values := slices.Collect(maps.Keys(g.values))
	g.mu.Unlock()
	s := &Snapshot{values: make(map[reporter]any, len(values))}
	var captures []capture // of the values in the replicated tree
	for _, v := range values {
		c := v.capture()
		s.values[v] = c.value
		if c.ordered {
			captures = append(captures, c)
		}
	}
	// Capture the values again, and fail if any has changed or has an update pending. A change to a
	// rollout marks all values as pending before any of them applies it, so a snapshot cannot
	// contain half of a release. A value that could not read the plan may lack its part of one.
	staged := anyStaged(captures)
	for i := range captures {
		c := &captures[i]
		now := c.source.capture()
		if c.pending || now.pending || now.value != c.value || staged && c.known.stage.unknown {
			return nil, errors.Join(errCatchingUp, c.known.failed)
		}
	}
	if err := g.verify(ctx, captures); err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.snapshot = s
	return s, nil
}

// verifyRollouts checks that no staged value hides a write that followed the start of its rollout.
// That write may belong to a release whose other values are visible. The controller rolls such a
// rollout back at its next check, which ends the error.
func (g *Group) verifyRollouts(ctx context.Context, captures []capture) error {
	starts := make(map[string]tiers.Zxid) // by release
	for i := range captures {
		path, state := captures[i].path, &captures[i].known.stage
		if state.value == nil {
			continue
		}

		name := state.value.release
		if starts[name] == 0 {
			view, err := g.plans.tier.Read(ctx,
				tiers.Query{Path: stage.ValuesPath + "/" + name, Want: tiers.WantStat, Fresh: true})
			if errors.Is(err, tiers.ErrNoNode) { // the rollout has ended
				return fmt.Errorf("%s: %w", path, errCatchingUp)
			} else if err != nil {
				return err
			}
			starts[name] = view.Stat.Czxid
		}

		deleted := state.base == 0 && !state.value.created
		if deleted || state.base > starts[name] {
			return fmt.Errorf("%s: %w: the value has changed during the rollout of release %s, which has not been rolled back yet", path, tiers.ErrUnavailable, name)
		}
	}
	return nil
}

// anyStaged reports whether this host is a canary for any of the captured values.
func anyStaged(captures []capture) bool {
	return slices.ContainsFunc(captures, func(c capture) bool {
		return c.known.stage.value != nil || c.known.stage.rejected
	})
}

// stageState records whether the last read of a value returned a rollout's new value instead of the
// znode's data.
type stageState struct {
	value    *stagedValue // identifies the staged value; nil if the value is not staged
	base     tiers.Zxid   // if staged, the znode's Mzxid, or 0 if it did not exist
	rejected bool         // this host is in the stage, but uses the previous value
	unknown  bool         // the plan could not be read, so the other fields may be outdated
}

func (s *stagedTier) stageState() stageState {
	if s.shown != nil {
		return stageState{value: s.shown, base: s.shown.under, unknown: s.planFailed}
	}
	return stageState{rejected: s.canary.state() == canaryRejected, unknown: s.planFailed}
}

// checkResult is the outcome of the health and metric checks of a staged value.
type checkResult struct {
	value    *stagedValue
	rejected bool
}

// capture is the state of a Value at one instant.
type capture struct {
	source     reporter
	path       string
	identities []tiers.Identity

	value   any // *T
	known   known
	ordered bool // the path is in the replicated tree
	pending bool // a notification has not been processed yet
}

// loadPointer returns the *T that Load uses. If the application has rejected the new value of a
// rollout, it returns a nil pointer instead, which invalidates the Group's cached snapshot.
func (v *Value[T]) loadPointer() any {
	if c := v.checked.Load(); c != nil && c.rejected {
		return (*T)(nil)
	}
	return v.current.Load()
}

func (v *Value[T]) capture() capture {
	ordered := v.tier.Contract(v.path).ReplicatedZxids
	v.mu.Lock()
	defer v.mu.Unlock()
	return capture{
		source: v, path: v.path, identities: v.identities, value: v.current.Load(), known: v.known,
		ordered: ordered, pending: v.known.due || v.watcher.dirty.Load(),
	}
}

// verify checks that the captured value c still matches its znode, given the result of a read that
// required a quorum.
func (v *Value[T]) verify(c *capture, view *tiers.View, err error) error {
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return err
	}
	k := &c.known
	current := k.matches(view, err)
	if k.stage.value != nil {
		current = view.Stat.Mzxid == k.stage.base
	}
	switch {
	case !current:
		v.watcher.Notify(tiers.Event{}) // agents may receive no events for protected znodes
		return fmt.Errorf("%s: %w", v.path, errCatchingUp)
	case k.stage.rejected:
		return fmt.Errorf("%s: %w", v.path, errStageRejected)
	case k.deleted == nil && k.bad != nil:
		return k.bad
	case k.stage.value != nil:
		return v.verifyHealth(k.stage.value)
	}
	return nil
}

// verifyHealth keeps a rollout's new value out of snapshots: it fails if the application has
// rejected the value or has not checked its health yet.
func (v *Value[T]) verifyHealth(staged *stagedValue) error {
	c := v.checked.Load()
	switch checked := c != nil && c.value == staged; {
	case checked && c.rejected:
		return fmt.Errorf("%s: %w", v.path, errStageRejected)
	case !checked && v.health != nil:
		v.watcher.wake.Set()
		return fmt.Errorf("%s: %w: the application's health check has not returned a result yet", v.path, tiers.ErrUnavailable)
	}
	return nil
}
