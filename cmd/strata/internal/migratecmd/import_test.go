package migratecmd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

func execute(t *testing.T, cmd *cobra.Command, args ...string) error {
	var out bytes.Buffer
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	return cmd.ExecuteContext(t.Context())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fixture(t *testing.T, name string) string {
	dir := t.TempDir()
	check(t, os.CopyFS(filepath.Join(dir, zkdata.Subdir),
		os.DirFS("../migrate/zkdata/testdata/"+name)))
	return dir
}

func TestImportExportRoundTripPreservesDigestAndSessions(t *testing.T) {
	from := fixture(t, "3.9.5-snappy")
	var digests []uint64
	for range 2 {
		data, to := filepath.Join(t.TempDir(), "data"), t.TempDir()
		check(t, execute(t, NewImport(), "--from", from, "--data-dir", data))
		if execute(t, NewImport(), "--from", from, "--data-dir", data) == nil {
			t.Error("a second import into the same directory succeeded, want an error")
		}
		err := execute(t, NewExport(), "--data-dir", data, "--to", to, "--max-buffer", "1")
		if entries, _ := os.ReadDir(to); err == nil || len(entries) > 0 {
			t.Errorf("export with losses = %v, wrote %v, want an error and no files", err, entries)
		}
		check(t, execute(t, NewExport(), "--data-dir", data, "--to", to))
		for _, dir := range []string{from, to} {
			s, err := zkdata.Load(zkdata.Dirs{Snapshots: filesIn(dir), Logs: filesIn(dir)})
			check(t, err)
			if digests = append(digests, s.Digest()); s.Digest() != digests[0] || len(s.Sessions) == 0 {
				t.Errorf("%s: digests = %x, %d sessions, want equal digests and some sessions",
					dir, digests, len(s.Sessions))
			}
		}
		from = to
	}
	check(t, os.Remove(filepath.Join(from, exportMarker)))
	if err := execute(t, NewImport(), "--from", from, "--dry-run"); !errors.Is(err,
		zkdata.ErrIncomplete) {
		t.Errorf("import of a snapshot without logs = %v, want ErrIncomplete", err)
	}
}

func TestMigrationStaysReversibleUntilFinalized(t *testing.T) {
	const imported, timeout = tiers.SessionID(-1 << 60), 3 * time.Second
	ctx, dir := migration.WithZooKeeperClient(t.Context()), t.TempDir()
	importer := coord.NewImporter()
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
