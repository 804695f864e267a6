package coord

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestNodeReportsSessionsWatchesAndMetrics(t *testing.T) {
	n := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"})
	ready(t, n)
	owner, err := n.Sessions().Open(t.Context(), 10*time.Second, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/owned", "/services/owned"} {
		do(t, n.Tier(), owner.ID, create(path, tiers.Ephemeral))
	}
	local, err := n.Sessions().Open(t.Context(), 10*time.Second, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	list := n.SessionList()
	if len(list) != 2 {
		t.Fatalf("SessionList() = %+v, want 2 sessions", list)
	}
	for _, x := range list {
		age := time.Since(x.Heard)
		if x.Timeout <= 0 || age < 0 || age > time.Minute || x.Member != "one" {
			t.Errorf("session = %+v, want a timeout, a recent heartbeat and member one", x)
		}
		switch x.ID {
		case local.ID:
			if !x.Local || len(x.Ephemerals) != 0 || x.Timeout != local.Timeout {
				t.Errorf("local session = %+v, want Local, no ephemerals and its negotiated timeout",
					x)
			}
		default:
			if x.Local || !slices.Equal(x.Ephemerals, []string{"/owned", "/services/owned"}) {
				t.Errorf("owner session = %+v, want a replicated session with both ephemerals", x)
			}
		}
	}
	var got []string
	w := new(nopWatcher)
	for _, path := range []string{"/a", "/services/b", "/config/c"} {
		if err := n.Tier().AddWatch(path, tiers.ScopePersistent, w); err != nil {
			t.Fatal(err)
		}
	}
	n.EachDataWatch(func(x tiers.Watcher, path string) {
		if x == w {
			got = append(got, path)
		}
	})
	slices.Sort(got)
	if !slices.Equal(got, []string{"/a", "/config/c", "/services/b"}) {
		t.Errorf("watched paths = %v, want /a, /config/c and /services/b", got)
	}
	if count := n.WatchesOf(w); count != 3 {
		t.Errorf("%d watches, want 3", count)
	}
	if f := n.Metrics(); f.Fsync.Count == 0 || f.Fsync.Min > f.Fsync.Max ||
		f.Fsync.Sum < f.Fsync.Max || f.LastProposal <= 0 || f.MinProposal > f.MaxProposal {
		t.Errorf("Metrics() = %+v, want consistent fsync and proposal statistics", f)
	}
}
