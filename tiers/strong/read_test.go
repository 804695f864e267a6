package strong

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A read that waits for a zxid must fail once the member can no longer reach that zxid.
func TestReadAtLeastFailsWhenMemberCannotCatchUp(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		m := c.others(c.leader(""))[0]
		m.do(t, 0, create("/x", "", tiers.Persistent))
		read := func(local bool) <-chan error {
			result := make(chan error, 1)
			go func() {
				q := tiers.Query{Path: "/x", Local: local, AtLeast: 1 << 40}
				_, err := m.tier.Read(t.Context(), q)
				result <- err
			}()
			synctest.Wait()
			return result
		}
		expect := func(name string, result <-chan error, want error) {
			synctest.Wait()
			select {
			case err := <-result:
				if !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", name, err, want)
				}
			default:
				t.Errorf("%s is still waiting, want %v", name, want)
			}
		}
		local, linearizable := read(true), read(false)
		c.isolate(m)
		m.awaitMode(t, true)
		expect("a local read from before read-only mode", local, tiers.ErrUnavailable)
		expect("a local read in read-only mode", read(true), tiers.ErrUnavailable)
		if err := m.tier.Close(); err != nil {
			t.Fatal(err)
		}
		expect("a read during Close", linearizable, tiers.ErrClosed)
	})
}

func TestLeaderReportsNoLastContact(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		old := c.leader("")
		c.isolate(old)
		if at := c.leader(old.name).tier.Status().LastContact; !at.IsZero() {
			t.Errorf("the new leader's LastContact = %v, want zero", at)
		}
	})
}

func TestOnlyRearmingOfWatchNeedsNoQuorum(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m := c.others(leader)[0]
		seen := m.do(t, 0, create("/x", "", tiers.Persistent)).Zxid
		c.isolate(m)
		for name, x := range map[string]struct {
			change func(*tiers.Query)
			want   error
		}{
			"rearm":            {func(*tiers.Query) {}, nil},
			"new watch":        {func(q *tiers.Query) { q.Watch.Rearm = false }, tiers.ErrUnavailable},
			"with data":        {func(q *tiers.Query) { q.Want = tiers.WantData }, tiers.ErrUnavailable},
			"fresh":            {func(q *tiers.Query) { q.Fresh = true }, tiers.ErrUnavailable},
			"watcher is ahead": {func(q *tiers.Query) { q.Watch.Since++ }, tiers.ErrUnavailable},
		} {
			q := tiers.Query{
				Path: "/x", Watch: &tiers.WatchSpec{Watcher: make(eventChan, 1), Rearm: true, Since: seen},
			}
			x.change(&q)
			if _, err := m.tier.Follow(t.Context(), q, nil).Wait(t.Context()); !errors.Is(err, x.want) {
				t.Errorf("%s: Follow at a partitioned member = %v, want %v", name, err, x.want)
			}
		}
	})
}
