// Package loss records the ephemeral znodes that a tree has lost to session expiry, so that readers
// can distinguish them from deleted ones. See [tiers.WantLosses].
package loss

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

const (
	// MaxEntries and maxBytes limit a Table. The oldest losses are evicted first.
	MaxEntries = 1 << 15
	maxBytes   = 16 << 20
	// window is how long before its latest loss a parent's earlier losses are retained. It exceeds
	// the time for which discovery retains lost instances while others are live.
	window = 11 * time.Minute
)

// Table holds recent losses by parent. It is local to a member and is not part of the replicated
// state. The tree's lock guards it. The zero value is ready to use.
type Table struct {
	parents map[string]*parent
	queue   []*entry // in order of insertion, including entries that their parent has dropped
	bytes   int
}

type parent struct {
	path    string
	acl     *access.List // the parent's ACL at the time of its latest loss
	entries []*entry     // oldest first; never empty
	byName  map[string]*entry
}

type entry struct {
	tiers.Loss
	acl    *access.List
	parent *parent
}

// Empty reports whether there are no losses, in which case Created and Deleted do nothing.
func (t *Table) Empty() bool { return len(t.parents) == 0 }

// Add records the loss of a child of dir. acl is the child's ACL and dirACL that of dir.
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
	e := &entry{Loss: l, acl: acl, parent: p}
	p.acl, p.entries, p.byName[l.Name] = dirACL, append(p.entries, e), e
	t.queue = append(t.queue, e)
	t.bytes += len(dir) + len(l.Name) + len(l.Data)
	for l.Time.Sub(p.entries[0].Time) > window {
		t.dropOldest(p)
	}
	for len(t.queue) > MaxEntries || t.bytes > maxBytes {
		oldest := t.queue[0]
		t.queue[0], t.queue = nil, t.queue[1:]
		if p := oldest.parent; len(p.entries) > 0 && p.entries[0] == oldest {
			t.dropOldest(p)
		}
		t.bytes -= len(oldest.parent.path)
	}
}

// Created records that path was created. If it is ephemeral, siblings is the new number of its
// parent's children; otherwise it is zero.
func (t *Table) Created(path string, siblings int) {
	dir, name := tiers.SplitPath(path)
	if p := t.parents[dir]; p != nil {
		t.clear(p.byName[name])
		latest := p.entries[len(p.entries)-1]
		latest.Siblings = max(latest.Siblings, siblings)
	}
}

// Deleted records that a client deleted path. Neither path nor its children count as lost
// afterwards.
func (t *Table) Deleted(path string) {
	t.Created(path, 0)
	for p := t.parents[path]; p != nil && len(p.entries) > 0; {
		t.dropOldest(p)
	}
}

// List returns the losses below dir, oldest first. The result is never nil. dirACL is the current
// ACL of dir, or nil if it does not exist. ok is false if caller may not read dir.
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
		if losses[i] = e.Loss; !e.acl.Allows(tiers.PermRead, caller) {
			losses[i].Name, losses[i].Data = "", nil
		}
	}
	return losses, true
}

// clear removes the name and data of e, which may be nil. Its time and sibling count remain,
// because they also describe the losses before it.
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
