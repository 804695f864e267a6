package watch

import (
	"errors"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// sessionRecorder is a SessionWatcher that records its events and the loss of its watches.
type sessionRecorder struct {
	recorder
	lost error
}

func (*sessionRecorder) Session() tiers.SessionID  { return 1 }
func (r *sessionRecorder) WatchesLost(cause error) { r.lost = cause }

func TestSnapshotDismissesOnlyAffectedSessionWatchers(t *testing.T) {
	changed := tiers.Event{Type: tiers.NodeDataChanged, Path: "/changed"}
	for _, tc := range []struct {
		path        string
		scope       tiers.Scope
		lost, fires bool
	}{
		{"/changed", tiers.ScopeData, true, true},
		{"/changed", tiers.ScopeChildren, false, false},
		{"/changed", tiers.ScopePersistent, true, true},
		{"/", tiers.ScopeRecursive, true, true},
		{"/same", tiers.ScopeData, false, false},
		{"/same", tiers.ScopePersistent, true, false},
		{"/same", tiers.ScopeRecursive, true, false},
	} {
		t.Run(scopeNames[tc.scope]+tc.path, func(t *testing.T) {
			h, session, plain := New(), new(sessionRecorder), new(recorder)
			h.Add("/before", tiers.ScopeData, session)
			h.Add(tc.path, tc.scope, session)
			h.Add("/after", tiers.ScopeData, session)
			h.Add(tc.path, tc.scope, plain)

			h.FireSnapshot(changed)
			if got := errors.Is(session.lost, ErrSnapshot); got != tc.lost {
				t.Errorf("the session's loss = %v, want a loss: %v", session.lost, tc.lost)
			}
			if got := h.Of(session); (got == 0) != tc.lost {
				t.Errorf("the session has %d watches, want none: %v", got, tc.lost)
			}
			if got := session.take(); len(got) > 0 {
				t.Errorf("the session's events = %v, want none", got)
			}
			if got := plain.take(); (len(got) == 1) != tc.fires {
				t.Errorf("the other watcher's events = %v, want one: %v", got, tc.fires)
			}

			h.Add("/changed", tiers.ScopeData, session)
			h.Fire(changed)
			if got, want := session.take(), []string{"NodeDataChanged /changed"}; !slices.Equal(got, want) {
				t.Errorf("the session's events after the snapshot = %v, want %v", got, want)
			}
		})
	}
}

func TestReplayDismissesSessionWatcher(t *testing.T) {
	h, session := New(), new(sessionRecorder)
	h.AwaitCatchUp(func() bool { return false })
	h.Add("/a", tiers.ScopeData, session)
	h.Fire(tiers.Event{Type: tiers.NodeDataChanged, Path: "/a"})
	if !errors.Is(session.lost, errReplaying) {
		t.Errorf("the session's loss = %v, want %v", session.lost, errReplaying)
	}
}
