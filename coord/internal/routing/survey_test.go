package routing

import (
	"errors"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// hideApp routes the directory of toEventual to the eventual tier without moving its znodes.
var hideApp = Change{Set: toEventual.change().Set, Hide: true}

func TestRouteChangeBlocksPathsWhileMembersConfirm(t *testing.T) {
	toEventual.run(t, "hide", func(t *testing.T, l *testLeader) {
		path, confirmed := toEventual.znode(), false
		l.onSurvey = func(call *surveyRequest) ([]Effect, error) {
			if !l.paused() {
				return nil, nil
			}
			confirmed = call.Closed == l.agreement.Current().Revision
			_, err := l.read(l.table.Router, path, tiers.WantData)
			if !errors.Is(err, tiers.ErrUnavailable) {
				t.Errorf("read %s = %v, want ErrUnavailable", path, err)
			}
			if err := l.create(l.table.Router, path+"/b"); !errors.Is(err, tiers.ErrUnavailable) {
				t.Errorf("create below %s = %v, want ErrUnavailable", path, err)
			}
			return nil, nil
		}
		mustSucceed(t, l.change(hideApp))
		if !confirmed {
			t.Error("the follower did not confirm the revision that blocks the paths")
		}
		if _, err := l.read(l.table.Router, path, tiers.WantData); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("read %s after the change = %v, want ErrNoNode", path, err)
		}
	})
}

// In each case, the first survey finds no reason against the change.
func TestRouteChangeResumesOldRoutesIfSecondSurveyFails(t *testing.T) {
	for name, c := range map[string]struct {
		hide    bool
		effects []Effect // of the follower, once the paths are blocked
		err     error
		want    error
	}{
		"lock at the follower":  {true, []Effect{{Ephemerals: 1}}, nil, tiers.ErrBadArguments},
		"znode at the follower": {false, []Effect{{Hidden: 1}}, nil, tiers.ErrBadArguments},
		"follower fails":        {true, nil, errors.New("it is down"), tiers.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(t *testing.T, l *testLeader) {
				l.onSurvey = func(call *surveyRequest) ([]Effect, error) {
					if call.Closed == 0 {
						return nil, nil
					}
					return c.effects, c.err
				}
				if err := l.change(Change{Set: hideApp.Set, Hide: c.hide}); !errors.Is(err, c.want) {
					t.Errorf("route change = %v, want %v", err, c.want)
				}
				mustSucceed(t, l.create(l.table.Router, toEventual.dir))
				l.expectServed(toEventual.dir, TierStrong)
			})
		})
	}
}

func TestRouteChangeRefusesToHideLockAcquiredAfterFirstSurvey(t *testing.T) {
	toEventual.run(t, "hide", func(t *testing.T, l *testLeader) {
		l.onSurvey = func(call *surveyRequest) ([]Effect, error) {
			if call.Closed > 0 {
				return []Effect{{}}, nil // the follower finds nothing
			}
			return nil, l.createLock(toEventual.dir)
		}
		if err := l.change(hideApp); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("route change = %v, want ErrBadArguments", err)
		}
		l.expectServed(toEventual.znode(), TierStrong)
	})
}

// Another leader may have reopened the paths, and a client may have acquired a lock there.
func TestRouteChangeDoesNotSwitchInLaterTerm(t *testing.T) {
	toEventual.run(t, "hide", func(t *testing.T, l *testLeader) {
		l.promoteFollower()
		l.onSurvey = func(call *surveyRequest) ([]Effect, error) {
			if call.Closed > 0 {
				l.startNewTerm()
			}
			return nil, nil
		}
		if err := l.change(hideApp); !errors.Is(err, errSuperseded) {
			t.Errorf("route change = %v, want %v", err, errSuperseded)
		}
		mustSucceed(t, l.reconcile(t.Context()))
		l.expectServed(toEventual.znode(), TierStrong)
	})
}

func TestHiddenDataKeepsACLWhenVisibleZnodeIsOpened(t *testing.T) {
	toEventual.run(t, "hide", func(t *testing.T, l *testLeader) {
		dir, nested := toEventual.dir, Route{Prefix: toEventual.znode(), Tier: TierStrong}
		mustSucceed(t, l.change(Change{Set: []Route{hideApp.Set[0], nested}, Hide: true}))
		_, err := tiers.Do(t.Context(), tiers.As(l.table.Router, testOwner), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetACL, Path: dir, ACL: tiers.OpenACL, Version: tiers.AnyVersion},
		}})
		mustSucceed(t, err)
		s := l.agreement.Current()
		mustSucceed(t, l.updatePlaceholders(t.Context(), &s))
		if got := l.strongZnode(dir).ACL; !slices.Equal(got, ownerACL) {
			t.Errorf("ACL of the hidden %s = %v, want %v", dir, got, ownerACL)
		}
	})
}
