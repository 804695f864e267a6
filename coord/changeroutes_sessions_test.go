package coord

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// stallingRouter delays the ephemeral creates below /x until resume is closed.
type stallingRouter struct {
	sessions.Router
	resume <-chan struct{}
}

func (r stallingRouter) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if op := txn.Ops[0]; op.Mode.IsEphemeral() && tiers.AtOrBelow(op.Path, "/x") {
		<-r.resume
	}
	return r.Router.Submit(ctx, txn)
}

// Sessions start throughout a route change, and their creates reach the router after the switch.
func TestRouteChangeDoesNotReportLiveSessionsExpired(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]RouteChange{
		"move": moveX, "hide": {Set: moveX.Set, Hide: true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testCreatesAcrossSwitch(t, change) })
		})
	}
}

func testCreatesAcrossSwitch(t *testing.T, change RouteChange) {
	resume := make(chan struct{})
	c := newTestCluster(t, 1, 3, func(cfg *Config) {
		cfg.sessionParts = func(s *sessions.Config) { s.Router = stallingRouter{s.Router, resume} }
	})
	defer c.close()
	c.net.SetDelay(time.Millisecond, 3*time.Millisecond)
	n, _ := leaderOf(t, []*Node{c.members[0].current(), c.members[1].current(),
		c.members[2].current()})
	awaitSettings(t, n)
	do(t, n.Tier(), 0, create("/x", tiers.Persistent))

	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() {
		defer close(resume)
		if _, err := n.ChangeRoutes(t.Context(), change); err != nil {
			t.Error(err)
		}
	})
	for i := 0; i < 1000 && n.Tier().Contract("/x").Tier != TierEventual; i++ {
		s, err := n.NewSession(t.Context(), 30*time.Second)
		failOnError(t, err)
		submit := func(prefix string) *tiers.Pending {
			return n.Tier().Submit(t.Context(), tiers.Txn{
				Session: s.ID(), Ops: []tiers.Op{create(fmt.Sprint(prefix, i), tiers.Ephemeral)},
			})
		}
		work.Go(func() {
			submit("/other") // opens the session in the strong tier, even while /x is paused
			_, err := submit("/x/").Wait(t.Context())
			if errors.Is(err, tiers.ErrUnavailable) {
				<-resume
				_, err = submit("/x/").Wait(t.Context())
			}
			if err != nil {
				t.Errorf("session %d: %v", i, err)
			}
		})
		<-time.After(2 * time.Millisecond)
	}
}
