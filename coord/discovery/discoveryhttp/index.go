package discoveryhttp

import (
	"crypto/sha256"
	"encoding/binary"
	"strconv"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/longpoll"
)

// replacedWindow is how long after a change a client that presents the service's previous content
// hash is assumed to be behind. After that, the client may have received the hash from a member
// with a different view.
const replacedWindow = 2 * time.Second

// index returns the view's index: a hash of its instances that long polls use to detect changes.
// Members and agents with the same view of a service compute the same index, so a long poll can
// continue at any of them. Changing the hash makes different releases disagree during a rolling
// upgrade.
//
// The index is a sum over the instances, so that it can be updated incrementally.
func (v view) index(s *discovery.Set) uint64 {
	index := hashFields(ruleNames[v.rule(s)])
	for i := range v.instances(s) {
		index += hashInstance(i)
	}
	return index & longpoll.IndexMask
}

// updateIndex returns a service's content hash after change c, computed incrementally from the
// previous hash. The change must not alter the set's discovery.Rule.
func updateIndex(index uint64, previous *discovery.Set, c *discovery.Change) uint64 {
	for _, i := range c.Added {
		index += hashInstance(i)
	}
	for _, i := range c.Updated {
		index += hashInstance(i) - hashInstance(previous.Get(i.ID))
	}
	for _, i := range c.Removed {
		index -= hashInstance(i)
	}
	return index & longpoll.IndexMask
}

// hashInstance hashes the fields of an instance that are equal on all members and agents. It omits
// the time of the last state change, which may be local, and the local reason why an instance is
// unreachable.
func hashInstance(i *discovery.Instance) uint64 {
	by, why := i.By, i.Why
	if i.State == discovery.Unreachable {
		by, why = "", ""
	}
	return hashFields(i.ID, string(i.Data), i.State.String(), strconv.FormatBool(i.Ready()), by,
		why)
}

func hashFields(fields ...string) uint64 {
	text := make([]byte, 0, 512)
	for _, field := range fields {
		text = append(binary.AppendUvarint(text, uint64(len(field))), field...)
	}
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}

// indexCache holds the latest content hash of each view, so that concurrent requests compute it
// only once. The zero value is ready to use.
type indexCache struct {
	mu    sync.Mutex
	views map[viewKey]*indexEntry // at most maxServices
}

type indexEntry struct {
	mu     sync.Mutex
	number uint64 // Set.Number of the set that state describes
	state  indexState
}

// indexState holds the current and the previous content hash of a service.
type indexState struct {
	index, previous uint64
	replacedAt      time.Time
}

// justReplaced reports whether the given content hash was the service's current one until a moment
// ago, which means that a client that presents it is behind.
func (s indexState) justReplaced(index uint64) bool {
	return index == s.previous && time.Since(s.replacedAt) < replacedWindow
}

// lookup returns the content hash of a view's instances, from the cache if possible.
func (c *indexCache) lookup(v view, set *discovery.Set) indexState {
	key := v.key()
	c.mu.Lock()
	e := c.views[key]
	if e == nil {
		if c.views == nil || len(c.views) >= maxServices {
			c.views = make(map[viewKey]*indexEntry)
		}
		e = new(indexEntry)
		c.views[key] = e
	}
	c.mu.Unlock()

	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case set.Number() < e.number: // a slow request must not replace a newer entry
		return indexState{index: v.index(set)}
	case set.Number() > e.number:
		e.number = set.Number()
		if index := v.index(set); index != e.state.index {
			e.state = indexState{index: index, previous: e.state.index, replacedAt: time.Now()}
		}
	}
	return e.state
}
