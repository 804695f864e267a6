//go:build integration || long

package migratecmd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/datadir/transfer"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

func TestMigrationStaysReversibleUntilFinalized(t *testing.T) {
	const imported, timeout = tiers.SessionID(-1 << 60), 3 * time.Second
	ctx, dir := migration.WithZooKeeperClient(t.Context()), t.TempDir()
	importer := transfer.NewImporter()
	importer.Put("/", &migration.Znode{ACL: tiers.OpenACL, Creates: -5}) // an overflowed counter
	check(t, importer.Write(dir, "one", &migration.Cluster{
		Key: make([]byte, 32), Zxid: 1 << 32, Time: time.Now(),
		Members: []migration.Member{{Name: "one", Address: "127.0.0.1:1", Voter: true}},
		State:   migration.State{Phase: migration.Reversible, NoContainers: true, NoTTLs: true},
		Tick:    50 * time.Millisecond, MinSessionTimeout: timeout, MaxSessionTimeout: time.Hour,
	}, migration.Sessions{imported: time.Hour}))
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	check(t, err)
	defer node.Close()
	check(t, node.Ready(ctx))
	disconnected := make(chan error, 8)
	attach := func(id tiers.SessionID, password [16]byte) (tiers.Lease, error) {
		return node.Sessions().Attach(ctx, id, password[:], timeout, func(err error) { disconnected <- err })
	}
	create := func(path string, mode tiers.CreateMode) (tiers.Receipt, error) {
		return tiers.Do(ctx, node.Tier(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: path, Mode: mode, ACL: tiers.OpenACL},
		}})
	}
	eventual := coord.RouteChange{Set: []coord.Route{{Prefix: "/services", Tier: coord.TierEventual}}}

	if r, err := create("/n", tiers.PersistentSequential); err != nil ||
		r.Results[0].Path != "/n-000000005" {
		t.Errorf("sequential create = %+v, %v, want /n-000000005", r, err)
	}
	l, err := attach(imported, migration.Password(imported))
	if err != nil || l.Password != migration.Password(imported) {
		t.Fatalf("Attach(imported session) = %+v, %v, want ZooKeeper's password", l, err)
	}
	if _, err := attach(1<<48, migration.Password(1<<48)); !errors.Is(err, tiers.ErrSessionExpired) {
		t.Errorf("Attach(unknown session) = %v, want ErrSessionExpired", err)
	}
	_, containerErr := create("/c", tiers.Container)
	_, chunkErr := create(tiers.PiecesPath, tiers.Persistent)
	_, routeErr := node.ChangeRoutes(ctx, eventual)
	for _, err := range []error{containerErr, chunkErr, routeErr} {
		if err == nil || !strings.Contains(err.Error(), "migrate finalize") {
			t.Errorf("irreversible change = %v, want advice to finalize", err)
		}
	}

	check(t, node.FinalizeMigration(ctx))
	<-disconnected
	if l, err = attach(imported, l.Password); err != nil || l.Password == migration.Password(imported) {
		t.Fatalf("Attach() while finalizing = %+v, %v, want a new password", l, err)
	}
	polltest.Until(t, "the migration is finalized", 20*time.Millisecond, time.Minute, func() bool {
		node.Sessions().Touch(imported)
		return node.Status().Migration == ""
	})
	if _, err := attach(imported, migration.Password(imported)); !errors.Is(err, tiers.ErrBadPassword) {
		t.Errorf("Attach() with ZooKeeper's password after finalization = %v, want ErrBadPassword",
			err)
	}
	_, sessionErr := attach(imported, l.Password)
	_, containerErr = create("/c", tiers.Container)
	_, routeErr = node.ChangeRoutes(ctx, eventual)
	check(t, errors.Join(sessionErr, containerErr, routeErr))
}
