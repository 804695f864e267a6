package tree

import (
	"bytes"
	"fmt"
	"strings"
)

// historyLoader loads the version histories from a snapshot.
type historyLoader struct {
	path    string
	past    *pathHistory // the history being loaded, or nil
	missing int          // number of its previous versions that are still to be read
	ended   bool         // the closing record has been read
	stale   []string     // paths whose histories finish has dropped
}

// record loads a history record whose kind has already been read. ok is false if the record is
// invalid or out of order.
func (l *historyLoader) record(s *historyStore, kind uint64, r *reader) (ok bool) {
	if l.ended || (l.missing > 0) != (kind == recordFormer) {
		return false
	}
	switch kind {
	case recordPast:
		path := r.string()
		now, delta, whole := packedRevision(r.bytes()).revision("")
		n := r.uint()
		_, dup := s.all.get(path)
		if r.err != nil || !whole || len(delta) > 0 || dup || s.rule(path) == nil ||
			n > uint64(s.rule(path).Versions) {
			return false
		}
		l.path = strings.Clone(path)
		l.past = &pathHistory{current: now, bytes: pastBytes + int64(len(path))}
		l.missing = int(n)
	case recordFormer:
		f := &former{encoded: bytes.Clone(r.bytes())}
		if r.err != nil {
			return false
		}
		l.past.old = append(l.past.old, f)
		l.past.bytes += f.bytes()
		l.missing--
	case recordPasts:
		l.ended = true
		return r.uint() == uint64(s.all.size) && r.uint() == uint64(s.versions)
	}
	if l.missing == 0 {
		s.put(l.path, l.past)
		l.past = nil
	}
	return true
}

// finish verifies that every loaded history matches its znode and can be decoded, so that reads
// need no further checks.
//
// It drops a stale history of a staged value instead of rejecting the snapshot. An online restore
// in releases up to 0.9.0 leaves such a history behind, and all their later snapshots contain it.
func (l *historyLoader) finish(c *content, isACL func([]byte) bool) error {
	if c.level > FirstLevel && !l.ended {
		return fmt.Errorf("%w: the snapshot's version histories have no end record", ErrCorrupt)
	}
	var err error
	for path, p := range c.pasts.all.each {
		z, there := c.znodes.get(path)
		there = there && z.kind() != ephemeral
		matches := there != p.current.deleted && (!there || z.size() == p.current.size)
		switch {
		case matches && p.valid(isACL):
		case strings.HasPrefix(path, stagedValuesRoot+"/"):
			l.stale = append(l.stale, path)
		default:
			err = fmt.Errorf("%w: the version history of %q does not match the znode",
				ErrCorrupt, path)
		}
		if err != nil {
			break
		}
	}
	for _, path := range l.stale {
		c.pasts.remove(path)
	}
	return err
}

// checkLevel returns ErrCorrupt unless all members of a cluster at the given feature level accept
// the loaded histories. Releases below Level7 reject the stale ones that finish drops.
func (l *historyLoader) checkLevel(level Level) error {
	if level >= Level7 || len(l.stale) == 0 {
		return nil
	}
	return fmt.Errorf("%w: an earlier release has left a stale version history of %q in it, which a running cluster accepts only from feature level %d: finish the upgrade, or restore into a new cluster",
		ErrCorrupt, l.stale[0], Level7)
}

// valid reports whether every version in the history can be decoded and its data reconstructed.
func (p *pathHistory) valid(isACL func([]byte) bool) bool {
	_, _, ok := authorOf(p.current.author)
	listed := func(r *revision) bool { return r.list == "" || isACL([]byte(r.list)) }
	ok = ok && listed(&p.current)
	next, size := p.current.author, p.current.size
	for i := len(p.old) - 1; i >= 0 && ok; i-- {
		r, delta, whole := p.old[i].revision(next)
		n, fits := deltaSteps(delta, size, func([]byte, int, int) {})
		_, _, named := authorOf(r.author)
		ok = whole && fits && n == r.size && named && listed(&r)
		next, size = r.author, r.size
	}
	return ok
}
