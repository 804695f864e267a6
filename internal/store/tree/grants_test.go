package tree

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// openWithGrant differs from the open ACL, and still lets the anonymous driver do everything.
var openWithGrant = append(grantTo(tiers.PermRead, alice), tiers.OpenACL...)

// useOnce gives the znode at path a child, and deletes that again.
func (d *driver) useOnce(path string) {
	d.must(0, createWithPath(path+"/x", 0), tiers.Op{Kind: tiers.OpDelete, Path: path + "/x"})
}

// proposedAt returns the sorted paths whose deletion a leader would propose at the given time.
func (d *driver) proposedAt(at int64) (paths []string) {
	for _, c := range d.candidatesBy(d.expiredAt(at)) {
		if !c.HoldsGrant {
			paths = append(paths, c.Path)
		}
	}
	slices.Sort(paths)
	return paths
}

func TestCandidatesHoldGrantsOnlyIfTheyAreDirectories(t *testing.T) {
	for _, level := range []Level{Level2, Level4, Level5} {
		d := newDriver(t)
		d.Raise(level)
		own := createWithPath("/own", tiers.Container)
		own.ACL = openWithGrant
		d.must(0, own, createWithPath("/granted", tiers.Container), createWithPath("/top", 0),
			createWithPath("/top/same", tiers.Container))
		for _, path := range []string{"/ttl-dir", "/ttl-value"} {
			op := createWithPath(path, tiers.PersistentTTL)
			op.TTL = time.Second
			d.must(0, op)
		}
		for _, path := range []string{"/own", "/granted", "/top/same", "/ttl-dir"} {
			d.useOnce(path)
		}
		for _, path := range []string{"/granted", "/top", "/top/same", "/ttl-dir", "/ttl-value"} {
			d.must(0, replaceACL(path, openWithGrant))
		}
		want := []string{"/own", "/top/same", "/ttl-value"}
		if got := d.proposedAt(d.at + 2000); !slices.Equal(got, want) {
			t.Errorf("level %d: due = %v, want %v", level, got, want)
		}
		d.must(0, replaceACL("/granted", tiers.OpenACL))
		if got := d.proposedAt(0); !slices.Contains(got, "/granted") {
			t.Errorf("level %d: due after the revocation = %v, want /granted too", level, got)
		}
	}
}

// Below level 5, a proposed deletion must have the same result as in release 0.5.0.
func TestGrantAfterScanKeepsContainerFromLevel5(t *testing.T) {
	for level, want := range map[Level]bool{Level4: false, Level5: true} {
		d := newDriver(t)
		d.Raise(level)
		d.must(0, createWithPath("/c", tiers.Container))
		d.useOnce("/c")
		proposed := d.dueBy(d.expiredAt(0))
		d.must(0, replaceACL("/c", openWithGrant))
		d.Reap(d.at, 0, proposed)
		if got := d.has("/c"); got != want {
			t.Errorf("level %d: the container exists = %v, want %v", level, got, want)
		}
	}
}

func TestHistoryOfDeletedZnodeFollowsNearestAncestor(t *testing.T) {
	d := newHistoryDriver(t, 100, 1<<20, 0)
	const path = "/c/dir/x"
	d.must(0, createWithPath("/c", 0), createWithPath("/c/dir", 0), put(path, "secret"))
	for _, p := range []string{path, "/c/dir"} {
		d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: p})
	}
	for perms, want := range map[tiers.Perm]int{
		tiers.PermRead: 2, tiers.PermCreate: 1, tiers.PermWrite: 0,
	} {
		d.must(0, replaceACL("/c", grantTo(perms|tiers.PermAdmin, tiers.Anyone)))
		if v, _ := d.Read(tiers.Query{Path: path, Want: tiers.WantHistory}); len(v.History) != want {
			t.Errorf("history with permission %v = %+v, want %d versions", perms, v.History, want)
		}
		_, err := d.Read(tiers.Query{Path: path, Want: tiers.WantRevision})
		if denied := errors.Is(err, tiers.ErrNoAuth); denied == (perms == tiers.PermRead) {
			t.Errorf("read of version 0 with permission %v = %v, want it to need read", perms, err)
		}
	}
}

func TestDeletingParentDoesNotUndoRevocation(t *testing.T) {
	d := newHistoryDriver(t, 100, 1<<20, 0)
	const dir, path = "/c/dir", "/c/dir/x"
	d.must(0, createWithPath("/c", 0), createWithPath(dir, 0), put(path, "secret"))
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: path})
	d.must(0, replaceACL(dir, grantTo(tiers.PermAdmin, tiers.Anyone)))
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: dir})
	_, err := d.Read(tiers.Query{Path: path, Want: tiers.WantRevision})
	if !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("read of version 0 = %v, want ErrNoAuth", err)
	}
}

func TestOpeningZnodeDoesNotRevealItsEarlierPrivateVersions(t *testing.T) {
	const path = "/c/x"
	d := newHistoryDriver(t, 100, 1<<20, 0)
	secret := put(path, "secret")
	secret.ACL = grantTo(tiers.PermWrite|tiers.PermAdmin, tiers.Anyone)
	d.must(0, createWithPath("/c", 0), secret)
	d.must(0, overwrite(path, "public"))
	d.must(0, replaceACL(path, tiers.OpenACL))
	if got := d.numbers(path); len(got) != 1 || got[0] != 1 {
		t.Errorf("readable versions = %v, want [1]", got)
	}
	_, err := d.Read(tiers.Query{Path: path, Want: tiers.WantRevision})
	if !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("read of version 0 = %v, want ErrNoAuth", err)
	}
}
