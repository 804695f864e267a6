package feed

import (
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

const (
	// remembered and rememberedBytes bound a History: its entries, and the bytes of their paths.
	maxHistoryEntries = 1 << 16
	maxHistoryBytes   = 8 << 20
)

// History is a tree's memory of which paths have changed, and when. It is a part of the tree, whose
// lock guards it: the tree writes it while it changes, and a [Moment] reads it.
//
// Its positions only grow. The zero History is that of an empty tree.
type History struct {
	at      uint64  // the position of the tree
	floor   uint64  // what has changed after it is in entries
	entries []entry // a ring, whose length is a power of two
	first   int     // the oldest one
	n       int
	bytes   int           // of the paths
	wake    notify.Signal // nil: nobody reads
}

// entry is one change of a path.
type entry struct {
	path string
	at   uint64
	was  *access.List // who could see the znode before; nil: everybody
}

// nobody sees what is not there.
var nobody = access.New([]tiers.ACL{{}})

// Created notes that a znode was created in the commit that leads to position at.
func (h *History) Created(at uint64, path string) { h.Changed(at, path, nobody) }

// Changed notes that a znode has changed or gone in the commit that leads to position at. was is
// its access control list before; nil: the open one.
func (h *History) Changed(at uint64, path string, was *access.List) {
	for h.n == maxHistoryEntries || h.n > 0 && h.bytes+len(path) > maxHistoryBytes {
		h.dropOldest()
	}
	if h.n == len(h.entries) {
		h.grow()
	}
	h.entries[(h.first+h.n)&(len(h.entries)-1)] = entry{path, at, was}
	h.n++
	h.bytes += len(path)
}

// Commit ends a commit: the tree is now at that position.
func (h *History) Commit(at uint64) {
	h.at = at
	if h.wake != nil {
		h.wake.Set()
	}
}

// Reset notes that the tree has another state, at that position, and nobody knows what has changed.
func (h *History) Reset(at uint64) {
	h.floor, h.entries, h.first, h.n, h.bytes = at, nil, 0, 0, 0
	h.Commit(at)
}

// At returns the position of the tree.
func (h *History) At() uint64 { return h.at }

// since calls f with the changes after a position, the latest first. ok is false if they are not
// all known.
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

// forget drops the oldest entry.
func (h *History) dropOldest() {
	e := &h.entries[h.first]
	h.floor = e.at
	h.bytes -= len(e.path)
	*e = entry{}
	h.first = (h.first + 1) & (len(h.entries) - 1)
	h.n--
}

func (h *History) grow() {
	more := make([]entry, max(64, 2*len(h.entries)))
	n := copy(more, h.entries[h.first:])
	copy(more[n:], h.entries[:h.first])
	h.entries, h.first = more, 0
}
