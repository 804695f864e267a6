package scenarios

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// With the lowest memory limit, the budget is 12.8 MiB. A quarter of it holds two of these values.
const (
	clusterValueSize = 1 << 20
	clusterPath      = "/config/geoip"
)

// newSmallMember returns the only member of a cluster with the lowest memory limit.
func newSmallMember(t *testing.T) *coord.Node {
	t.Helper()
	c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, c *coord.Config) {
		c.MemoryLimit = membudget.MinLimit
	}))
	// A leader determines the cluster's budget at its first heartbeat, and can be ready before it.
	<-time.After(time.Second)
	return c.Node(0)
}

func putLarge(t *testing.T, tier tiers.Tier, path string, seed int) error {
	_, err := large.Put(t.Context(), tier, large.Write{
		Path: path, Value: randomBytes(seed, clusterValueSize), Version: tiers.AnyVersion,
	})
	return err
}

func wantVersions(t *testing.T, n *coord.Node, want int) {
	t.Helper()
	if versions, err := config.Log(t.Context(), n, clusterPath); err != nil || len(versions) != want {
		t.Fatalf("Log = %d versions, %v, want %d", len(versions), err, want)
	}
}

func wantRefusal(t *testing.T, err error, want string) {
	t.Helper()
	if !errors.Is(err, tiers.ErrNoSpace) || !strings.Contains(err.Error(), want) {
		t.Fatalf("write = %v, want ErrNoSpace with %q", err, want)
	}
	t.Log(err)
}

func TestRewritingLargeValueLevelsOff(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		n := newSmallMember(t)
		for i := range 7 { // the sixth write leaves less than half of the budget free
			if err := putLarge(t, n.Tier(), clusterPath, i); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(9 * time.Minute)
		wantVersions(t, n, 7)
		if got := n.Memory().History; got < 6*clusterValueSize || got != n.Status().Tree.VersionBytes {
			t.Errorf("History = %d, want six values, and VersionBytes = %d", got, n.Status().Tree.VersionBytes)
		}
		<-time.After(4 * time.Minute)
		wantVersions(t, n, 3)
		if m := n.Memory(); m.History > m.Budget/4 || m.Data-m.History > clusterValueSize*5/4 {
			t.Errorf("Memory = %+v, want one value, and history within a quarter of the budget", m)
		}
	})
}

func TestRefusedUploadLeavesRoomForSmallWrites(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		n := newSmallMember(t)
		var err error
		for i := 0; err == nil; i++ {
			err = putLarge(t, n.Tier(), clusterPath, i)
		}
		wantRefusal(t, err, "freed within 12 minutes")
		for i := range 200 {
			if _, err := n.Put(t.Context(), fmt.Sprint("/small/", i), make([]byte, 1<<10)); err != nil {
				t.Fatalf("small write %d after the refusal: %v", i, err)
			}
		}
	})
}

// The member restarts with a limit that its history already exceeds, so not even the reserve of the
// budget has room for the drop request, or for the parent of a new value.
func TestFullBudgetDropsVersionsOnlyForAuthorizedLargeWrite(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const versions = 14
		var cfg *coord.Config
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, c *coord.Config) { cfg = c }))
		for i := range versions {
			if err := putLarge(t, c.Node(0).Tier(), clusterPath, i); err != nil {
				t.Fatal(err)
			}
		}
		readOnly := tiers.Op{Kind: tiers.OpCreate, Path: "/config/locked",
			ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}}
		if _, err := tiers.Do(t.Context(), c.Node(0).Tier(), tiers.Txn{Ops: []tiers.Op{readOnly}}); err != nil {
			t.Fatal(err)
		}
		c.Crash(0)
		cfg.MemoryLimit = membudget.MinLimit
		c.Restart(0)
		c.WaitReady()
		n := c.Node(0)
		<-time.After(time.Minute)

		stranger := tiers.As(n.Tier(), tiers.Identity{Scheme: "digest", ID: "stranger:x"})
		if err := putLarge(t, stranger, readOnly.Path, 0); !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("unauthorized Put = %v, want ErrNoAuth", err)
		}
		stores, err := n.Tier().Read(t.Context(), tiers.Query{
			Path: tiers.PiecesPath, Want: tiers.WantChildren, Caller: []tiers.Identity{{Scheme: "super"}},
		})
		if err != nil {
			t.Fatal(err)
		}
		forbidden := tiers.Op{Kind: tiers.OpCreate, ACL: tiers.OpenACL,
			Path: fmt.Sprintf("%s/%s/turn/child", tiers.PiecesPath, stores.Children[0])}
		if _, err := tiers.Do(t.Context(), stranger, tiers.Txn{Ops: []tiers.Op{forbidden}}); err == nil {
			t.Error("unauthorized write to a chunk store succeeded, want an error")
		}
		_, err = n.Put(t.Context(), "/config/small", []byte("x"))
		wantRefusal(t, err, "only writing a large value drops")
		<-time.After(13 * time.Minute)
		wantVersions(t, n, versions)

		const path = "/config/new/value"
		wantRefusal(t, putLarge(t, n.Tier(), path, 0), "freed within 12 minutes")
		<-time.After(12 * time.Minute)
		if err := putLarge(t, n.Tier(), path, 0); err != nil {
			t.Errorf("Put at the time that the refusal named = %v, want success", err)
		}
		wantVersions(t, n, 3)
	})
}

// Only a follower has a limit, and the writes arrive through an agent.
func TestDropOutlastsChangeOfLeader(t *testing.T) {
	longtest.Require(t)
	faketime.Test(t, func(t *testing.T) {
		var configs [3]*coord.Config
		c := seeded.NewCluster(t, 3, coordtest.Configure(func(i int, c *coord.Config) {
			configs[i] = c
		}))
		limited := (c.Leader() + 1) % 3
		c.Crash(limited)
		configs[limited].MemoryLimit = membudget.MinLimit
		c.Restart(limited)
		c.WaitReady()
		agent := c.Agent(c.AddAgent())
		<-time.After(10 * time.Second)
		var err error
		written := 0
		for ; written < 20; written++ {
			if err = putLarge(t, agent.Tier(), clusterPath, written); err != nil {
				break
			}
		}
		wantRefusal(t, err, "freed within 12 minutes")
		<-time.After(5 * time.Minute)
		c.Crash(c.Leader())
		<-time.After(9 * time.Minute)
		n := c.Node(c.Leader())
		wantVersions(t, n, written)
		_, err = n.Put(t.Context(), "/config/small", make([]byte, 600<<10))
		wantRefusal(t, err, "freed within 4 minutes")
		<-time.After(4 * time.Minute)
		wantVersions(t, n, 3)
		if err := putLarge(t, agent.Tier(), clusterPath, written); err != nil {
			t.Errorf("Put at the time that the refusal named = %v, want success", err)
		}
	})
}

func TestRetriedLargeWriteSeesCountdown(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		n := newSmallMember(t)
		written := 0
		for written < 20 && putLarge(t, n.Tier(), clusterPath, written) == nil {
			written++
		}
		// Each attempt is retried for half a minute, and returns its last error.
		<-time.After(15 * time.Second)
		for _, want := range []string{"9 minutes", "6 minutes", "3 minutes"} {
			<-time.After(150 * time.Second)
			wantRefusal(t, putLarge(t, n.Tier(), clusterPath, written), "freed within "+want)
		}
	})
}
