//go:build foreign && linux

package releases

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// discardedDir is a copy of autoDir whose last writes "strata recover --before-index" has
// discarded. No instance has opened it since.
const discardedDir = "auto-discarded"

// discardedPrefix starts the name of the sequential znode that a discarded entry has created.
const discardedPrefix = "/app/discarded-"

// storedDiscard describes the log entries that discardedDir has lost.
type storedDiscard struct {
	Index      uint64 `json:"index"` // of the first entry
	Zxid       int64  `json:"zxid"`  // of the last write
	Sequential string `json:"sequential"`
}

// lastIndex returns the index of the last log entry in the directory of a stopped instance.
func (w *workspace) lastIndex(dir string) uint64 {
	var report struct {
		LastIndex uint64 `json:"last_index"`
	}
	check(w.t, json.Unmarshal([]byte(w.run("recover --data-dir %s --dry-run -o json", dir)), &report))
	return report.LastIndex
}

// recordDiscard must run after the instance in autoDir has stopped.
func (r *recorder) recordDiscard() {
	check(r.t, os.CopyFS(r.path(discardedDir), os.DirFS(r.path(autoDir))))
	index := r.lastIndex(discardedDir) + 1

	node, ctx := r.openAutoRole(discardedDir, r.want.AutoAddress)
	created, _, err := data.Create(ctx, node, discardedPrefix, nil, data.Sequential())
	check(r.t, err)
	stat, err := node.Put(ctx, autoRolePaths[0], []byte("discarded"))
	check(r.t, err)
	check(r.t, node.Close())

	r.run("recover --data-dir %s --before-index %d --yes", discardedDir, index)
	r.want.Discard = storedDiscard{Index: index, Zxid: int64(stat.Mzxid), Sequential: created}
}

// The discarded writes stay lost, and the zxids and sequence numbers that they used are not reused.
func TestLogEntriesDiscardedByEarlierReleasesStayDiscarded(t *testing.T) {
	hasDiscard := func(f *fixture) bool { return f.discard }
	forEachFixture(t, hasDiscard, func(t *testing.T, w *workspace) {
		lost := w.want.Discard
		node, ctx := w.openAutoRole(discardedDir, freeAddr(t))
		w.checkAutoRolePaths(ctx, node)
		if _, _, err := node.Get(ctx, lost.Sequential); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Get(%s) = %v, want ErrNoNode", lost.Sequential, err)
		}

		created, stat, err := data.Create(ctx, node, discardedPrefix, nil, data.Sequential())
		check(t, err)
		if created <= lost.Sequential {
			t.Errorf("sequential create = %s, want a name after %s", created, lost.Sequential)
		}
		if int64(stat.Czxid) <= lost.Zxid {
			t.Errorf("new zxid = %v, want more than the discarded %#x", stat.Czxid, lost.Zxid)
		}
		check(t, node.Close())

		// Repeating the release's command must not discard the new cluster's entries.
		r := w.try(fmt.Sprintf("recover --data-dir %s --before-index %d --yes", discardedDir, lost.Index))
		if want := "snapshot already includes"; r.err == nil || !strings.Contains(r.stderr, want) {
			t.Errorf("repeated recovery = %v, want an error with %q", r.err, want)
		}
	})
}

// probeDiscard adds the fields of a recovery that discards the last log entry.
func (p *prober) probeDiscard() {
	index := p.lastIndex(autoDir)
	for _, flags := range []string{"--dry-run --verbose", "--yes"} {
		p.addFields("json strata recover --before-index N "+flags+":",
			p.run("recover --data-dir %s --before-index %d %s -o json", autoDir, index, flags))
	}
}
