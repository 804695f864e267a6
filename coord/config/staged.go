package config

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/tiers"
)

// stagedTier wraps the tier of a Value to support rollouts. While this host is a canary, reads of
// the Value's path return the release's new ("staged") value instead of the znode's data. Reads
// with Query.Fresh and all writes go to the real znode.
//
// Its mutable fields belong to the goroutine that reads the value: first Bind, then run.
type stagedTier struct {
	tiers.Tier

	plans      *plans
	path       string
	host       stage.Host
	metrics    []metric         // registered with WithMetric
	identities []tiers.Identity // used to read the value
	watcher    *valueWatcher    // wakes the Value
	planDirty  atomic.Bool      // the plan may have changed since loadPlan

	planFailed bool // the most recent read of the plan has failed

	at     tiers.Zxid   // zxid of the loaded plan
	canary *canary      // tracks the release that changes path; nil if there is none
	closed *canary      // the canary that Unwatch has closed, or nil
	change int          // index of path in the changes of that release
	shown  *stagedValue // the staged value in use, or nil
	since  tiers.Zxid   // zxid of the plan that last changed shown
	// promoted is true if the staged value that was loaded last has been applied to all hosts.
	promoted bool

	generation uint32 // tiers.Contract.Generation of the fields above
}

// stagedValue is the new value that a canary host uses in place of the znode's data during a
// rollout.
type stagedValue struct {
	release string
	data    []byte
	deleted bool       // the release deletes the znode
	created bool       // the znode did not exist when the rollout began
	under   tiers.Zxid // the real znode's Mzxid, or 0 if it does not exist
	list    int32      // the real znode's ACL version
}

func newStagedTier(node Node, t tiers.Tier, path string, e *valueWatcher) *stagedTier {
	s := &stagedTier{Tier: t, path: path, host: hostOf(node), watcher: e}
	if g, ok := node.(*Group); ok {
		s.plans = g.plans
	} else {
		s.plans = newPlans(node)
	}
	s.planDirty.Store(true)
	return s
}

// AddWatch watches both path and the rollout plan. It adds the two watches concurrently, because
// each can block while no member is reachable.
func (s *stagedTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	plan := make(chan error, 1)
	go func() { plan <- s.plans.enter(s) }()
	err := errors.Join(s.Tier.AddWatch(path, scope, w), <-plan)
	if err != nil {
		s.Unwatch(w, "", tiers.ScopeAny)
	}
	return err
}

// Unwatch removes the watch on path and unsubscribes from the rollout plan.
func (s *stagedTier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	if s.canary.state() != canaryEnded {
		s.closed = s.canary
	}
	s.setRelease(nil, 0)
	s.plans.leave(s)
	return s.Tier.Unwatch(w, path, scope)
}

func (s *stagedTier) planChanged(ev tiers.Event) {
	s.planDirty.Store(true)
	s.watcher.Notify(ev)
}

// Read implements tiers.Tier.
func (s *stagedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Path != s.path || q.Fresh || q.Want > tiers.WantData {
		return s.Tier.Read(ctx, q)
	}
	if g := s.Contract(s.path).Generation; g != s.generation {
		s.generation, s.at, s.since = g, 0, 0
		s.setRelease(nil, 0)
		s.shown, s.promoted = nil, false
		s.planDirty.Store(true)
	}
	if s.planDirty.Swap(false) {
		s.loadPlan(ctx)
	}
	v, err := s.Tier.Read(ctx, q)
	missing := errors.Is(err, tiers.ErrNoNode)
	if err != nil && !missing || s.canary == nil && s.since == 0 {
		return v, err
	}
	if err := s.updateShown(ctx, &v); err != nil {
		return tiers.View{}, err
	}
	switch x := s.shown; {
	case x == nil && missing, x != nil && x.deleted:
		return v, &tiers.OpError{Op: "read", Path: s.path, Err: tiers.ErrNoNode}
	case x != nil:
		v.Data = x.data
		if !missing {
			v.Stat.Version++ // the version that the znode will have after promotion
		}
	}
	// When a canary switches to a rollout's new value or back, the result must look like a newer
	// version, or the caller would ignore it.
	v.Stat.Mzxid = max(v.Stat.Mzxid, s.since)
	return v, nil
}

