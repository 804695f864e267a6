package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// lossyTier randomly rejects requests and drops responses.
type lossyTier struct {
	tiers.Tier
	mu  sync.Mutex
	rng *rand.Rand // guarded by mu
}

func (l *lossyTier) roll() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rng.IntN(100)
}

func (l *lossyTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	lost := tiers.Completed(tiers.Receipt{},
		&tiers.UnknownOutcomeError{Cause: errors.New("the response was lost")})
	switch n := l.roll(); {
	case n < 10:
		return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
	case n < 20:
		_, _ = l.Tier.Submit(ctx, txn).Wait(ctx)
		return lost
	case n < 30:
		return lost
	}
	return l.Tier.Submit(ctx, txn)
}

func (l *lossyTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if l.roll() < 15 {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return l.Tier.Read(ctx, q)
}

// TestRegistrationsConvergeOnLossyTier registers instances through a lossy tier, from members that
// lose their sessions. A watcher on such a tier must see all of them, and none after they are
// unregistered.
func TestRegistrationsConvergeOnLossyTier(t *testing.T) {
	longtest.Search(t)
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				lossyMember := func(n uint64) *member {
					return c.memberWith(&lossyTier{Tier: c.Sessions.Tier(),
						rng: rand.New(rand.NewPCG(seed, n))})
				}
				w, err := discovery.Watch(t.Context(), lossyMember(0), service)
				if err != nil {
					t.Fatal(err)
				}
				defer w.Close()
				var all []string
				var registrations []*discovery.Registration
				for i := range uint64(10) {
					m := lossyMember(i + 1)
					defer m.Leave()
					addr := fmt.Sprintf("instance-%d:80", i)
					all = append(all, addr)
					registrations = append(registrations,
						m.register(t, discovery.Instance{Addr: addr}))
					if i%2 == 0 {
						m.Leave()
					}
				}
				advance(time.Minute)
				wantInstances(t, w, strings.Join(all, " "))
				for _, r := range registrations {
					unregister(t, r)
				}
				advance(time.Minute)
				wantInstances(t, w, "")
			})
		})
	}
}
