package coord

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers"
)

func TestPutReplacesTTLFromFeatureLevel6(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ctx, dir := t.Context(), t.TempDir()
		old := &membership.Release{Version: "0.6.0", Newest: 5, Identifies: true}
		n := w.mustStartRelease(old, "one", "10.0.0.1", dir, 1)
		ready(t, n)
		restart := func() {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
			n = w.mustStartRelease(nil, "one", "10.0.0.1", dir, 1)
			ready(t, n)
		}
		extend := func(level int, want error) {
			paths := []string{"/token", "/services/token"}
			for _, path := range paths {
				for _, ttl := range []time.Duration{5 * time.Second, time.Hour} {
					if _, err := n.Put(ctx, path, nil, data.TTL(ttl)); err != nil {
						t.Fatal(err)
					}
				}
			}
			restart()
			time.Sleep(70 * time.Second) // the eventual tier checks once a minute
			for _, path := range paths {
				if _, _, err := n.Get(ctx, path); !errors.Is(err, want) {
					t.Errorf("level %d: Get(%s) after the first TTL = %v, want %v", level, path, err, want)
				}
			}
		}
		restart()
		extend(5, tiers.ErrNoNode)
		if _, err := n.Upgrade(ctx); err != nil {
			t.Fatal(err)
		}
		extend(6, nil)
	})
}
