package tree

import (
	"bytes"
	"fmt"
	"strings"
)

// pastLoader reads the histories of a snapshot.
type historyLoader struct {
	path    string
	past    *pathHistory // the one that is being read; nil: none
	missing int          // how many of its former versions are to come
	ended   bool         // all were read
}

// record reads a record, behind its kind. ok is false for one that can't follow.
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
		f := packedRevision(bytes.Clone(r.bytes()))
		if r.err != nil {
			return false
		}
		l.past.old = append(l.past.old, f)
		l.past.bytes += int64(len(f)) + formerBytes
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

// connect checks that versions can be read, so that nobody needs to look again.
func (l *historyLoader) finish(c *content, isACL func([]byte) bool) error {
	if c.level > FirstLevel && !l.ended {
		return fmt.Errorf("%w: it has no end of histories", ErrCorrupt)
	}
	var err error
	c.pasts.all.each(func(path string, p *pathHistory) bool {
		z, there := c.znodes.get(path)
		there = there && z.kind() != ephemeral
		if there == p.current.deleted || there && z.size() != p.current.size || !p.valid(isACL) {
			err = fmt.Errorf("%w: the history of %q does not fit to it", ErrCorrupt, path)
		}
		return err == nil
	})
	return err
}

// intact tells whether the data of each version can be made.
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
