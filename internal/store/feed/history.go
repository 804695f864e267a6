package feed

import (
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxHistoryEntries and maxHistoryBytes limit the number of entries in a History and the total
	// length of their paths.
	maxHistoryEntries = 1 << 16
	maxHistoryBytes   = 8 << 20
	// maxHistoryACLBytes limits the memory of the previous ACLs that the entries keep alive.
	maxHistoryACLBytes = 32 << 20
)

// History is a bounded log of which paths changed at which positions. It belongs to a tree and is
// guarded by the tree's lock: the tree writes it during commits, and a Feeder reads it through a
// [Moment].
//
// Positions never decrease. The zero History is valid for an empty tree.
type History struct {
	at      uint64  // the tree's current position
	floor   uint64  // entries contains all changes after this position
	entries []entry // ring buffer whose length is a power of two
	first   int     // index of the oldest entry
	n       int
	bytes   int            // total length of the entries' paths
	acls    acltable.Usage // of the entries
	wake    notify.Signal  // signaled at each commit; nil if there are no feeds
}

// entry records that a commit changed the znode at path.
type entry struct {
	path string
	at   uint64
	was  *access.List // the znode's previous ACL; nil for the open ACL
}

// nobody is an ACL that grants no permissions. It serves as the previous ACL of a newly created
// znode.
var nobody = access.New([]tiers.ACL{{}})

// Created records that the commit at the given position created the znode at path.
func (h *History) Created(at uint64, path string) { h.Changed(at, path, nobody) }

// Changed records that the commit at the given position modified or deleted the znode at path. The
// ACL argument is the znode's previous ACL, or nil for the open ACL.
func (h *History) Changed(at uint64, path string, was *access.List) {
	for h.n == maxHistoryEntries || h.n > 0 && h.bytes+len(path) > maxHistoryBytes ||
		h.acls.Bytes() > maxHistoryACLBytes {
		h.dropOldest()
	}
	if h.n == len(h.entries) {
		h.grow()
	}
	h.entries[(h.first+h.n)&(len(h.entries)-1)] = entry{path, at, was}
	h.n++
	h.bytes += len(path)
	h.acls.Add(was)
}

// Commit records that the tree has applied all commits up to the given position, and wakes the
// Feeder.
func (h *History) Commit(at uint64) {
	h.at = at
	if h.wake != nil {
		h.wake.Set()
	}
}

// Reset discards all recorded changes and continues from the given position. The tree calls it
// after its state was replaced, for example by a snapshot.
func (h *History) Reset(at uint64) {
	h.floor, h.entries, h.first, h.n, h.bytes = at, nil, 0, 0, 0
	h.acls = acltable.Usage{}
	h.Commit(at)
}

// At returns the position of the tree's latest commit.
func (h *History) At() uint64 { return h.at }

// since calls f for each change after the given position, newest first. ok is false if some of
// those changes have been evicted.
func (h *History) since(at uint64, f func(path string, was *access.List)) (ok bool) {
	if at < h.floor {
		return false
	}
	for i := h.n - 1; i >= 0; i-- {
		e := &h.entries[(h.first+i)&(len(h.entries)-1)]
		if e.at <= at {
			break
		}
		f(e.path, e.was)
	}
	return true
}

// dropOldest evicts a thousandth of the entries, and at least one. Evicting several together lets
// their cache misses overlap.
func (h *History) dropOldest() {
	for range max(1, h.n/1024) {
		e := &h.entries[h.first]
		h.floor = e.at
		h.bytes -= len(e.path)
		h.acls.Remove(e.was)
		*e = entry{}
		h.first = (h.first + 1) & (len(h.entries) - 1)
		h.n--
	}
}

func (h *History) grow() {
	more := make([]entry, max(64, 2*len(h.entries)))
	n := copy(more, h.entries[h.first:])
	copy(more[n:], h.entries[:h.first])
	h.entries, h.first = more, 0
}
