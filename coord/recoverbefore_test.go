package coord

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestRecoverBeforeIndexDiscardsWritesAndRouteChanges(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.startVoters(1)[0]
		ready(t, n)
		until(t, "the settings are committed", func() bool { return n.Settings().Revision > 0 })
		for _, path := range []string{"/locks", "/locks/l", "/app", "/app/kept"} {
			do(t, n.Tier(), 0, create(path, tiers.Persistent))
		}
		failOnError(t, tiers.Sync(t.Context(), n.Tier(), "/"))
		options := RecoverOptions{BeforeIndex: n.Status().AppliedIndex + 1}
		do(t, n.Tier(), 0, create("/discarded", tiers.Persistent))
		failOnError(t, second(n.ChangeRoutes(t.Context(),
			RouteChange{Hide: true, Set: []Route{{Prefix: "/app", Tier: "eventual"}}})))
		old := newSession(t, n)
		last := grant(t, n, old.ID())

		// The survivor's own membership is among the discarded entries.
		survivor := w.addNode(Config{Name: "late", Dir: t.TempDir(), Join: []string{n.Addr().String()}})
		ready(t, survivor)
		<-time.After(time.Second) // it stores the new routes in the background
		cfg := survivor.member().cfg
		cfg.Advertise = ""
		failOnError(t, errors.Join(n.Abort(), survivor.Abort()))
		_, _, err := RecoverDir(cfg.Dir, options)
		failOnError(t, err)
		n = w.addNode(cfg)
		ready(t, n)

		for path, want := range map[string]error{"/app/kept": nil, "/discarded": tiers.ErrNoNode} {
			_, err := n.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
			if !errors.Is(err, want) {
				t.Errorf("Read(%s) = %v, want %v", path, err, want)
			}
		}
		txn := tiers.Txn{Session: old.ID(), Ops: []tiers.Op{create("/x", tiers.Persistent)}}
		if _, err := tiers.Do(t.Context(), n.Tier(), txn); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("write in a discarded session = %v, want ErrSessionExpired", err)
		}
		if got := grant(t, n, newSession(t, n).ID()); got.Stat.Czxid <= last.Stat.Czxid {
			t.Errorf("fencing token = %v, want more than %v", got.Stat.Czxid, last.Stat.Czxid)
		}

		failOnError(t, n.Abort())
		if r, _, err := RecoverDir(cfg.Dir, options); err == nil {
			t.Errorf("repeated recovery discarded %d new entries, want an error", r.Discarded)
		}
	})
}
