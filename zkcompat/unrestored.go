package zkcompat

import (
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// unrestoredWatches holds the watches that a client has yet to restore in one tree. output.mu
// guards it.
type unrestoredWatches struct {
	paths, parents map[string]bool
	// bytes is the size of the watches' events. Above maxEventBytes, no more paths are stored, and
	// shownBy counts every znode as watched.
	bytes int
}

func (u *unrestoredWatches) add(path string) {
	if u.bytes <= maxEventBytes && !u.paths[path] && tiers.ValidPath(path) {
		u.bytes += eventOverhead + len(path)
		u.paths[path], u.parents[tiers.ParentPath(path)] = true, true
	}
}

// shownBy reports whether a result from an offline cache returns or lists a watched znode. The next
// connection can then restore that watch. A znode that the cache lacks does not count, because the
// cache may lack it for the whole outage, and every connection would be closed.
func (u *unrestoredWatches) shownBy(path string, v *view, err error) bool {
	if u.bytes > maxEventBytes || err == nil && u.paths[path] {
		return true
	}
	return u.parents[path] && slices.ContainsFunc(v.Children, func(name string) bool {
		return u.paths[strings.TrimSuffix(path, "/")+"/"+name]
	})
}

// markUnrestored records that s has failed to restore a watch on path, which is complete up to the
// given zxid. Callers hold mu.
func (o *output) markUnrestored(s *slot, path string, since tiers.Zxid) {
	s.gap = watchGap{since, untilReconnect}
	h, tree := o.needHorizon(), o.events.treeOf(path)
	if h.unrestored[tree] == nil {
		h.unrestored[tree] = &unrestoredWatches{paths: map[string]bool{}, parents: map[string]bool{}}
	}
	h.unrestored[tree].add(path)
}

// hasUnrestored reports whether the client has yet to restore a watch. h may be nil.
func (h *horizon) hasUnrestored() bool { return h != nil && len(h.unrestored) > 0 }

// passesUnrestored reports whether s could show a change that a watch in horizon.unrestored has
// missed. Its tree serves again, perhaps without a quorum, so the client must reconnect now instead
// of waiting for closeInterrupted. Callers hold mu, and have checked hasUnrestored.
//
// In the replicated tree, checkHorizon covers all results except those of an offline cache. Those
// count only if they return a watched znode, which proves that the next connection can restore the
// watch. A listing does not, because the znode may be on a strong route. Other trees have no zxids
// to prove that the watches have missed nothing, so all their results from a member count.
func (o *output) passesUnrestored(s *slot) bool {
	h, unchecked := o.horizon, s.receipt.View.Unchecked
	passes := func(path string, v *view, seq tiers.Seq, err error) bool {
		if path == "" || codeOf(err) == jute.CodeConnectionLoss {
			return false
		}
		tree := o.events.treeOf(path)
		u := h.unrestored[tree]
		if u == nil {
			return false
		}
		if tree == replicatedTree {
			return unchecked && u.paths[path] && o.lastChangeShown(s) > h.checked
		}
		return seq != 0 && (!unchecked || u.shownBy(path, v, err))
	}

	for i := range s.parts {
		if p := &s.parts[i]; passes(p.path, &p.view, p.view.Seq, p.err) {
			return true
		}
	}
	v := &s.receipt.View
	return passes(s.subject.path, v, max(s.receipt.Seq, v.Seq), s.err)
}
