// Package tree implements the deterministic state machine that Raft replicates. It holds the
// znodes, the sessions and the outcomes of recent transactions.
//
// The state machine uses no clock, randomness or I/O, so the same sequence of calls produces the
// same state and the same snapshot bytes on every member. A single goroutine, the apply goroutine,
// calls the methods that modify the tree, such as Apply, Expire, Reap, Stage and Restore. Any
// number of goroutines may read the tree and take snapshots. A change and its watch events are
// atomic with respect to readers, so a watch registered by a read sees every change after that read
// and none before it.
package tree

import (
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

var (
	// ErrRepeat indicates that a transaction was skipped because its number has already been
	// applied.
	ErrRepeat = errors.New("duplicate transaction: one with this sequence number was already applied")
	// ErrGap indicates that a transaction was skipped because earlier numbers from its origin are
	// missing. The member must resend from the first missing number.
	ErrGap = errors.New("out-of-order transaction: earlier ones from the same member are missing")
	// ErrOldIncarnation indicates that a transaction was skipped because its member has restarted
	// since sending it.
	ErrOldIncarnation = errors.New("stale transaction: it was sent before its member restarted")
)

// Tree is one member's replica of the replicated state.
type Tree struct {
	hub *watch.Hub

	// mu is write-locked by the apply goroutine for each transaction, including the firing of its
	// watch events, and read-locked by readers.
	mu sync.RWMutex
	content

	changes changes        // the commit in progress
	results []tiers.Result // scratch space for ApplyBatch

	staging staging      // the restore in progress, if any
	history feed.History // guarded by mu
	losses  lossTracker  // guarded by mu

	summary      summary
	snapshotting atomic.Bool           // a Snapshot exists and has not been released
	quarantine   atomic.Pointer[error] // see Quarantine
}

// content holds the state that snapshots store, and the indexes derived from it. It is guarded by
// Tree.mu.
type content struct {
	zxid     tiers.Zxid // zxid of the last successful commit
	at       int64      // latest entry timestamp in Unix milliseconds; never decreases
	key      []byte     // the cluster's secret
	level    Level
	settings []byte // see Settings
	znodes   *znodeTable
	sessions sessions
	members  map[uint32]Member // small enough to copy for each snapshot
	writes   writes
	pasts    historyStore // previous versions; used only above FirstLevel
	logs     changeLogs   // used only from Level9

	// The following fields are derived from the fields above.
	lists       map[string]*children // child sets by path, for znodes that have ever had children
	acls        acls
	candidates  *candidates
	quotas      quotas
	ruled       ruleIndex
	dataBytes   int64
	znodeBytes  int64 // see znodeFootprint
	ephemerals  int
	znodeSum    uint64 // see checksum
	clusterHash uint64 // see rehashCluster
	// inheritSetting is set while the znode aclinherit.Path exists.
	inheritSetting bool
	// unhashed holds the split states that znodeSum still omits; see updateChecksum.
	unhashed map[string]stored
	// registry lists the members by number. rehashCluster replaces it, and it is never modified.
	registry []numberedMember

	// The following fields refer to earlier states, and are discarded when the state is replaced.
	checkpoints []checkpoint // in ascending order
	journals    []*Journal
}

// Member describes a member that is registered in the tree.
type Member struct {
	Name     string
	Identity [16]byte
	Rank     Rank
}

func newContent() content {
	return content{
		znodes:   newZnodeTable(),
		sessions: newSessions(),
		members:  make(map[uint32]Member),
		writes:   newWrites(),
		pasts:    newPasts(),
		lists:    make(map[string]*children),
		acls:     newACLs(),

		candidates: new(candidates),
	}
}

// New returns the initial tree of a cluster, which contains the root and ZooKeeper's built-in
// znodes.
func New() *Tree {
	t := &Tree{hub: watch.New(), content: newContent()}
	t.changes.content = &t.content
	t.changes.bugs.infect(t)
	t.writes.outcomes.whole = true
	anyone := tiers.Identity{Scheme: "world", ID: "anyone"}
	readOnly := []tiers.ACL{{Perms: tiers.PermRead, Who: anyone}}
	t.set("/", &state{data: []byte{}, acl: openACL})
	t.set("/zookeeper", &state{data: []byte{}, acl: openACL})
	t.set(ConfigPath, &state{data: []byte{}, acl: t.acls.intern(readOnly), aversion: -1})
	t.set("/zookeeper/quota", &state{data: []byte{}, acl: openACL})
	t.rehashCluster()
	return t
}

// Hub returns the registry of the watches on this tree.
func (t *Tree) Hub() *watch.Hub { return t.hub }

// Zxid returns the zxid of the last successful commit.
func (t *Tree) Zxid() tiers.Zxid {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.zxid
}

// At returns the latest entry timestamp in Unix milliseconds, or 0 if no entry has been applied.
func (t *Tree) At() int64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.at
}

// Key returns the cluster's secret, or nil before SetKey. The caller must not modify it.
func (t *Tree) Key() []byte {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.key
}

// SetKey sets the cluster's secret. Only the first call with a non-empty key has any effect.
func (t *Tree) SetKey(key []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.key == nil && len(key) > 0 {
		t.key = slices.Clone(key)
		t.rehashCluster()
	}
}

// Register returns the member number for a name and identity, and assigns a new one if necessary.
// Numbers start at 1 and are never reused.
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
	t.rehashCluster()
	return last + 1
}

type numberedMember struct {
	number uint32
	Member
}

// Members iterates over all members that have ever registered, ordered by member number.
func (t *Tree) Members() iter.Seq2[uint32, Member] {
	t.mu.RLock()
	defer t.mu.RUnlock()
	registry := t.registry
	return func(yield func(uint32, Member) bool) {
		for _, m := range registry {
			if !yield(m.number, m.Member) {
				return
			}
		}
	}
}

// MemberCount returns the number of members that have ever registered.
func (t *Tree) MemberCount() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.registry)
}

// Member returns the member with the given number.
func (t *Tree) Member(number uint32) (m Member, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	m, ok = t.members[number]
	return m, ok
}

// LastMember returns the highest member number, or 0 if no member has registered.
func (t *Tree) LastMember() uint32 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(t.registry) == 0 {
		return 0
	}
	return t.registry[len(t.registry)-1].number
}

// Stats holds size statistics of a tree.
type Stats struct {
	Znodes     int
	Ephemerals int
	Sessions   int   // live sessions
	DataBytes  int64 // total size of the znodes' data
	Versions   int   // number of retained previous versions
	PastBytes  int64 // approximate memory used by version histories
}

// Stats returns the tree's size statistics in constant time.
func (t *Tree) Stats() Stats {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.stats()
}

func (c *content) stats() Stats {
	return Stats{
		Znodes: c.znodes.packed.size, Ephemerals: c.ephemerals,
		Sessions: c.sessions.live.size, DataBytes: c.dataBytes,
		Versions: c.pasts.versions, PastBytes: c.pasts.bytes,
	}
}

// Rewind sets the tree's time back to the given Unix milliseconds, after a leader's clock was
// ahead. It does nothing below feature level 4.
func (t *Tree) Rewind(to int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.level >= Level4 && to > 0 {
		t.at = min(t.at, to)
	}
}

// clock advances the tree's time to the given timestamp from the leader, and returns the tree's
// time. Only Rewind decreases that time, even if a new leader's clock is behind.
func (c *content) clock(at int64) int64 {
	if at > c.at {
		if c.pasts.all.size > 0 {
			c.pasts.pruneDue(c.at, at)
		}
		c.at = at
	}
	return c.at
}
