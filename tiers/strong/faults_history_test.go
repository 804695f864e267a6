package strong

import (
	"errors"
	"fmt"
	"sync"

	"github.com/strata-coord/strata/tiers"
)

// keepVersions enables znode history, with so little capacity that some versions are evicted.
func keepVersions(c *faultCluster) {
	c.history = &History{Room: 100_000, Rules: []HistoryRule{{Prefix: "/", Versions: 40}}}
}

// versions records the data of acknowledged writes.
type versions struct {
	mu  sync.Mutex
	all []writtenData // guarded by mu
}

type writtenData struct {
	path, data string
	zxid       tiers.Zxid
}

func (v *versions) add(ops []tiers.Op, r *tiers.Receipt) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i := range ops {
		op := &ops[i]
		if op.Kind == tiers.OpSetData || op.Kind == tiers.OpCreate && !op.Mode.IsEphemeral() {
			path := op.Path
			if p := r.Results[i].Path; p != "" {
				path = p
			}
			v.all = append(v.all, writtenData{path, string(op.Data), r.Zxid})
		}
	}
}

// check fails if a path's history lacks an acknowledged write but retains older versions.
func (v *versions) check(t *Tier) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	logs := make(map[string][]tiers.Revision)
	for _, w := range v.all {
		log, known := logs[w.path]
		if !known {
			q := tiers.Query{Path: w.path, Want: tiers.WantHistory, Caller: super}
			view, err := t.ReadLocal(q)
			if errors.Is(err, tiers.ErrNoHistory) {
				return nil
			}
			if err != nil && !errors.Is(err, tiers.ErrNoNode) {
				return err
			}
			log = view.History
			logs[w.path] = log
		}
		if len(log) == 0 || log[len(log)-1].Zxid > w.zxid {
			continue // evicted
		}
		found := false
		for _, r := range log {
			if r.Zxid != w.zxid || r.Deleted {
				continue
			}
			view, err := t.ReadLocal(tiers.Query{
				Path: w.path, Want: tiers.WantRevision, Revision: r.Number, Caller: super,
			})
			if err != nil {
				return fmt.Errorf("version %d of %s: %w", r.Number, w.path, err)
			}
			found = found || string(view.Data) == w.data
		}
		if !found {
			return fmt.Errorf("lost version: %s was %q at %v, and its history has %+v", w.path,
				w.data, w.zxid, log)
		}
	}
	return nil
}
