package coord

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
)

func TestTTLThatPutReplacedSurvivesRestart(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ctx, dir, paths := t.Context(), t.TempDir(), []string{"/token", "/services/token"}
		n := w.start("one", "10.0.0.1", dir, 1)
		ready(t, n)
		for _, path := range paths {
			for _, ttl := range []time.Duration{5 * time.Second, time.Hour} {
				failOnError(t, second(n.Put(ctx, path, nil, data.TTL(ttl))))
			}
		}

		failOnError(t, n.Close())
		n = w.start("one", "10.0.0.1", dir, 1)
		ready(t, n)
		time.Sleep(70 * time.Second) // the eventual tier checks once a minute
		for _, path := range paths {
			if _, _, err := n.Get(ctx, path); err != nil {
				t.Errorf("Get(%s) after the first TTL = %v, want nil", path, err)
			}
		}
	})
}
