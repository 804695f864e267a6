package discovery_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

// pollRecorder counts the polls of services by their time.
type pollRecorder struct {
	tiers.Tier
	mu    sync.Mutex
	polls map[time.Time]int
}

func (p *pollRecorder) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantStat && tiers.AtOrBelow(q.Path, "/services") {
		p.mu.Lock()
		p.polls[time.Now()]++
		p.mu.Unlock()
	}
	return p.Tier.Read(ctx, q)
}

func TestIdleWatchersPollTogether(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const watchers, seconds = 100, 100
		tier := &pollRecorder{Tier: c.Sessions.Tier(), polls: make(map[time.Time]int)}
		for i := range watchers {
			w, err := discovery.Follow(t.Context(), tierReader{tier}, fmt.Sprint("/services/s", i))
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()
		}
		advance(seconds * time.Second)
		tier.mu.Lock()
		defer tier.mu.Unlock()
		polls := 0
		for _, n := range tier.polls {
			polls += n
		}
		if want := watchers * seconds / 5; polls < want*9/10 || polls > want*11/10 {
			t.Errorf("polls = %d, want about %d", polls, want)
		}
		if got, want := len(tier.polls), 2*seconds; got > want {
			t.Errorf("wake-ups = %d, want at most %d", got, want)
		}
	})
}
