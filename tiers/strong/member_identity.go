package strong

import (
	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

// Untouched reports whether this member has no log, vote or snapshot. Unlike Fresh, it uses only
// in-memory state, so a stalled disk cannot block it.
func (t *Tier) Untouched() bool { return t.raft.CurrentTerm() == 0 && t.raft.LastIndex() == 0 }

// Registration returns a channel that is closed once this member has been assigned its member
// number. Key is valid from then on.
func (t *Tier) Registration() <-chan struct{} { return t.self.done }

// LoggedKey returns the cluster's secret from the local tree or log, for callers that need it
// before a quorum is available to confirm the commit index. It returns nil unless the log proves
// that the secret was committed.
//
// The proof is a transaction that follows a member registration, which in turn follows the secret.
// A member submits transactions only after its registration is committed, and every entry before a
// committed entry is committed too.
func (t *Tier) LoggedKey() (key []byte) {
	if key := t.tree.Key(); len(key) > 0 {
		return key
	}
	return provenKey(t.raftLog)
}

func provenKey(log raft.LogStore) (key []byte) {
	first, errFirst := log.FirstIndex()
	last, errLast := log.LastIndex()
	if errFirst != nil || errLast != nil || first != 1 {
		return nil
	}
	registered := false
	for i := first; i <= last; i++ {
		var l raft.Log
		if log.GetLog(i, &l) != nil || disk.IsPlaceholder(&l) {
			return nil
		}
		if l.Type != raft.LogCommand {
			continue
		}
		e, err := tree.DecodeEntry(l.Data)
		switch {
		case err != nil:
			return nil
		case key == nil && e.Register != nil:
			return nil
		case key == nil:
			key = e.Key
		case e.Register != nil:
			registered = true
		case registered && len(e.Batches) > 0:
			return key
		}
	}
	return nil
}
