package eventualsearch

import (
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// state is the content of a znode. Every write has its own number, from which its data or ACL
// derives. An ACL of 0 is the open ACL.
type state struct{ data, acl int }

var (
	missing = state{}
	// implicit is a parent that exists only for its children, and has no data.
	implicit = state{data: -1}
	// corrupt is data or an ACL that no client has written.
	corrupt = state{data: -2}
)

func (s state) String() string {
	switch s {
	case missing:
		return "missing"
	case implicit:
		return "empty"
	case corrupt:
		return "corrupt"
	}
	return fmt.Sprintf("data %d with ACL %d", s.data, s.acl)
}

// key is the oracle's model of one znode of one owner.
//
// Concurrent writes have no order that a client can predict, so the search avoids them. It sends a
// write to a member only if that member shows the previous write, or if so much time has passed
// that no clock can reorder the two. The writes to a key therefore form a list, and the last one
// must win.
//
// A write is uncertain if it has failed with an unknown outcome, or if a fault was allowed to lose
// it. After the faults, all members must show the same state: that of the last certain write, or of
// a later one. A check then replaces the list with that state.
//
// For example, a check finds the data 1. Member A writes 2, B shows that and writes 3 while
// its disk stalls, and B crashes 10 ms later. If another member shows 3 at that moment, all must
// end with 3. Otherwise that write is uncertain, and they may agree on either 2 or 3.
type key struct {
	path   string
	mode   tiers.CreateMode
	ttl    time.Duration
	owner  *client // of an ephemeral znode
	child  *key    // the only child of a container
	writes []write // the state at the last check, and the writes since then
	// forgettable means that a member may have deleted the znode, and discarded its count of child
	// list changes after the retention. Its Cversion and Pzxid may then differ between members;
	// see "Versions on eventual routes" in docs/reference/zookeeper-protocol.md.
	forgettable bool

	// The next check resets the following fields.

	// frozen forbids further writes, because they could not be ordered after the last one.
	frozen bool
	// interrupted means that the znode may have been deleted, or may have expired, for a time.
	interrupted bool
	// conflicted means that a member has written the znode without having its previous write.
	conflicted bool
}

// write is one change to a key.
type write struct {
	state
	at        time.Time
	node      *node      // accepted the write
	replica   tiers.Tier // of that node; nil if it has forwarded the write
	uncertain bool

	// holder is the member on which the write's survival depends. If it is nil, an agent has sent
	// the write to an unknown member.
	holder *node
	// storedAt is the time by which the holder has the write on its disk.
	storedAt time.Time
}

func (k *key) last() *write { return &k.writes[len(k.writes)-1] }

// settled reports whether k has not been written since the last check.
func (k *key) settled() bool { return len(k.writes) == 1 }

// oracle holds the keys, and computes the states that the guarantees allow.
type oracle struct {
	keys   []*key
	byPath map[string][]*key // a path has one key for each owner
	// margin is the time after which the members' clocks agree that one event has followed another.
	margin time.Duration
	// outlastsRetention is set throughout a round in which a partition lasts longer than tombstones
	// are retained.
	outlastsRetention bool
}

func newOracle(skew time.Duration) *oracle {
	return &oracle{byPath: make(map[string][]*key), margin: 2*skew + 2*time.Second}
}

// addKey adds a znode that does not exist yet.
func (o *oracle) addKey(path string, mode tiers.CreateMode) *key {
	k := &key{path: path, mode: mode, writes: []write{{state: missing}}}
	o.keys = append(o.keys, k)
	o.byPath[path] = append(o.byPath[path], k)
	return k
}

// record appends a write to k.
func (o *oracle) record(k *key, w write) {
	if w.state == missing || k.last().state != missing && o.mayHaveExpired(k, k.last()) {
		k.interrupted = true
	}
	k.writes = append(k.writes, w)
	if w.uncertain {
		k.markUncertain(k.last())
	}
}

// markUncertain records that w, one of the writes to k, may have no effect.
func (k *key) markUncertain(w *write) {
	w.uncertain = true
	k.frozen = true
	k.interrupted = true
}

// mayHaveExpired reports whether any member's clock can show that the TTL of w has passed.
func (o *oracle) mayHaveExpired(k *key, w *write) bool {
	return k.ttl > 0 && time.Since(w.at) > k.ttl-o.margin
}

// overdue reports whether a healthy cluster must have deleted the TTL znode that w has written.
func (o *oracle) overdue(k *key, w *write) bool {
	return k.ttl > 0 && time.Since(w.at) > k.ttl+o.margin+2*reapInterval
}

// allowedStates returns the states that k may have once the members agree, the latest first.
func (o *oracle) allowedStates(k *key) (states []state) {
	if k.owner != nil && k.owner.ended {
		return []state{missing}
	}
	// A session's new host copies its znodes, and the tombstones that correct those copies can
	// expire.
	mayRevert := k.owner != nil && k.owner.moved && o.outlastsRetention
	for i := range slices.Backward(k.writes) {
		w := &k.writes[i]
		if !o.overdue(k, w) {
			states = append(states, w.state)
		}
		if o.mayHaveExpired(k, w) {
			states = append(states, missing)
		}
		if !w.uncertain && !mayRevert {
			break
		}
	}
	switch {
	case k.child == nil:
	case slices.Contains(states, missing), !o.listedThroughout(k.child):
		states = append(states, missing, implicit) // the container may have been empty
	case o.outlastsRetention && k.child.ttl > 0:
		// The members that have missed the renewals no longer have the data that they have reaped.
		states = append(states, implicit)
	}
	return states
}

// allowedAt returns the states that the members may show at a path. With several owners, that is
// the state of any of their znodes. The path may be missing only if all of those may.
func (o *oracle) allowedAt(path string) (states []state) {
	mayBeMissing := true
	for _, k := range o.byPath[path] {
		own := o.allowedStates(k)
		mayBeMissing = mayBeMissing && slices.Contains(own, missing)
		states = append(states, slices.DeleteFunc(own, func(s state) bool { return s == missing })...)
	}
	if mayBeMissing {
		states = append(states, missing)
	}
	return states
}

// listedThroughout reports whether nothing was allowed to delete k since the last check.
func (o *oracle) listedThroughout(k *key) bool {
	return !k.interrupted && !slices.Contains(o.allowedStates(k), missing)
}

// settle replaces the writes to k with the state that all members show at its path.
func (o *oracle) settle(k *key, shown state) {
	if len(o.byPath[k.path]) > 1 && !slices.ContainsFunc(k.writes, func(w write) bool {
		return w.state == shown
	}) {
		// Another owner's znode hides this one, so its uncertain writes stay uncertain.
		if k.frozen {
			return
		}
		shown = k.last().state
	}

	settled := write{state: shown, at: k.last().at}
	for _, w := range k.writes {
		if w.state == shown && shown != missing {
			settled.at = w.at // the TTL counts from this write
		}
	}
	k.writes = append(k.writes[:0], settled)
	k.frozen = false
	k.conflicted = false
	k.interrupted = false
}
