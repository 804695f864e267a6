package coord

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// A session that is not in the Raft log keeps its registration through a rolling restart, even
// after the member that opened it has restarted.
func TestLocalSessionsOutliveARollingRestart(t *testing.T) {
	t.Parallel()
	withNetwork(t, 5, func(t *testing.T, w *testNetwork) {
		join := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		names := []string{"one", "two", "three"}
		dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
		var ns []*Node
		for i, name := range names {
			ns = append(ns, w.mustStartRelease(nil, name, join[i][:8], dirs[i], 3, join...))
		}
		ready(t, ns...)
		const timeout = 10 * time.Second
		l, err := ns[0].Sessions().Open(t.Context(), timeout, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		do(t, ns[0].Tier(), l.ID, create("/services/api", tiers.Ephemeral))
		for i := range longtest.PickQuick(2, 5) { // the client moves to the next member at each restart
			at, next := i%3, (i+1)%3
			if err := ns[at].Close(); err != nil {
				t.Fatal(err)
			}
			if _, err = ns[next].Sessions().Attach(t.Context(), l.ID, l.Password[:], timeout,
				func(error) {}); err != nil {
				t.Fatalf("restart %d: move the session from %s to %s: %v",
					i, names[at], names[next], err)
			}
			if _, err := ns[next].Tier().Read(t.Context(),
				tiers.Query{Path: "/services/api"}); err != nil {
				t.Errorf("restart %d: Read of the registration: %v", i, err)
			}
			ns[at] = w.mustStartRelease(nil, names[at], join[at][:8], dirs[at], 3, join...)
			ready(t, ns[at])
			for range 15 { // longer than the timeout
				ns[next].Sessions().Touch(l.ID)
				<-time.After(time.Second)
			}
		}
	})
}
