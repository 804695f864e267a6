package tree

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// A page ends after the commit that reaches either limit, so that it holds the tree's lock briefly.
const (
	changePageBytes = 1 << 20 // of the changes below the path, whether or not they are hidden
	changePageScan  = 1 << 14 // changes of any path
)

// ChangeLogStats describes the change log of one route.
type ChangeLogStats struct {
	Prefix   string `json:"prefix"`
	Bytes    int64  `json:"bytes"`
	Capacity int64  `json:"capacity"` // the route's setting, unless the memory budget allows less
}

// ChangeLogs returns the statistics of all change logs.
func (t *Tree) ChangeLogs() (stats []ChangeLogStats) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, l := range t.logs.all {
		stats = append(stats, ChangeLogStats{l.Prefix, l.bytes, l.capacity})
	}
	return stats
}

// readChanges serves a WantChanges query. The caller must hold t.mu.
func (t *Tree) readChanges(q *tiers.Query) (*tiers.LogPage, error) {
	if q.Watch != nil || q.Revision < tiers.NoCursor || !tiers.ValidPath(q.Path) {
		return nil, fmt.Errorf("%w: a read of changes needs a valid path, a cursor that is not negative, and no watch",
			tiers.ErrBadArguments)
	}
	r := changeReader{t: t, path: q.Path, caller: q.Caller}
	if !r.mayReadNow(q.Path) {
		return nil, tiers.ErrNoAuth
	}
	l := t.logs.of(q.Path)
	if l == nil {
		return nil, tiers.ErrNoChangeLog
	}
	// The router has checked this too, but its routes can differ from the tree's for a moment.
	for _, nested := range l.Nested {
		if tiers.AtOrBelow(nested, q.Path) {
			return nil, fmt.Errorf("%w: the path contains the route %s: read the changes of each route separately",
				tiers.ErrContract, nested)
		}
	}

	const remedy = "read the current state again, and continue from its zxid"
	switch after := tiers.Zxid(q.Revision); {
	case after == tiers.NoCursor:
		return &tiers.LogPage{After: t.zxid}, nil
	case after > t.zxid:
		return nil, fmt.Errorf("%w: the cursor %#x is ahead of the cluster's zxid %#x: %s",
			tiers.ErrCompacted, int64(after), int64(t.zxid), remedy)
	case after < t.hub.Floor(q.Path, l.id, l.floor):
		return nil, fmt.Errorf("%w: the cursor is %#x, but the log of %s starts after %#x: %s",
			tiers.ErrCompacted, int64(after), l.Prefix, int64(l.floor), remedy)
	default:
		return r.readPage(l, after), nil
	}
}

// changeReader reads the changes at and below one path for one caller, under Tree.mu.
type changeReader struct {
	t      *Tree
	path   string
	caller []tiers.Identity

	readableDirs map[string]bool // the results of mayReadAncestors, by parent
}

// readPage selects the changes before it converts them, so that it allocates each of the page's
// large slices once.
func (r *changeReader) readPage(l *changeLog, after tiers.Zxid) *tiers.LogPage {
	page := &tiers.LogPage{After: r.t.zxid}
	var (
		selected         = make([]*loggedChange, 0, 8)
		bytes            int64
		commits, scanned int
	)
	previous := after
	for c := range l.queue.after(after) {
		if c.zxid != previous && (bytes >= changePageBytes || scanned >= changePageScan) {
			page.After = previous
			break
		}
		previous = c.zxid
		scanned++
		if !tiers.AtOrBelow(c.path, r.path) {
			continue
		}
		if n := len(selected); n == 0 || selected[n-1].zxid != c.zxid {
			commits++
		}
		bytes += c.size()
		selected = append(selected, c)
	}
	if commits > 0 {
		page.Commits = r.publicCommits(selected, commits)
	}
	return page
}

// publicCommits converts the changes of n commits, and counts those that the caller may not read.
func (r *changeReader) publicCommits(changes []*loggedChange, n int) []tiers.LoggedCommit {
	commits := make([]tiers.LoggedCommit, 0, n)
	visible := make([]tiers.LoggedChange, 0, len(changes)) // the commits share this allocation
	first := 0                                             // the current commit's index in visible
	for _, c := range changes {
		if len(commits) == 0 || commits[len(commits)-1].Zxid != c.zxid {
			commits = append(commits, tiers.LoggedCommit{Zxid: c.zxid})
			first = len(visible)
		}
		commit := &commits[len(commits)-1]
		if !r.mayRead(c) {
			commit.Hidden++
			continue
		}
		visible = append(visible, tiers.LoggedChange{Path: c.path, Old: c.public(c.old), New: c.public(c.now)})
		commit.Changes = slices.Clip(visible[first:])
	}
	return commits
}

// mayRead reports whether the caller may read both states of c, and also the current znode and its
// ancestors, where they exist. Revoking a permission thus hides the earlier changes too.
func (r *changeReader) mayRead(c *loggedChange) bool {
	return r.allows(c.old) && r.allows(c.now) && r.mayReadNow(c.path) && r.mayReadAncestors(c.path)
}

// allows reports whether s does not exist, or has an ACL that lets the caller read.
func (r *changeReader) allows(s stored) bool {
	return !s.exists() || r.t.acls.of(s).Allows(tiers.PermRead, r.caller)
}

func (r *changeReader) mayReadNow(path string) bool {
	s, _ := r.t.znodes.get(path)
	return r.allows(s)
}

// mayReadAncestors checks the znodes between path and the path of the query, which is readable.
func (r *changeReader) mayReadAncestors(path string) bool {
	parent := tiers.ParentPath(path)
	if len(parent) <= len(r.path) {
		return true
	}
	readable, known := r.readableDirs[parent]
	if !known {
		readable = r.mayReadNow(parent) && r.mayReadAncestors(parent)
		if r.readableDirs == nil {
			r.readableDirs = make(map[string]bool)
		}
		r.readableDirs[parent] = readable
	}
	return readable
}

// public converts s, which is one of the states of c. It omits the manifest of a large value, whose
// chunks the log does not retain.
func (c *loggedChange) public(s stored) tiers.LoggedState {
	if !s.exists() {
		return tiers.LoggedState{}
	}
	var z state
	s.unpack(&z)
	result := tiers.LoggedState{Exists: true, Stat: z.stat()}
	result.Stat.Cversion = 0
	if c.sizesOnly {
		size, _ := binary.Uvarint(z.data)
		result.Stat.DataLength = int32(size)
	} else if size, large := valueSize(c.path, z.data); large {
		result.Stat.DataLength = size
	} else {
		result.Data = z.data
	}
	return result
}
