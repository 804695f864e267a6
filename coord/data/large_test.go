package data_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/largetest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

func TestGetFailsIfChunksStayMissing(t *testing.T) {
	x := largetest.New(t)
	x.Put([]byte("value"))
	x.OnChunk = func(context.Context, *tiers.View) error { return tiers.ErrNoNode }
	if value, _, err := data.Get(t.Context(), x, largetest.Path); !errors.Is(err, large.ErrGone) {
		t.Errorf("Get() = %q, %v, want ErrGone", value, err)
	}
}

// withLargeValue runs f with a member and an agent, and a value that needs chunks.
func withLargeValue(t *testing.T, f func(t *testing.T, member, agent data.Tree, value []byte)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		f(t, c.Node(0), c.Agent(c.AddAgent()), make([]byte, 4<<20+1))
	})
}

func setPerms(t *testing.T, tree data.Tree, path string, perms tiers.Perm) {
	t.Helper()
	op := tiers.Op{Kind: tiers.OpSetACL, Path: path, Version: tiers.AnyVersion,
		ACL: []tiers.ACL{{Perms: perms, Who: tiers.Anyone}}}
	if _, err := tiers.Do(t.Context(), tree.Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		t.Fatal(err)
	}
}

// After the ACL change, Put writes the value, but cannot read it to encrypt it with a new key.
func TestPutReportsUnknownOutcomeOfFailedKeyChange(t *testing.T) {
	withLargeValue(t, func(t *testing.T, member, agent data.Tree, value []byte) {
		mustPut(t, agent, "/a", nil)
		revoke := sync.OnceFunc(func() { setPerms(t, member, "/a", tiers.PermWrite) })
		ctx := data.WithProgress(t.Context(), func(_, _ int64) { revoke() })
		if _, err := data.Put(ctx, agent, "/a", value); !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("Put() = %v, want ErrUnknownOutcome", err)
		}
	})
}

func TestUpdateOfLargeValueFailsIfParentIsDenied(t *testing.T) {
	withLargeValue(t, func(t *testing.T, member, agent data.Tree, value []byte) {
		mustPut(t, agent, "/a", nil)
		setPerms(t, member, "/a", tiers.PermRead)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := data.Update(ctx, agent, "/a/b/c", func([]byte, bool) ([]byte, error) { return value, nil })
		if !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("Update() = %v, want ErrNoAuth", err)
		}
	})
}
