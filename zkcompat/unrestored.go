package zkcompat

import (
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// unrestoredWatches holds the watches that a client has yet to restore in a tree without replicated
// zxids, where no position can prove that they have missed nothing. output.mu guards it.
type unrestoredWatches struct {
	paths, parents map[string]bool
	// bytes is the size of the watches' events. Above maxEventBytes, no more paths are stored, and
	// every znode counts as watched.
	bytes int
}

func (u *unrestoredWatches) add(path string) {
	if u.bytes <= maxEventBytes && !u.paths[path] && tiers.ValidPath(path) {
		u.bytes += eventOverhead + len(path)
		u.paths[path], u.parents[tiers.ParentPath(path)] = true, true
	}
}

// passedBy reports whether the client must restore the watches before it receives the result of an
// operation on their tree. An offline cache counts only if it returns or lists a watched znode,
// because it may lack that znode indefinitely and must stay readable.
func (u *unrestoredWatches) passedBy(op jute.Opcode, path string, unchecked bool) bool {
	lists := op == jute.OpGetChildren || op == jute.OpGetChildren2
	return !unchecked || u.bytes > maxEventBytes || u.paths[path] || lists && u.parents[path]
}

// markUnrestored records that s has failed to restore a watch on path, which is complete up to the
// given zxid. Callers hold mu.
func (o *output) markUnrestored(s *slot, path string, since tiers.Zxid) {
	s.gap = watchGap{since, untilReconnect}
	h, tree := o.needHorizon(), o.events.treeOf(path)
	if tree == replicatedTree {
		return
	}
	if h.unrestored[tree] == nil {
		h.unrestored[tree] = &unrestoredWatches{paths: map[string]bool{}, parents: map[string]bool{}}
	}
	h.unrestored[tree].add(path)
}

// passesUnrestored reports whether s could show a change that a watch in horizon.unrestored has
// missed. Its tree serves again, perhaps without a quorum, so the client must reconnect now instead
// of waiting for closeInterrupted. Callers hold mu.
func (o *output) passesUnrestored(s *slot) bool {
	if o.horizon == nil || len(o.horizon.unrestored) == 0 {
		return false
	}
	passes := func(op jute.Opcode, path string, seq tiers.Seq, err error) bool {
		if path == "" || seq == 0 || codeOf(err) == jute.CodeConnectionLoss {
			return false
		}
		u := o.horizon.unrestored[o.events.treeOf(path)]
		return u != nil && u.passedBy(op, path, s.receipt.View.Unchecked)
	}
	for i := range s.parts {
		if p := &s.parts[i]; passes(p.op, p.path, p.view.Seq, p.err) {
			return true
		}
	}
	return passes(s.op, s.subject.path, max(s.receipt.Seq, s.receipt.View.Seq), s.err)
}
