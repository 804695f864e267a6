package api

import (
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// PermLetters has ZooKeeper's letter for each bit of tiers.Perm, lowest bit first.
const PermLetters = "rwcda"

// ACLEntry is an ACL entry in JSON.
type ACLEntry struct {
	Scheme string `json:"scheme"`
	ID     string `json:"id"`
	Perms  string `json:"perms"`
}

func (e ACLEntry) String() string { return e.Scheme + ":" + e.ID + ":" + e.Perms }

// FormatACL converts an ACL to its JSON form.
func FormatACL(acl []tiers.ACL) []ACLEntry {
	if len(acl) == 0 {
		acl = tiers.OpenACL // an empty ACL allows everything
	}
	entries := make([]ACLEntry, len(acl))
	for i, e := range acl {
		entries[i] = ACLEntry{Scheme: e.Who.Scheme, ID: e.Who.ID}
		for _, letter := range "cdrwa" {
			if e.Perms&(1<<strings.IndexRune(PermLetters, letter)) != 0 {
				entries[i].Perms += string(letter)
			}
		}
	}
	return entries
}
