package tree

import (
	"bytes"
	"fmt"
)

// Level says which kinds of log entries a cluster uses, and what old kinds do. All members of a
// cluster are at the same level, as it is committed in the log: so members of neighbouring releases
// apply each entry alike. It only rises, when every member can follow.
//
// At a level the tree does exactly what the release that brought that level did. Whatever changes
// the outcome of an entry, or what a snapshot holds, asks Tree.Level first.
type Level uint32

const (
	// FirstLevel is what release 0.1.0 does. Its clusters have no level in their log.
	FirstLevel Level = 0
	// Level2 adds the replicated behavior introduced after release 0.2.0, which runs at level 1.
	// docs/upgrades.md lists it.
	Level2 Level = 2
	// NewestLevel is the highest one that this program can follow.
	NewestLevel Level = 2
)

// Level is the cluster's.
func (t *Tree) Level() Level {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.level
}

// Raise raises the level. A lower one changes nothing.
func (t *Tree) Raise(to Level) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.level = max(t.level, to)
}

// Settings are what all members of the cluster must agree on, encoded by their owner; nil before
// SetSettings. The caller must not change them.
func (t *Tree) Settings() []byte {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.settings
}

// SetSettings replaces the settings. Not at FirstLevel: there it changes nothing.
func (t *Tree) SetSettings(b []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.level > FirstLevel {
		t.settings = bytes.Clone(b)
	}
}

// known refuses a level that this program can't follow.
func (l Level) known() error {
	if l > NewestLevel {
		return fmt.Errorf("%w: level %d of the cluster; this program knows levels up to %d",
			ErrVersion, l, NewestLevel)
	}
	return nil
}
