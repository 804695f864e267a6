package discovery_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// A DNS query waits two seconds for the watcher of its service.
func TestFollowStartsPromptlyFromCacheOfOfflineAgent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		if _, err := c.Node(0).Put(t.Context(), "/services/api/10.9.0.1:80", nil); err != nil {
			t.Fatalf("create the instance: %v", err)
		}
		a := c.Agent(c.AddAgent(func(cfg *agent.Config) { cfg.Mirror = []string{"/services"} }))
		<-time.After(2 * time.Second)
		c.Crash(0)
		<-time.After(8 * time.Second)

		start := time.Now()
		w, err := discovery.Follow(t.Context(), a, "/services/api")
		if err != nil {
			t.Fatalf("Follow: %v", err)
		}
		defer w.Close()
		if took := time.Since(start); took >= 2*time.Second {
			t.Errorf("Follow took %v, want less than 2s", took)
		}
		if _, err := w.Pick(); err != nil {
			t.Errorf("Pick = %v, want the cached instance", err)
		}
	})
}

// restartedTier refuses reads of the settings as a restarted member without a quorum does.
type restartedTier struct {
	tiers.Tier
	settings   []byte
	replayedAt time.Time
}

type restartedReader struct{ tier restartedTier }

func (r restartedReader) Tier() tiers.Tier { return r.tier }
func (restartedReader) Alone() bool        { return true }

func (n restartedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if !tiers.AtOrBelow(q.Path, tiers.OwnPath) {
		return n.Tier.Read(ctx, q)
	}
	pending := &sideband.SavedStatePendingError{Refusal: &tiers.StaleError{Path: q.Path}}
	if pending.Replaying = time.Now().Before(n.replayedAt); !pending.Replaying {
		pending.Data = n.settings
	}
	return tiers.View{}, pending
}

func TestFollowTakesOnlyPolicyFromWithheldSettings(t *testing.T) {
	for name, failClosed := range map[string]bool{"fail-closed": true, "fail-open": false} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				node := seeded.NewCluster(t, 1).Node(0)
				if _, err := node.Put(t.Context(), "/services/api/10.9.0.1:80", nil); err != nil {
					t.Fatalf("create the instance: %v", err)
				}
				settings := fmt.Appendf(nil, `{"fail_closed":%t,"drains":{%q:{"since":%q}}}`,
					failClosed, servicedir.DrainKey("10.9.0.1:80"), time.Now().Format(time.RFC3339))
				tier := restartedTier{node.Tier(), settings, time.Now().Add(3 * time.Second)}

				w, err := discovery.Follow(t.Context(), restartedReader{tier}, "/services/api")
				if err != nil {
					t.Fatalf("Follow: %v", err)
				}
				defer w.Close()
				if i, err := w.Pick(); (err != nil) != failClosed {
					t.Errorf("first Pick = %v, %v, want an error: %t", i, err, failClosed)
				}
			})
		})
	}
}
