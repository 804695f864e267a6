//go:build foreign && linux

package releases

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/e2e/internal/zktest"
	"github.com/strata-coord/strata/internal/jute"
)

// This file records and checks the stored features of feature level 3.

const (
	version2Backup = "version2.strata"
	// That backup has these two subtrees, which the cluster and backup.strata lack.
	largeACLDir   = "/services/large-acls"
	unusedLockDir = "/locks/unused"
)

// useDerivedACLs creates a znode in each tier whose ACL is derived from its parent's.
func (r *recorder) useDerivedACLs(part string) {
	for _, prefix := range tierPrefixes {
		parent := prefix + "/derived-" + part
		r.main.Must(persistent(parent, "", joe))
		r.run("acl grant world:anyone:r %s --login joe.login", parent)
		r.run("set %s/child value --login joe.login", parent)
		r.ask("acl get %s/child --login joe.login -o json", parent)
	}
}

// largeACLs returns requests that create znodes whose ACLs do not fit in a version 1 backup.
func largeACLs() (ops []jute.NodeOp) {
	for i := range 200 {
		acl := []jute.ACL{joe}
		for j := range 10 {
			incompressible := sha256.Sum256(fmt.Append(nil, i, j))
			acl = append(acl, zktest.ACL(1, "sasl", fmt.Sprintf("%x", incompressible)))
		}
		ops = append(ops, persistent(fmt.Sprint(largeACLDir, "/", i), "", acl...))
	}
	return ops
}

func (r *recorder) recordVersion2Backup() {
	r.main.Must(persistent(largeACLDir, ""))
	r.main.Must(largeACLs()...)
	r.run("lock %s/job -- true", unusedLockDir)
	if !r.main.Exists(unusedLockDir + "/job") {
		r.t.Fatal("the unused lock was deleted before the backup")
	}
	r.run("backup %s", version2Backup)
	if backup := r.read(version2Backup); !strings.HasPrefix(backup, "stratab\x02") {
		r.t.Fatalf("%s starts with %.8q, want format version 2", version2Backup, backup)
	}
	for _, dir := range []string{largeACLDir, unusedLockDir} {
		r.run("rm -r %s --login joe.login", dir)
	}
}

func TestVersion2BackupsKeepEventualACLsAndImplicitParents(t *testing.T) {
	forEachFixture(t, func(f *fixture) bool { return f.level3 }, func(t *testing.T, w *workspace) {
		bind := freeAddr(t)
		w.run("restore %s --data-dir restored/one --name one --bind %s", version2Backup, bind)
		member := w.startMembers("restored", []string{"one"}, []string{bind},
			"--container-check-interval", "100ms")[0]

		c := zktest.Connect(t, member.ZK).Super()
		for _, op := range largeACLs() {
			if got := c.Read(jute.OpGetACL, op.Path)[0].ACLs(); !slices.Equal(got, op.ACL) {
				t.Fatalf("ACL of %s = %v, want %v", op.Path, got, op.ACL)
			}
		}
		w.until("the unused lock is deleted", func() bool { return !c.Exists(unusedLockDir) })
	})
}

// recordExtendedTxn logs a transaction with zxid conditions, a read and an absence check.
func (r *recorder) recordExtendedTxn(ctx context.Context, node *coord.Node) {
	stat, err := node.Put(ctx, "/app/swapped", []byte("before"))
	check(r.t, err)
	_, err = new(data.Txn).
		Get("/app/state").
		Check("/app/missing", data.IfMissing()).
		Check("/app/swapped", data.IfCzxid(stat.Czxid)).
		Put("/app/swapped", []byte("after"), data.IfMzxid(stat.Mzxid)).
		Do(ctx, node)
	check(r.t, err)
}

func (w *workspace) checkExtendedTxn(ctx context.Context, node *coord.Node) {
	if value, _, err := node.Get(ctx, "/app/swapped"); string(value) != "after" || err != nil {
		w.t.Errorf("Get(/app/swapped) = %q, %v, want %q", value, err, "after")
	}
}
