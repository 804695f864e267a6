package acltable

import (
	"slices"

	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// These are estimates of memory, in bytes.
const (
	entryOverhead = 40  // a tiers.ACL without its strings
	indexOverhead = 128 // an entry's place in the indexes of an access.List, and spare capacity
	listOverhead  = 160 // an access.List, and its place in a Table
)

// Size returns the memory of a decoded copy of acl, in bytes, which exceeds its encoded size. It is
// 0 for the open ACL, which all formats omit.
func Size(acl []tiers.ACL) (n int) {
	if slices.Equal(acl, tiers.OpenACL) {
		return 0
	}
	for i := range acl {
		n += entryOverhead + len(acl[i].Who.Scheme) + len(acl[i].Who.ID)
	}
	return n
}

// Footprint estimates the memory of acl together with its compiled form, in bytes.
func Footprint(acl []tiers.ACL) int64 {
	size := Size(acl)
	if size == 0 {
		return 0
	}
	return int64(listOverhead + size + size/8 + indexOverhead*len(acl)) // allocations are rounded up
}

// Usage adds up the large ACLs to which a log of past changes refers, because such a log keeps them
// alive after their znodes have dropped them. It counts each *access.List once. It ignores nil and
// small ACLs, for which the log's limit on entries suffices. The zero Usage is empty.
type Usage struct {
	refs  map[*access.List]int
	bytes int64
}

// maxSmall is the largest Size that a Usage ignores.
const maxSmall = 256

func isLarge(list *access.List) bool {
	return list != nil && (len(list.Entries) > maxSmall/entryOverhead || Size(list.Entries) > maxSmall)
}

// Bytes returns the total [Footprint] of the counted ACLs.
func (u *Usage) Bytes() int64 { return u.bytes }

// Add counts a reference to list.
func (u *Usage) Add(list *access.List) {
	if !isLarge(list) {
		return
	}
	if u.refs == nil {
		u.refs = make(map[*access.List]int)
	}
	u.refs[list]++
	if u.refs[list] == 1 {
		u.bytes += Footprint(list.Entries)
	}
}

// Remove reverts one call of Add.
func (u *Usage) Remove(list *access.List) {
	switch u.refs[list] {
	case 0:
	case 1:
		delete(u.refs, list)
		u.bytes -= Footprint(list.Entries)
	default:
		u.refs[list]--
	}
}
