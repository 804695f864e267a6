package agentclient

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestBatchesOfIncompleteUpdateShareACLs(t *testing.T) {
	var barrier feedBarrier
	for range 2 {
		acl := []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
		barrier.add("/a", &tiers.Batch{Changes: []tiers.Change{{Path: "/a", ACL: acl}}})
	}
	if kept := barrier.changes; &kept[0][0].ACL[0] != &kept[1][0].ACL[0] {
		t.Error("the barrier keeps two copies of an ACL, want one")
	}
}