// loadPlan finds the active rollout that changes the Value's path, if any. If the read fails, the
// previous result stays in effect.
func (s *stagedTier) loadPlan(ctx context.Context) {
	data, at, err := s.plans.read(ctx)
	if s.planFailed && err == nil {
		s.watcher.Notify(tiers.Event{}) // the value is pending until it has applied the plan
	}
	s.planFailed = err != nil
	if err != nil {
		s.planDirty.Store(true) // retry at the next refresh
		return
	}
	s.at = at
	if s.shown != nil { // a later release of the path may already hide this one from Find
		plan, _ := stage.ParsePlan(data) // the valid entries still apply
		if r := plan.Get(s.shown.release); r != nil {
			s.promoted = r.State == stage.Done
		}
	}
	s.setRelease(stage.Find(data, s.path))
}

// setRelease records which rollout changes the Value's path, and stops reporting on the previous
// one.
func (s *stagedTier) setRelease(r *stage.Release, change int) {
	if s.canary != nil && (r == nil || r.Name != s.canary.release.Name) {
		s.canary.close()
		s.canary = nil
	}
	switch {
	case s.canary != nil:
		s.canary.release = r
	case r != nil:
		s.canary = s.plans.newCanary(s.host, r, s.identities...)
	}
	s.change = change
}

// announce tells the rollout controller that this host uses a value that the release changes,
// without claiming to be healthy yet.
func (s *stagedTier) announce(ctx context.Context) {
	s.canary.publish(ctx, usage{changes: []int{s.change}})
}

// isShown reports whether the staged value in use belongs to the current release.
func (s *stagedTier) isShown() bool {
	return s.shown != nil && s.canary != nil && s.shown.release == s.canary.release.Name
}

// updateShown loads, keeps or drops the staged value, according to the canary's state. It is passed
// the result of reading the znode, whose Stat is zero if the znode is missing.
func (s *stagedTier) updateShown(ctx context.Context, v *tiers.View) error {
	stat := &v.Stat
	switch state := s.canary.state(); {
	case state == canaryStaged, state == canaryDenied: // load checks the permission again
		if !s.isShown() || s.shown.list != stat.Aversion {
			return s.load(ctx, stat)
		}
		s.shown.under = stat.Mzxid
	case s.isShown() && s.canary.release.State == stage.Done:
		// The release has been applied to all hosts. Keep its value while the agent's cache still
		// holds the previous data. A znode that is missing afterwards was created and then deleted.
		if stat.Mzxid != s.shown.under || v.Zxid >= s.at {
			s.drop()
		}
	default:
		s.drop()
	}
	return nil
}

// load reads the staged value, announces this host, and starts to use the value.
func (s *stagedTier) load(ctx context.Context, stat *tiers.Stat) error {
	r := s.canary.release
	data, err := s.plans.value(ctx, s.Tier, r, s.change, s.at)
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return nil // the release has just ended; the next plan shows its outcome
	case errors.Is(err, errProtected):
		s.rejectStaged(ctx, err)
		return nil
	case err != nil:
		return err
	}
	s.announce(ctx)
	if s.canary.state() == canaryDenied {
		s.drop()
		return nil
	}
	s.shown = &stagedValue{
		release: r.Name, data: data, deleted: r.Changes[s.change].Deleted,
		created: r.Changes[s.change].Created, under: stat.Mzxid, list: stat.Aversion,
	}
	s.since, s.promoted = s.at, false
	return nil
}

// drop stops using the staged value, so that reads return the znode's data again.
func (s *stagedTier) drop() {
	if s.shown != nil {
		s.shown, s.since = nil, s.at
	}
}

// rejectStaged tells the rollout controller that the application has rejected the new value, and
// uses the znode's data until the rollout ends.
func (s *stagedTier) rejectStaged(ctx context.Context, cause error) {
	s.canary.reject(ctx, cause)
	s.announce(ctx)
	s.drop()
	s.watcher.Notify(tiers.Event{}) // trigger another read
}
