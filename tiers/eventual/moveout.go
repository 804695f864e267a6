package eventual

import (
	"cmp"
	"hash/crc32"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// Collect returns the znodes at the paths that the callback selects, sorted by path, so that
// another tier can take them over. Their data and ACLs must not be modified.
//
// The result has the znodes that clients see, including implicit parents, whose Stat.Czxid is 0. It
// also has the provisionally deleted znodes of live sessions, which their clients expect to find
// when they reconnect.
func (m Importer) Collect(within func(path string) bool) (znodes []Imported) {
	m.t.hideEnded()
	v := m.t.view
	add := func(path string, z *znode) {
		x := Imported{Path: path, Data: z.data(), ACL: z.list().Entries, Stat: z.stat()}
		if r := z.record; r != nil {
			x.Container, x.TTL = r.Container, time.Duration(r.TTL)*time.Millisecond
			x.Timeout = time.Duration(r.Timeout) * time.Millisecond
		} else {
			x.Stat.Czxid = 0
		}
		znodes = append(znodes, x)
	}
	v.mu.RLock()
	for path, z := range v.znodes {
		if within(path) {
			add(path, z)
		}
	}
	var acls acltable.Table
	for id, paths := range m.t.writer.suspended {
		for path := range paths {
			r := v.records.Of(path, int64(id))
			if r != nil && suspended(r) && within(path) && m.t.decidedLive(id) &&
				v.znodes[path] == nil && v.znodes[tiers.ParentPath(path)] != nil {
				z := new(znode)
				z.setRecord(crdt.Shown{Record: r})
				z.ensureExtra().acl = acls.Compile(r.ACL)
				add(path, z)
			}
		}
	}
	v.mu.RUnlock()
	slices.SortFunc(znodes, func(a, b Imported) int { return cmp.Compare(a.Path, b.Path) })
	return slices.CompactFunc(znodes, func(a, b Imported) bool { return a.Path == b.Path })
}

// Checksum returns a checksum of the paths and data of the selected znodes. It omits the znodes
// that are deleted automatically, so it becomes equal on all members once clients stop writing.
func (m Importer) Checksum(within func(path string) bool) (sum uint64) {
	v := m.t.view
	v.mu.RLock()
	defer v.mu.RUnlock()
	for path, z := range v.znodes {
		if r := z.record; r != nil && r.Session == 0 && !r.Container && r.TTL == 0 && within(path) {
			sum += uint64(crc32.Update(crc32.Checksum([]byte(path), castagnoli), castagnoli, r.Data))
		}
	}
	return sum
}
