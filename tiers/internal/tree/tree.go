// Package tree is the deterministic state machine of the replicated tiers: znodes, sessions, and
// what became of each member's txns.
//
// It has no clock, no randomness and no I/O: the same calls in the same order give the same state
// on every member, and the same snapshot bytes. One goroutine, the applier, calls Apply, Expire,
// Reap, Register, SetStandings, Configure, SetKey, Raise, SetSettings, SetHistory, Stage, StartTerm
// and Restore; any number read,
// and take snapshots. A change and the events it fires are one step for readers, so a watch armed
// by a read sees every change after that read and none before it.
package tree

import (
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/feed"
	"github.com/strata-coord/strata/tiers/internal/watch"
)

var (
	// ErrRepeat: the number was applied before; nothing was done.
	ErrRepeat = errors.New("txn number was applied before")
	// ErrGap: numbers before this one are missing; nothing was done, and the origin must send from
	// there.
	ErrGap = errors.New("txn numbers are missing before this one")
	// ErrOldIncarnation: the member has started again since; nothing was done.
	ErrOldIncarnation = errors.New("txn of an earlier start of its member")
)

// Tree is the state of one member.
type Tree struct {
	hub *watch.Hub

	// mu is held by the applier for each txn, with the firing of its events, and shared by readers.
	mu sync.RWMutex
	content

	changes changes                    // the commit that is being made
	results []tiers.Result             // see ApplyFor; the applier's, as the next two
	fetched [64]*entry[string, packed] // see Fetch
	touched int                        // likewise

	staging staging      // the state that is to take the place of this one
	history feed.History // guarded by mu
	losses  lossTracker  // guarded by mu

	snapshotting atomic.Bool // a Snapshot is not released yet
}

// content is what a snapshot holds, and what follows from it. Guarded by Tree.mu.
type content struct {
	zxid     tiers.Zxid // of the last successful txn
	at       int64      // latest time of an entry, ms since the Unix epoch: it never goes back
	key      []byte     // the cluster's secret
	level    Level
	settings []byte // see Settings
	znodes   *table[string, packed]
	sessions sessions
	members  map[uint32]Member // small, copied when a snapshot begins
	writes   writes
	pasts    historyStore // former versions; above FirstLevel

	// What follows from the above.
	lists      map[string]*children // child lists by the paths of znodes that have or had children
	acls       acls
	reapable   reapIndex
	quotas     quotas
	ruled      ruleIndex
	dataBytes  int64
	ephemerals int
}

// Member is one registered member.
type Member struct {
	Name     string
	Identity [16]byte
	Rank     Rank
}

func newContent() content {
	return content{
		znodes:   newTable[string, packed](hashString),
		sessions: newSessions(),
		members:  make(map[uint32]Member),
		writes:   newWrites(),
		pasts:    newPasts(),
		lists:    make(map[string]*children),
		acls:     newACLs(),
	}
}

// New returns the tree that every cluster begins with: the root, and ZooKeeper's own znodes
// (zk-protocol 6.5).
func New() *Tree {
	t := &Tree{hub: watch.New(), content: newContent()}
	t.changes.content = &t.content
	t.writes.outcomes.whole = true
	anyone := tiers.Identity{Scheme: "world", ID: "anyone"}
	readOnly := []tiers.ACL{{Perms: tiers.PermRead, Who: anyone}}
	t.set("/", &state{data: []byte{}, acl: t.acls.open})
	t.set("/zookeeper", &state{data: []byte{}, acl: t.acls.open})
	t.set(ConfigPath, &state{data: []byte{}, acl: t.acls.intern(readOnly), aversion: -1})
	t.set("/zookeeper/quota", &state{data: []byte{}, acl: t.acls.open})
	return t
}

// Hub is where the watches of this tree are.
func (t *Tree) Hub() *watch.Hub { return t.hub }

// Zxid is that of the last successful txn.
func (t *Tree) Zxid() tiers.Zxid {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.zxid
}

// At is the latest time of an entry, milliseconds since the Unix epoch; 0 for none.
func (t *Tree) At() int64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.at
}

// Key is the cluster's secret; nil before SetKey. The caller must not change it.
func (t *Tree) Key() []byte {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.key
}

// SetKey sets the cluster's secret, once: later calls change nothing, and neither does an empty
// key.
func (t *Tree) SetKey(key []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.key == nil && len(key) > 0 {
		t.key = slices.Clone(key)
	}
}

// Register gives a member its number, from 1 on: always the same for one name and identity, and
// never one that another had.
func (t *Tree) Register(name string, identity [16]byte) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	var last uint32
	for n, m := range t.members {
		if m.Name == name && m.Identity == identity {
			return n
		}
		last = max(last, n)
	}
	t.members[last+1] = Member{Name: name, Identity: identity}
	return last + 1
}

// Members are all members that ever registered, in the order of their numbers.
func (t *Tree) Members() iter.Seq2[uint32, Member] {
	t.mu.RLock()
	defer t.mu.RUnlock()
	ms := maps.Clone(t.members)
	return func(yield func(uint32, Member) bool) {
		for _, n := range slices.Sorted(maps.Keys(ms)) {
			if !yield(n, ms[n]) {
				return
			}
		}
	}
}

// Stats counts what the tree holds.
type Stats struct {
	Znodes     int
	Ephemerals int
	Sessions   int   // live ones
	DataBytes  int64 // of the znodes' data
	Versions   int   // former ones that are kept
	PastBytes  int64 // that histories take in memory, about
}

// Stats may be called at any time; it costs nothing.
func (t *Tree) Stats() Stats {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.stats()
}

func (c *content) stats() Stats {
	return Stats{
		Znodes: c.znodes.size, Ephemerals: c.ephemerals,
		Sessions: c.sessions.live.size, DataBytes: c.dataBytes,
		Versions: c.pasts.versions, PastBytes: c.pasts.bytes,
	}
}

// clock makes the leaders' clocks one that never goes back.
func (c *content) clock(at int64) int64 {
	if at > c.at {
		if c.pasts.all.size > 0 {
			c.pasts.pruneDue(c.at, at)
		}
		c.at = at
	}
	return c.at
}
