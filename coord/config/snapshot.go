package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Snapshot holds the values of a [Group] as of one state of the cluster. It is immutable. Read it
// with [Value.In].
type Snapshot struct {
	values map[reporter]any // *T for each *Value[T]
}

// In returns the value as it was in snapshot s. If the Value did not belong to the Group when the
// snapshot was taken, In is the same as Load. As with Load, the caller must not modify the maps and
// slices of the result.
func (v *Value[T]) In(s *Snapshot) T {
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
// waits for the other values to catch up and confirms each with a read that requires a quorum.
// It fails if ctx expires first, if a read is denied, if a document is invalid (*DecodeError), or
// if the application has rejected part of a staged release. Earlier snapshots remain usable.
// A staged value is returned only after it has passed its [WithHealth] check.
func (g *Group) Snapshot(ctx context.Context) (*Snapshot, error) {
	if err := ctxerr.Of(ctx); err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	var s *Snapshot
	err := retry.Do(ctx, retry.Transient, func() (err error) {
		s, err = g.trySnapshot(ctx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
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
	captures := make([]capture, len(values))
	for i, v := range values {
		captures[i] = v.capture()
	}
	// Capture the values again, and fail if any has changed or has an update pending. A change to a
	// rollout marks all values as pending before any of them applies it, so a snapshot cannot
	// contain half of a release.
	for i, v := range values {
		c := &captures[i]
		if now := v.capture(); c.ordered && (c.pending || now.pending || now.value != c.value) {
			return nil, errors.Join(errCatchingUp, c.known.failed)
		}
	}
	s := &Snapshot{values: make(map[reporter]any, len(values))}
	// Verify missing znodes first. A version that is still current has been so since its capture,
	// but a znode can be missing again, after a release and its rollback.
	for _, missing := range []bool{true, false} {
		for i, v := range values {
			if captures[i].known.isMissing() != missing {
				continue
			}
			if err := v.verify(ctx, &captures[i]); err != nil {
				return nil, err
			}
			s.values[v] = captures[i].value
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.snapshot = s
	return s, nil
}

// stageState records whether the last read of a value returned a rollout's new value instead of the
// znode's data.
type stageState struct {
	value    *stagedValue // identifies the staged value; nil if the value is not staged
	base     tiers.Zxid   // if staged, the znode's Mzxid, or 0 if it did not exist
	rejected bool         // this host is in the stage, but uses the previous value
}

func (s *stagedTier) stageState() stageState {
	if s.shown != nil {
		return stageState{value: s.shown, base: s.shown.under}
	}
	return stageState{rejected: s.canary.state() == canaryRejected}
}

// checkResult is the outcome of the health and metric checks of a staged value.
type checkResult struct {
	value    *stagedValue
	rejected bool
}

// capture is the state of a Value at one instant.
type capture struct {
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
	return capture{v.current.Load(), v.known, ordered, v.known.due || v.watcher.dirty.Load()}
}

// verify checks that the captured value c still matches its znode, using a read that requires a
// quorum.
func (v *Value[T]) verify(ctx context.Context, c *capture) error {
	if !c.ordered {
		return nil
	}
	view, err := v.tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantStat, Fresh: true})
	missing := errors.Is(err, tiers.ErrNoNode)
	if err != nil && !missing {
		return err
	}
	k := &c.known
	current := view.Stat.Mzxid == k.at
	switch {
	case k.stage.value != nil:
		current = view.Stat.Mzxid == k.stage.base
	case k.isMissing():
		current = missing
	case !missing && view.Stat.Mzxid < k.at:
		// After a rollout, the Value remembers the zxid of the list of active rollouts rather than
		// that of its own znode. The zxids are then not comparable, so compare the data instead.
		view, err = v.tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantData, Fresh: true})
		current = err == nil && view.Stat.Mzxid < k.at &&
			(bytes.Equal(view.Data, k.data) || k.manifest != nil && bytes.Equal(view.Data, k.manifest))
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
