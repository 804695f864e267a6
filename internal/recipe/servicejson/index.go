package servicejson

import (
	"crypto/sha256"
	"encoding/binary"
	"strconv"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/api/longpoll"
)

// Index returns the view's index: a hash of its instances that long polls use to detect changes.
// Members and agents with the same view of a service compute the same index, so a long poll can
// continue at any of them. Changing the hash makes different releases disagree during a rolling
// upgrade.
//
// The index is a sum over the instances, so that it can be updated incrementally.
func (v View) Index(s *discovery.Set) uint64 {
	index := hashFields(RuleNames[v.rule(s)])
	for i := range v.Instances(s) {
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
