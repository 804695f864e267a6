// Package acltable shares equal ACLs among znodes, and estimates the memory that ACLs take.
package acltable

import (
	"hash/maphash"
	"slices"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// maxShort is the number of entries up to which an ACL is hashed for every lookup.
const maxShort = 8

// Table holds one instance of each distinct ACL for as long as it has references.
//
// Feeds, gossip and files repeat the ACL of every znode, although most znodes have the same few.
// Decoded and compiled, an ACL can be a thousand times as large as the rest of its znode. A holder
// therefore exchanges its ACL for the table's instance, and releases that when it drops the znode.
// Instances are immutable, and stay valid after their release.
//
// An empty ACL is never stored, and its compiled form is nil. The zero Table is empty. It is not
// safe for concurrent use.
type Table struct {
	seed   maphash.Seed
	byHash map[uint64][]*instance
	// byAddress finds the instances of long ACLs by their first entry, so that a caller that already
	// has the instance does not pay for its length.
	byAddress map[*tiers.ACL]*instance
	bytes     int64
}

type instance struct {
	entries  []tiers.ACL
	compiled *access.List // nil until it is needed
	hash     uint64
	refs     int
}

// Bytes returns the total [Footprint] of the distinct ACLs.
func (t *Table) Bytes() int64 { return t.bytes }

// Share adds a reference to acl, which must not be modified afterwards, and returns its instance.
func (t *Table) Share(acl []tiers.ACL) []tiers.ACL {
	if len(acl) == 0 {
		return acl
	}
	return t.acquire(acl).entries
}

// Compile is like Share, but returns the compiled instance.
func (t *Table) Compile(acl []tiers.ACL) *access.List {
	if len(acl) == 0 {
		return nil
	}
	x := t.acquire(acl)
	if x.compiled == nil {
		x.compiled = access.New(x.entries)
	}
	return x.compiled
}

// Adopt adds a reference to a compiled ACL. It becomes the instance, unless the table has one.
func (t *Table) Adopt(list *access.List) {
	if x := t.acquire(list.Entries); x.compiled == nil {
		x.compiled = list
	}
}

// Find returns the compiled instance of acl without adding a reference, or nil if there is none.
func (t *Table) Find(acl []tiers.ACL) *access.List {
	if x := t.find(acl); x != nil {
		return x.compiled
	}
	return nil
}

// Release removes one reference to acl.
func (t *Table) Release(acl []tiers.ACL) {
	x := t.find(acl)
	if x == nil {
		return
	}
	x.refs--
	if x.refs > 0 {
		return
	}

	t.bytes -= Footprint(x.entries)
	delete(t.byAddress, &x.entries[0])
	t.byHash[x.hash] = slices.DeleteFunc(t.byHash[x.hash], func(y *instance) bool { return y == x })
	if len(t.byHash[x.hash]) == 0 {
		delete(t.byHash, x.hash)
	}
}

func (t *Table) acquire(acl []tiers.ACL) *instance {
	if x := t.find(acl); x != nil {
		x.refs++
		return x
	}
	if t.byHash == nil {
		t.seed = maphash.MakeSeed()
		t.byHash = make(map[uint64][]*instance)
		t.byAddress = make(map[*tiers.ACL]*instance)
	}

	x := &instance{entries: acl, hash: t.hash(acl), refs: 1}
	t.byHash[x.hash] = append(t.byHash[x.hash], x)
	if len(acl) > maxShort {
		t.byAddress[&acl[0]] = x
	}
	t.bytes += Footprint(acl)
	return x
}

func (t *Table) find(acl []tiers.ACL) *instance {
	if len(acl) == 0 || len(t.byHash) == 0 {
		return nil
	}
	if x := t.byAddress[&acl[0]]; x != nil && len(x.entries) == len(acl) {
		return x
	}
	for _, x := range t.byHash[t.hash(acl)] {
		if slices.Equal(x.entries, acl) {
			return x
		}
	}
	return nil
}

func (t *Table) hash(acl []tiers.ACL) uint64 {
	var h maphash.Hash
	h.SetSeed(t.seed)
	for _, e := range acl {
		maphash.WriteComparable(&h, e)
	}
	return h.Sum64()
}
