package config_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	temporary = `{"limit": 1}`
	largeSize = 5 << 20 // more than fits in a transaction
)

func putExpiring(t *testing.T, n config.Node, path string) {
	t.Helper()
	if _, err := data.Put(t.Context(), n, path, []byte(temporary), data.TTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
}

func deleteValue(t *testing.T, n config.Node, path string) {
	t.Helper()
	if err := data.Delete(t.Context(), n, path); err != nil {
		t.Fatal(err)
	}
}

func TestEveryWriteRefusesTTLZnode(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		putExpiring(t, c.Node(0), path)
		putExpiring(t, c.Node(0), path) // version 1, so that version 0 can be restored
		for where, n := range map[string]config.Node{"member": c.Node(1), "agent": c.agent} {
			v := c.bindAt(where, n).value
			defer v.Close()
			put := func(value []byte) error {
				_, err := config.Put(ctx, n, path, value, "")
				return err
			}
			_, putIfErr := config.PutIf(ctx, n, path, []byte("{}"), 1, "")
			_, rollbackErr := config.Rollback(ctx, n, path, 0, "")
			_, rollbackIfErr := config.RollbackIf(ctx, n, path, 0, 1, "")
			for name, err := range map[string]error{
				"Put": put([]byte("{}")), "large Put": put(make([]byte, largeSize)),
				"PutIf": putIfErr, "Rollback": rollbackErr, "RollbackIf": rollbackIfErr,
				"Set":    v.Set(ctx, features{Limit: 2}),
				"Update": v.Update(ctx, func(f *features) error { f.Limit++; return nil }),
			} {
				if !errors.Is(err, tiers.ErrHasTTL) {
					t.Errorf("%s at the %s = %v, want ErrHasTTL", name, where, err)
				}
			}
		}
		if log, err := config.Log(ctx, c.Node(0), path); err != nil || len(log) != 2 {
			t.Errorf("Log = %d versions, %v, want only the 2 with a TTL", len(log), err)
		}
	})
}

// Each write immediately follows a change at another member, which the local replica may lack.
func TestPutFollowsCurrentKindOfZnodeOnEveryRoute(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		c.WaitReady()
		leader := c.Leader()
		follower := c.Node((leader + 1) % members)
		c.SetLatency(time.Millisecond, 20*time.Millisecond)
		for _, x := range []struct {
			path          string
			owner, writer config.Node
		}{
			{"/config/member", c.Node(leader), follower}, {"/config/agent", c.Node(leader), c.agent},
			{"/strong/member", c.Node(leader), follower}, {"/strong/agent", c.Node(leader), c.agent},
			{"/services/member", follower, follower}, {"/services/agent", c.agent, c.agent},
		} {
			for range 10 {
				putExpiring(t, x.owner, x.path)
				if _, err := config.Put(t.Context(), x.writer, x.path, nil, ""); !errors.Is(err, tiers.ErrHasTTL) {
					t.Fatalf("Put of the TTL znode %s = %v, want ErrHasTTL", x.path, err)
				}
				deleteValue(t, x.owner, x.path)
				if _, err := config.Put(t.Context(), x.writer, x.path, nil, ""); err != nil {
					t.Fatalf("Put of %s after its deletion = %v, want nil", x.path, err)
				}
				deleteValue(t, x.owner, x.path)
			}
		}
	})
}

// checkedTier counts the reads that check for a TTL, and lets a test replace the local ones.
type checkedTier struct {
	tiers.Tier

	local, fresh int
	localResult  *tiers.PartResult // if not nil, the result of every local check
	freshErr     error             // if not nil, the result of every fresh check
}

func (c *checkedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	switch {
	case q.Want != tiers.WantACL || q.Path != path:
	case q.Fresh:
		c.fresh++
		if c.freshErr != nil {
			return tiers.View{}, c.freshErr
		}
	default:
		c.local++
		if r := c.localResult; r != nil {
			return r.View, r.Err
		}
	}
	return c.Tier.Read(ctx, q)
}

func withCheckedTier(t *testing.T, f func(t *testing.T, c *checkedTier, direct, checked config.Node)) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		m := memtier.New(memtier.Options{Histories: 10})
		defer m.Close()
		c := &checkedTier{Tier: m}
		f(t, c, apptier.View{Tree: m}, apptier.View{Tree: c})
	})
}

func TestPutCopesWithStaleAndFailedChecks(t *testing.T) {
	const recreated = 1 << 40 // the Czxid of a znode that no longer exists
	wasMissing := tiers.PartResult{Err: tiers.ErrNoNode}
	wasPermanent := tiers.PartResult{View: tiers.View{Stat: tiers.Stat{Czxid: recreated}}}
	hadTTL := tiers.PartResult{View: tiers.View{HasTTL: true, Stat: tiers.Stat{Czxid: recreated}}}
	for name, x := range map[string]struct {
		local          tiers.PartResult
		hasTTL         bool
		freshErr, want error
	}{
		"missed the TTL znode":       {local: wasMissing, hasTTL: true, want: tiers.ErrHasTTL},
		"missed the recreation":      {local: wasPermanent, hasTTL: true, want: tiers.ErrHasTTL},
		"missed the permanent znode": {local: wasMissing},
		"missed the end of the TTL":  {local: hadTTL},
		"read fails":                 {local: tiers.PartResult{Err: tiers.ErrStale}},
		"confirmation fails": {
			local: hadTTL, hasTTL: true, freshErr: tiers.ErrUnavailable, want: tiers.ErrUnavailable,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCheckedTier(t, func(t *testing.T, c *checkedTier, direct, checked config.Node) {
				if x.hasTTL {
					putExpiring(t, direct, path)
				} else if _, err := data.Put(t.Context(), direct, path, nil); err != nil {
					t.Fatal(err)
				}
				c.localResult, c.freshErr = &x.local, x.freshErr
				if _, err := config.Put(t.Context(), checked, path, []byte("new"), ""); !errors.Is(err, x.want) {
					t.Errorf("Put = %v, want %v", err, x.want)
				}
				value, _, _ := data.Get(t.Context(), direct, path)
				if written := string(value) == "new"; written != (x.want == nil) {
					t.Errorf("value = %q after a Put that returned %v", value, x.want)
				}
			})
		})
	}
}

