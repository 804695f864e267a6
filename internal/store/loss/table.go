// Package loss records the ephemeral znodes that a tree has lost to session expiry, so that readers
// can distinguish them from deleted ones. See [tiers.WantLosses].
package loss

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/tiers"
)

const (
	// MaxEntries and maxBytes limit how many expired ephemeral znodes a Table remembers. The oldest
	// are evicted first. maxBytes applies to their names and data, and separately to their ACLs.
	MaxEntries = 1 << 15
	maxBytes   = 16 << 20
	// window limits how long an expired ephemeral znode is remembered: it is forgotten when a
	// sibling expires more than this much later. The value exceeds the time for which
	// discovery.KeepLost keeps using expired instances while others are live.
	window = 11 * time.Minute
)

// Table remembers the ephemeral znodes that were recently lost to session expiry, grouped by
// parent. It is local to a member and is not replicated. The tree's lock guards it. The zero value
// is ready to use.
type Table struct {
	parents map[string]*parent
	queue   []*entry // in order of insertion, including entries that their parent has dropped
	bytes   int
	acls    acltable.Usage // of the entries in queue
}

type parent struct {
	path    string
	acl     *access.List // the parent's ACL when a child last expired
	entries []*entry     // oldest first; never empty
	byName  map[string]*entry
}

type entry struct {
	tiers.Loss
	acl, dirACL *access.List
	parent      *parent
}

// Empty reports whether the table holds no expired znodes, in which case callers can skip Created
// and Deleted.
func (t *Table) Empty() bool { return len(t.parents) == 0 }

// Add records that an ephemeral child of dir was removed because its session expired. acl is the
// child's ACL and dirACL that of dir.
func (t *Table) Add(dir string, l tiers.Loss, acl, dirACL *access.List) {
	p := t.parents[dir]
	if p == nil {
		if t.parents == nil {
			t.parents = make(map[string]*parent)
		}
		p = &parent{path: dir, byName: make(map[string]*entry)}
		t.parents[dir] = p
	}
	t.clear(p.byName[l.Name])
	l.Data = slices.Clone(l.Data) // the original may pin a larger buffer
	e := &entry{Loss: l, acl: acl, dirACL: dirACL, parent: p}
	p.acl, p.entries, p.byName[l.Name] = dirACL, append(p.entries, e), e
	t.queue = append(t.queue, e)
	t.bytes += len(dir) + len(l.Name) + len(l.Data)
	t.acls.Add(acl)
	t.acls.Add(dirACL)
	for l.Time.Sub(p.entries[0].Time) > window {
		t.dropOldest(p)
	}
	for len(t.queue) > MaxEntries || t.bytes > maxBytes || t.acls.Bytes() > maxBytes {
		oldest := t.queue[0]
		t.queue[0], t.queue = nil, t.queue[1:]
		if p := oldest.parent; len(p.entries) > 0 && p.entries[0] == oldest {
			t.dropOldest(p)
		}
		t.bytes -= len(oldest.parent.path)
		t.acls.Remove(oldest.acl)
		t.acls.Remove(oldest.dirACL)
	}
}

// Created records that path was created, so that it is no longer reported as lost to session
// expiry. siblings is the new number of its parent's children if the znode is ephemeral, and zero
// otherwise.
func (t *Table) Created(path string, siblings int) {
	dir, name := tiers.SplitPath(path)
	if p := t.parents[dir]; p != nil {
		t.clear(p.byName[name])
		latest := p.entries[len(p.entries)-1]
		latest.Siblings = max(latest.Siblings, siblings)
	}
}

// Correct replaces the data of the lost znode at path, if there is one. nil means that the data is
// unknown.
func (t *Table) Correct(path string, data []byte) {
	dir, name := tiers.SplitPath(path)
	if p := t.parents[dir]; p != nil && p.byName[name] != nil {
		e := p.byName[name]
		t.bytes += len(data) - len(e.Data)
		e.Data = slices.Clone(data)
	}
}

// Deleted records that a client deleted path. Afterwards, neither path nor its children are
// reported as lost to session expiry.
func (t *Table) Deleted(path string) {
	t.Created(path, 0)
	for p := t.parents[path]; p != nil && len(p.entries) > 0; {
		t.dropOldest(p)
	}
}

// List returns the children of dir that were recently lost to session expiry, oldest first. The
// result is never nil. dirACL is the current ACL of dir, or nil if it does not exist. ok is false
// if caller may not read dir.
func (t *Table) List(
	dir string, dirACL *access.List, caller []tiers.Identity,
) (losses []tiers.Loss, ok bool) {
	p := t.parents[dir]
	if dirACL == nil && p != nil {
		dirACL = p.acl
	}
	if dirACL != nil && !dirACL.Allows(tiers.PermRead, caller) {
		return nil, false
	}
	if p == nil {
		return []tiers.Loss{}, true
	}
	losses = make([]tiers.Loss, len(p.entries))
	for i, e := range p.entries {
		losses[i] = e.Loss
		if !e.acl.Allows(tiers.PermRead, caller) {
			losses[i].Name, losses[i].Data = "", nil
		}
	}
	return losses, true
}

// ListDeleted is like List for a dir that no longer exists. A revocation cannot reach the ACL that
// dir had, so caller must also be allowed to read its nearest existing ancestor, whose ACL
// ancestorACL returns.
func (t *Table) ListDeleted(
	dir string, ancestorACL func(path string) *access.List, caller []tiers.Identity,
) (losses []tiers.Loss, ok bool) {
	if t.parents[dir] != nil && !ancestorACL(dir).Allows(tiers.PermRead, caller) {
		return nil, false
	}
	return t.List(dir, nil, caller)
}

// clear forgets the name and data of an expired znode. It keeps the time and sibling count, which
// readers need to judge how many siblings expired together. e may be nil.
func (t *Table) clear(e *entry) {
	if e == nil || e.Name == "" {
		return
	}
	delete(e.parent.byName, e.Name)
	t.bytes -= len(e.Name) + len(e.Data)
	e.Name, e.Data = "", nil
}

func (t *Table) dropOldest(p *parent) {
	t.clear(p.entries[0])
	p.entries[0], p.entries = nil, p.entries[1:]
	if len(p.entries) == 0 {
		delete(t.parents, p.path)
	}
}
