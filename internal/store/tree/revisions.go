package tree

import (
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// historyView is an immutable view of one path's history, used to serve a single read.
//
// A caller may read a version only if both its stored ACL and the current rules allow that. The
// stored ACL keeps a later grant from exposing an earlier secret, and the current rules make a
// revocation cover all versions. They consist of the znode's ACL. A deleted znode's last ACL can no
// longer be changed, so the ACL of its nearest existing ancestor applies in addition, and so do the
// last ACLs of the deleted ancestors in between.
type historyView struct {
	now    revision
	data   []byte       // data of the current version
	acl    *access.List // the znode's ACL; nil if the znode is deleted
	old    []*former
	caller []tiers.Identity

	readable  bool // the current rules let the caller read the path
	creatable bool // the znode is deleted, and the caller may create it again

	list string       // the most recently decoded ACL, in encoded form
	of   *access.List // the decoded form of list
}

// readHistory serves a WantHistory or WantRevision query.
func (t *Tree) readHistory(q *tiers.Query) (tiers.View, error) {
	s, v, err := t.loadHistory(q)
	if err == nil {
		if q.Want == tiers.WantHistory {
			err = s.listVersions(tiers.Zxid(q.Revision), &v)
		} else {
			err = s.readVersion(q.Revision, &v)
		}
	}
	if err != nil {
		return tiers.View{Zxid: v.Zxid}, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
	}
	return v, nil
}

// loadHistory captures a path's history under the read lock. The result is immutable, so the caller
// can decode it without the lock.
func (t *Tree) loadHistory(q *tiers.Query) (s *historyView, v tiers.View, err error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	v.Zxid = t.zxid
	path := readPath(q.Path)
	z := t.znode(path)
	p, known := t.pasts.all.get(path)
	switch {
	case t.pasts.rule(path) == nil:
		return nil, v, tiers.ErrNoHistory
	case !known && z == nil:
		return nil, v, tiers.ErrNoNode
	case !known && z.kind == ephemeral:
		return nil, v, tiers.ErrNoHistory
	}
	s = &historyView{caller: q.Caller}
	if known {
		s.now, s.old = p.current, p.old
	} else { // the znode has not changed since history was enabled
		s.now = initialRevision(z)
	}
	if z != nil {
		v.Stat = z.stat()
		if !s.now.deleted {
			s.data, s.acl = z.data, z.acl.List
		}
		v.Armed = arm(t.hub, path, z, q.Watch)
	}
	s.readable = s.listOf(&s.now, true).Allows(tiers.PermRead, q.Caller)
	if s.now.deleted {
		ancestor := t.ancestorACL(path)
		s.readable = s.readable && ancestor.Allows(tiers.PermRead, q.Caller) &&
			t.mayReadDeletedAncestors(s, path)
		s.creatable = ancestor.Allows(tiers.PermCreate, q.Caller)
	}
	return s, v, nil
}

// mayReadDeletedAncestors reports whether the last ACL of each deleted ancestor of path, as far as
// the history has it, lets the caller of s read. The caller must hold t.mu at least for reading.
func (t *Tree) mayReadDeletedAncestors(s *historyView, path string) bool {
	for up := tiers.ParentPath(path); t.znode(up) == nil; up = tiers.ParentPath(up) {
		p, known := t.pasts.all.get(up)
		if known && !s.listOf(&p.current, false).Allows(tiers.PermRead, s.caller) {
			return false
		}
	}
	return true
}

// listOf returns the ACL that controls reads of version r of a znode. The boolean is true if r is
// the current version.
func (s *historyView) listOf(r *revision, present bool) *access.List {
	switch {
	case present && s.acl != nil:
		return s.acl
	case r.list == "":
		return openACL.List
	case r.list != s.list:
		s.list, s.of = r.list, access.New((&reader{b: []byte(r.list)}).acl())
	}
	return s.of
}

// mayRead reports whether the caller may read version r. Permission to create a deleted znode
// reveals only the deletion, which has no data, and whose number a release or a conditional write
// needs.
func (s *historyView) mayRead(r *revision, present bool) bool {
	return (s.readable || present && s.creatable) &&
		s.listOf(r, present).Allows(tiers.PermRead, s.caller)
}

// listVersions fills v.History with the versions that the caller may read, newest first. Unless
// asOf is 0, it stops after the first one that is not newer than asOf.
func (s *historyView) listVersions(asOf tiers.Zxid, v *tiers.View) error {
	if asOf == 0 {
		v.History = make([]tiers.Revision, 0, 1+len(s.old))
	}
	if s.mayRead(&s.now, true) {
		v.History = append(v.History, s.now.public())
	}
	next := s.now.author
	for i := len(s.old) - 1; i >= 0; i-- {
		if n := len(v.History); asOf != 0 && n > 0 && v.History[n-1].Zxid <= asOf {
			break
		}
		r, _, _ := s.old[i].revision(next)
		next = r.author
		if s.mayRead(&r, false) {
			v.History = append(v.History, r.public())
		}
	}
	if len(v.History) == 0 {
		return tiers.ErrNoAuth
	}
	return nil
}

// readVersion fills v with the data and metadata of the version with the given number.
func (s *historyView) readVersion(number int64, v *tiers.View) error {
	found := func(r *revision, present bool) error {
		if !s.mayRead(r, present) {
			return tiers.ErrNoAuth
		}
		v.History = []tiers.Revision{r.public()}
		v.ACL = s.listOf(r, present).Redacted(s.caller)
		return nil
	}
	if number == s.now.number {
		v.Data = s.data
		return found(&s.now, true)
	}
	next, whole := s.now.author, len(s.old) // whole is the nearest newer version stored in full
	for i := len(s.old) - 1; i >= 0; i-- {
		r, delta, _ := s.old[i].revision(next)
		next = r.author
		if isSelfContained(delta, r.size) {
			whole = i
		}
		if r.number != number {
			continue
		}
		if err := found(&r, false); err != nil {
			return err
		}
		v.Data = s.dataOf(i, whole)
		return nil
	}
	return tiers.ErrNoRevision
}

// dataOf reconstructs the data of previous version i by applying deltas backward. It starts at the
// given newer version, which must be stored in full; len(s.old) selects the current data.
func (s *historyView) dataOf(i, from int) []byte {
	data, null := s.data, false
	for j := min(from, len(s.old)-1); j >= i; j-- {
		r, delta, _ := s.old[j].revision("")
		data, _ = applyDelta(delta, data, r.size)
		null = r.null || r.deleted
	}
	if null {
		return nil
	}
	return data
}
