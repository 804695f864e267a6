package tree

import (
	"bytes"
	"fmt"
)

// Level is a cluster's feature level. It determines which kinds of log entries the cluster uses and
// how they are applied. The level is committed through the log, so members that run different
// releases apply every entry identically. It never decreases, and is raised only when all members
// support the new level.
//
// At each level, the tree must behave exactly like the release that introduced that level. Any
// change to the result of an entry or to the contents of a snapshot must be conditional on the
// level.
type Level uint32

const (
	// FirstLevel is the behavior of release 0.1.0, whose logs contain no feature level.
	FirstLevel Level = 0
	// Level2 adds the replicated behavior introduced after release 0.2.0, which runs at level 1. It
	// includes the authorization of changes to Strata's own znodes; see package control.
	Level2 Level = 2
	// Level3 records which connection of its client holds a session; see changes.openSession.
	// It also derives ACLs (tiers.Op.Inherit) and authorizes changes to quotas.
	// Implicit parents (tiers.Implicit) exist from this level.
	Level3 Level = 3
	// Level4 lets the leader rewind the tree's time, and expire TTL znodes regardless of that time.
	// It also adds the Graft command, and honors tiers.AutoCreate and the setting of package
	// aclinherit.
	Level4 Level = 4
	// Level5 lets a new cluster start its zxids from the clock; see Entry.FirstZxid. It also
	// makes Tree.Reap keep directories that hold a grant, and restricts the health reports on a
	// rollout that creates a protected znode. It adds the Terminate command and the operation
	// OpRaiseCounter, and keeps the name of a digest login without a password out of histories.
	Level5 Level = 5
	// Level6 lets a setData replace the TTL of a TTL znode; see tiers.Op.TTL. It also keeps a
	// history from starting at a negative version, and a restore from advancing the negative
	// sequence counter of a parent to 0.
	Level6 Level = 6
	// Level7 keeps the zxid of a restore close to the clock; see restoredZxid. It also lets a
	// restore accept a backup with stale histories; see historyLoader.finish. From this level,
	// every member of the eventual tier reports all tombstones that it discards; see
	// docs/internals/gossip.md.
	Level7 Level = 7
	// Level8 refuses a lock request of Curator that Curator would sort ahead of an earlier
	// contender; see locknames.Census.
	Level8 Level = 8
	// Level9 adds the change logs of routes; see changeLog.
	Level9 Level = 9
	// OldestLevel is the lowest feature level at which this release serves. Every leader raises the
	// cluster to it, so lower levels occur only while a log of an earlier release is replayed.
	OldestLevel Level = 7
	// NewestLevel is the highest feature level that this release supports.
	NewestLevel Level = 9
)

// Level returns the cluster's feature level. It takes no lock.
func (t *Tree) Level() Level { return Level(t.summary.level.Load()) }

// Raise raises the feature level. It ignores a level that is lower than the current one.
func (t *Tree) Raise(to Level) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.level = max(t.level, to)
	t.summary.update(&t.content)
}

// Settings returns the cluster settings, which are opaque to the tree, or nil if none have been
// set. The caller must not modify the result.
func (t *Tree) Settings() []byte {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.settings
}

// SetSettings replaces the cluster settings. It does nothing at feature level 0, which predates
// them.
func (t *Tree) SetSettings(b []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.level > FirstLevel {
		t.settings = bytes.Clone(b)
		t.rehashCluster()
	}
}

// known returns ErrVersion if this release does not support the feature level.
func (l Level) known() error {
	if l > NewestLevel {
		return fmt.Errorf("%w: the cluster is at feature level %d, but this release supports up to %d",
			ErrVersion, l, NewestLevel)
	}
	return nil
}
