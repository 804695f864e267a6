package coord

import (
	"errors"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestRefusalsReachAllMembersUntilRouteChanges(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ns := w.startVoters(3)
		ready(t, ns...)
		awaitSettings(t, ns[0])
		putValue(t, ns[0], "/services/app/jobs", "")
		id := newSession(t, ns[0]).ID()
		contender := create("/services/app/jobs/lock-", tiers.EphemeralSequential)
		do(t, ns[0].Tier(), id, create("/services/app/jobs/block-", tiers.EphemeralSequential))
		for i, txn := range []tiers.Txn{
			{Session: id, Ops: []tiers.Op{contender}},
			{Ops: []tiers.Op{createOp("/services/app/a/1", ""), createOp("/services/app/b/1", "")}},
			{Ops: []tiers.Op{createOp("/other", ""), createOp("/services/app/c", "")}},
		} {
			if _, err := tiers.Do(t.Context(), ns[i].Tier(), txn); !errors.Is(err, tiers.ErrContract) {
				t.Fatalf("transaction %d = %v, want ErrContract", i, err)
			}
		}
		awaitRefusals := func(want int64) {
			t.Helper()
			for _, n := range ns {
				until(t, "the member reports the unresolved refusals", func() bool {
					var got int64
					for _, r := range n.Status().Refusals {
						if want := "strata routes set /services/app=strong --move --yes"; r.Remedy != want {
							t.Fatalf("remedy = %q, want %q", r.Remedy, want)
						}
						got += r.Requests
					}
					return got == want
				})
			}
		}
		reroute := func(r Route) {
			failOnError(t, second(ns[0].ChangeRoutes(t.Context(), RouteChange{Set: []Route{r}, Hide: true})))
		}
		awaitRefusals(3)
		reroute(Route{Prefix: "/services", Tier: TierEventual, AllowLocks: true})
		do(t, ns[0].Tier(), id, contender)
		awaitRefusals(2)
		reroute(Route{Prefix: "/services/app", Tier: TierStrong})
		awaitRefusals(0)
	})
}

func TestEventualRouteRefusesQueueUnlessItAllowsLocks(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ns := w.startVoters(3)
		ready(t, ns...)
		awaitSettings(t, ns[0])
		putValue(t, ns[0], "/services/app/jobs", "")
		item := create("/services/app/jobs/entry-100-", tiers.PersistentSequential)
		_, err := tiers.Do(t.Context(), ns[0].Tier(), tiers.Txn{Ops: []tiers.Op{item}})
		const want = "delivered twice, so run: strata routes set /services/app=strong --move --yes"
		if !errors.Is(err, tiers.ErrContract) || !strings.Contains(err.Error(), want) {
			t.Fatalf("create of an item = %v, want ErrContract with %q", err, want)
		}

		allow := Route{Prefix: "/services", Tier: TierEventual, AllowLocks: true}
		failOnError(t, second(ns[0].ChangeRoutes(t.Context(), RouteChange{Set: []Route{allow}})))
		do(t, ns[0].Tier(), 0, item)
		if got := ns[0].Status().Refusals; len(got) != 0 {
			t.Errorf("refusals with allow-locks = %+v, want none", got)
		}
	})
}

// Curator's put ignores the result of its create, so a refusal would lose the item unnoticed.
func TestEventualRouteStoresCuratorItemsAndRefusesTheirConsumer(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ns := w.startVoters(3)
		ready(t, ns...)
		awaitSettings(t, ns[0])
		putValue(t, ns[0], "/services/app/jobs", "")
		for _, name := range []string{"queue-", "queue-100000005", "queue-|job 7|"} {
			item := create("/services/app/jobs/"+name, tiers.PersistentSequential)
			r, err := tiers.Do(t.Context(), ns[0].Tier(), tiers.Txn{Ops: []tiers.Op{item}})
			if err != nil {
				t.Fatalf("create of %s = %v, want success", item.Path, err)
			}
			take := tiers.Op{Kind: tiers.OpDelete, Path: r.Results[0].Path, Version: 0}
			_, err = tiers.Do(t.Context(), ns[0].Tier(), tiers.Txn{Ops: []tiers.Op{take}})
			if !errors.Is(err, tiers.ErrContract) {
				t.Errorf("versioned delete of %s = %v, want ErrContract", take.Path, err)
			}
		}
		got := ns[0].Status().Refusals
		if len(got) != 1 || got[0].Operation != "conditional delete" || got[0].Directory != "/services/app" {
			t.Errorf("refusals = %+v, want only the conditional deletes in /services/app", got)
		}
	})
}

func TestSingleMemberAcceptsEventualLockWithWarning(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "one", Dir: t.TempDir()})
		ready(t, n)
		do(t, n.Tier(), newSession(t, n).ID(), create("/services/lock-", tiers.EphemeralSequential))
		if got := n.Status().Refusals; len(got) != 1 || !got[0].Tolerated {
			t.Errorf("refusals = %+v, want one tolerated lock", got)
		}
	})
}
