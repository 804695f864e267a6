package changesearch

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// write is an attempted transaction. It also creates the znode journal/id, outside the logs, whose
// Czxid shows whether and where it has committed, even if its response was lost.
type write struct {
	id           string
	ops          []op
	started      time.Time
	acknowledged bool
}

// op is one operation of a write. Each ephemeral or TTL znode has a parent of its own, whose Pzxid
// shows the commit that has deleted it.
type op struct{ kind, path, value string }

// znode is the model of a znode. The zero value is a missing one.
type znode struct {
	value        string
	czxid, mzxid tiers.Zxid
	version      int32
	unreadable   bool
}

func znodeOf(z data.Znode) znode {
	return znode{value: string(z.Value), czxid: z.Stat.Czxid, mzxid: z.Stat.Mzxid, version: z.Stat.Version}
}

func (z znode) String() string {
	return fmt.Sprintf("%.12q (%d bytes, version %d, %v to %v)", z.value, len(z.value), z.version, z.czxid, z.mzxid)
}

type change struct {
	path     string
	old, now znode
}

func (c change) String() string { return fmt.Sprintf("{%s: %v -> %v}", c.path, c.old, c.now) }

type commit struct {
	zxid    tiers.Zxid
	started time.Time // zero for an expiry or the end of a session
	changes []change  // sorted by path
	state   map[string]znode
}

// history holds the commits of one round, in order. The first has only the initial state.
type history []commit

// replay derives the history from the writes and the final znodes, without reading a change log.
func replay(first commit, writes []*write, final map[string]data.Znode) (history, error) {
	ops, started := map[tiers.Zxid][]op{}, map[tiers.Zxid]time.Time{}
	for _, w := range writes {
		entry := final[journal+w.id]
		if !entry.Exists() {
			if w.acknowledged {
				return nil, fmt.Errorf("the acknowledged write %s is lost", w.id)
			}
			continue
		}
		ops[entry.Stat.Czxid], started[entry.Stat.Czxid] = w.ops, w.started
		for _, o := range w.ops {
			if o.kind == "ephemeral" || o.kind == "ttl" {
				end := final[tiers.ParentPath(o.path)].Stat.Pzxid
				ops[end] = append(ops[end], op{kind: "delete", path: o.path})
			}
		}
	}

	h := history{first}
	for _, z := range slices.Sorted(maps.Keys(ops)) {
		before := h[len(h)-1].state
		c := commit{zxid: z, started: started[z], state: maps.Clone(before)}
		for _, o := range ops[z] {
			c.apply(o)
		}
		for _, o := range ops[z] {
			if old, now := before[o.path], c.state[o.path]; old.mzxid != now.mzxid {
				c.changes = append(c.changes, change{o.path, old, now})
			}
		}
		slices.SortFunc(c.changes, func(a, b change) int { return strings.Compare(a.path, b.path) })
		c.changes = slices.Compact(c.changes)
		h = append(h, c)
	}
	return h, nil
}

func (c *commit) apply(o op) {
	switch z, exists := c.state[o.path]; {
	case o.kind == "delete":
		delete(c.state, o.path)
	case o.kind == "hide" || o.kind == "show":
		z.unreadable = o.kind == "hide"
		c.state[o.path] = z
	case exists:
		c.state[o.path] = znode{o.value, z.czxid, c.zxid, z.version + 1, z.unreadable}
	default:
		c.state[o.path] = znode{value: o.value, czxid: c.zxid, mzxid: c.zxid}
	}
}

// view returns what a consumer of path receives of c while the tree has the given state.
func (c *commit) view(path string, state map[string]znode) (visible []change, hidden int) {
	for _, x := range c.changes {
		if !tiers.AtOrBelow(x.path, path) {
			continue
		}
		unreadable := x.old.unreadable || x.now.unreadable
		for p := x.path; p != path; p = tiers.ParentPath(p) {
			unreadable = unreadable || state[p].unreadable
		}
		if unreadable {
			hidden++
		} else {
			visible = append(visible, x)
		}
	}
	return visible, hidden
}

// reading is the result of one call of data.Changes.
type reading struct {
	node      int
	path      string
	after     tiers.Zxid
	settled   bool // it has begun after the last commit, so only the final ACLs apply
	commits   []data.Commit
	compacted time.Time // when it has received ErrCompacted, if at all
}

// check returns an error unless r has exactly the commits between its first and its last cursor.
func (h history) check(r *reading, capacity int64) error {
	cursor := r.after
	for _, got := range r.commits {
		if got.Zxid <= cursor {
			return fmt.Errorf("commit %v follows the cursor %v", got.Zxid, cursor)
		}
		var changes []change
		for _, x := range got.Changes {
			changes = append(changes, change{x.Path, znodeOf(x.Old), znodeOf(x.New)})
		}

		want, states := &commit{}, h[len(h)-1:]
		for i := h.after(cursor); i < len(h) && h[i].zxid <= got.Zxid; i++ {
			if h[i].zxid == got.Zxid {
				if want = &h[i]; !r.settled {
					states = h[i:]
				}
			} else if visible, hidden := h[i].view(r.path, nil); len(visible)+hidden > 0 {
				return fmt.Errorf("missed commit %v: %v and %d hidden", h[i].zxid, visible, hidden)
			}
		}
		if !slices.ContainsFunc(states, func(at commit) bool {
			visible, hidden := want.view(r.path, at.state)
			return hidden == got.Hidden && slices.Equal(visible, changes)
		}) {
			visible, hidden := want.view(r.path, states[0].state)
			return fmt.Errorf("wrong commit %v: %v and %d hidden, want %v and %d",
				got.Zxid, changes, got.Hidden, visible, hidden)
		}
		cursor = got.Zxid
	}

	if size := h.maxSize(r.path, cursor, r.compacted); !r.compacted.IsZero() && size <= capacity {
		return fmt.Errorf("ErrCompacted without a cause: at most %d bytes follow the cursor %v", size, cursor)
	}
	return nil
}

// after returns the index of the first commit after the cursor.
func (h history) after(cursor tiers.Zxid) int {
	i, _ := slices.BinarySearchFunc(h, cursor+1, func(c commit, z tiers.Zxid) int { return int(c.zxid - z) })
	return i
}

// maxSize bounds the size of the commits after the cursor in the log of path, at the given time.
func (h history) maxSize(path string, cursor tiers.Zxid, at time.Time) (size int64) {
	const overhead = 256 // exceeds that of a change and its two encoded states
	route := routes[slices.IndexFunc(routes, func(r string) bool { return tiers.AtOrBelow(path, r) })]
	for _, c := range h[h.after(cursor):] {
		if c.started.After(at) {
			break
		}
		for _, x := range c.changes {
			if tiers.AtOrBelow(x.path, route) {
				size += int64(overhead + len(x.path) + len(x.old.value) + len(x.now.value))
			}
		}
	}
	return size
}
