package strong

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// idleWatcher ignores events. It has a field so that each instance has its own address.
type idleWatcher struct{ _ int }

func (*idleWatcher) Notify(tiers.Event) {}

func TestCanceledReadSetsNoWatch(t *testing.T) {
	t.Parallel()
	type call = func(context.Context, *Tier, tiers.Query) error
	wait := func(p *tiers.Pending) error {
		_, err := p.Wait(context.Background())
		return err
	}
	calls := map[string]call{
		"Read": func(ctx context.Context, tier *Tier, q tiers.Query) error {
			_, err := tier.Read(ctx, q)
			return err
		},
		"Read with Prefix": func(ctx context.Context, tier *Tier, q tiers.Query) error {
			q.Prefix = true
			_, err := tier.Read(ctx, q)
			return err
		},
		"Follow": func(ctx context.Context, tier *Tier, q tiers.Query) error {
			return wait(tier.Follow(ctx, q, nil))
		},
		"FollowLocal": func(ctx context.Context, tier *Tier, q tiers.Query) error {
			return wait(tier.FollowLocal(ctx, q, nil))
		},
	}
	for name, overloaded := range map[string]bool{"outbox": false, "backlog": true} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := slowCluster(t, logSpeed)
				m := c.members[0]
				id, _ := tiers.NewSessionID(1, 1, 1)
				m.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
				m.do(t, id, create("/x", "", tiers.Persistent))
				m.do(t, id, create("/watched", "", tiers.Persistent))
				writes := 1
				if overloaded {
					defer c.overload()()
					time.Sleep(time.Second)
					writes = 20
				}
				for range writes {
					m.tier.Submit(t.Context(), tiers.Txn{
						Session: id, Ops: []tiers.Op{set("/x", strings.Repeat("x", bulkSize))},
					})
				}
				if held := m.tier.backlog.Holds(id); held != overloaded {
					t.Fatalf("backlog holds the session's writes = %v, want %v", held, overloaded)
				}
				query := func(w tiers.Watcher) tiers.Query {
					return tiers.Query{Path: "/watched", Want: tiers.WantData, Session: id,
						Watch: &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData}}
				}
				watchers := make(map[string]tiers.Watcher)
				for name, read := range calls {
					watchers[name] = new(idleWatcher)
					ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
					err := read(ctx, m.tier, query(watchers[name]))
					if cancel(); !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s = %v, want the context's error", name, err)
					}
				}
				kept := new(idleWatcher)
				if v, err := m.tier.Read(t.Context(), query(kept)); err != nil || !v.Armed {
					t.Errorf("later Read: Armed = %v, %v; want a watch", v.Armed, err)
				}
				time.Sleep(100 * time.Millisecond)
				for name, w := range watchers {
					if m.tier.HasWatch(w, "/watched", tiers.ScopeData) {
						t.Errorf("canceled %s set its watch", name)
					}
				}
			})
		})
	}
}