func TestPutNeedsOneLocalRead(t *testing.T) {
	withCheckedTier(t, func(t *testing.T, c *checkedTier, _, checked config.Node) {
		const writes = 3 // the first creates the znode
		for range writes {
			if _, err := config.Put(t.Context(), checked, path, nil, ""); err != nil {
				t.Fatal(err)
			}
		}
		if c.local != writes || c.fresh != 0 {
			t.Errorf("%d writes took %d local and %d fresh reads, want one local read each", writes, c.local, c.fresh)
		}
	})
}

func TestValueChecksEachZnodeOnce(t *testing.T) {
	for name, write := range map[string]func(context.Context, *config.Value[features]) error{
		"Set": func(ctx context.Context, v *config.Value[features]) error { return v.Set(ctx, features{}) },
		"Update": func(ctx context.Context, v *config.Value[features]) error {
			return v.Update(ctx, func(f *features) error { f.Limit++; return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCheckedTier(t, func(t *testing.T, c *checkedTier, direct, checked config.Node) {
				if _, err := data.Put(t.Context(), direct, path, []byte("{}")); err != nil {
					t.Fatal(err)
				}
				v, err := config.Bind[features](t.Context(), checked, path, config.JSON)
				if err != nil {
					t.Fatal(err)
				}
				defer v.Close()
				for range 3 {
					if err := write(t.Context(), v); err != nil {
						t.Fatal(err)
					}
				}
				if reads := c.local + c.fresh; reads != 1 {
					t.Errorf("3 writes took %d reads, want 1", reads)
				}

				deleteValue(t, direct, path)
				putExpiring(t, direct, path)
				if err := write(t.Context(), v); !errors.Is(err, tiers.ErrHasTTL) {
					t.Errorf("write after the recreation with a TTL = %v, want ErrHasTTL", err)
				}
			})
		})
	}
}

func TestPutNeedsNoReadPermission(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		for path, perms := range map[string]tiers.Perm{
			"/config/write": tiers.PermWrite, "/config/admin": tiers.PermWrite | tiers.PermAdmin,
		} {
			acl := []tiers.ACL{{Perms: perms, Who: tiers.Anyone}}
			if err := steps.Ensure(t.Context(), c.agent.Tier(), path, nil, acl); err != nil {
				t.Fatal(err)
			}
			if _, err := config.Put(t.Context(), c.agent, path, []byte("1"), ""); err != nil {
				t.Errorf("Put of %s = %v, want nil", path, err)
			}
		}
	})
}

// unresponsiveTier never responds to a check, like a member that lags and has lost its quorum.
type unresponsiveTier struct{ tiers.Tier }

func (l unresponsiveTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantACL {
		<-ctx.Done()
	}
	return l.Tier.Read(ctx, q)
}

func TestPutDoesNotWaitIndefinitelyForCheck(t *testing.T) {
	withCheckedTier(t, func(t *testing.T, c *checkedTier, _, _ config.Node) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := config.Put(ctx, apptier.View{Tree: unresponsiveTier{c}}, "/flag", nil, ""); err != nil {
			t.Errorf("Put = %v, want nil", err)
		}
	})
}

// refusingTier fails the transactions for which refuse returns an error.
type refusingTier struct {
	tiers.Tier
	refuse func(ops []tiers.Op) error
}

func (r refusingTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	cause := r.refuse(txn.Ops)
	if cause == nil {
		return r.Tier.Submit(ctx, txn)
	}
	err := &tiers.OpError{Op: txn.Ops[0].Kind.String(), Path: txn.Ops[0].Path, Err: cause}
	return tiers.Completed(tiers.Receipt{Results: tiers.FailedResults(len(txn.Ops), 0, err)}, err)
}

func TestErrorOfPutNamesWriteInsteadOfGuard(t *testing.T) {
	withCheckedTier(t, func(t *testing.T, c *checkedTier, _, _ config.Node) {
		n := apptier.View{Tree: refusingTier{c, func([]tiers.Op) error { return tiers.ErrUnavailable }}}
		_, err := config.Put(t.Context(), n, path, nil, "")
		if want := "setData " + path + ": temporarily unavailable"; err == nil || err.Error() != want {
			t.Errorf("Put = %v, want %s", err, want)
		}
	})
}

// Members make room only when they refuse a large value.
func TestPutOffersLargeValueIfParentsDoNotFit(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		offered := false
		n := apptier.View{Tree: refusingTier{c.Node(0).Tier(), func(ops []tiers.Op) error {
			createsParent := func(op tiers.Op) bool {
				return op.Kind == tiers.OpCreate && (op.Path != path || op.AutoCreate.Levels > 0)
			}
			if !slices.ContainsFunc(ops, createsParent) {
				return nil
			}
			offered = offered || manifest.Is(path, ops[0].Data)
			return tiers.ErrNoSpace
		}}}
		for _, size := range []int{1, largeSize} {
			if _, err := config.Put(t.Context(), n, path, make([]byte, size), ""); !errors.Is(err, tiers.ErrNoSpace) {
				t.Errorf("Put of %d bytes = %v, want ErrNoSpace", size, err)
			}
		}
		if !offered {
			t.Error("the tier has not refused the large value itself")
		}
	})
}
