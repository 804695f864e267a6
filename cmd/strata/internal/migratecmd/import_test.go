package migratecmd

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/migration"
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

// loadZnodes returns the sessions in ZooKeeper's dataDir, and its znodes outside /zookeeper.
func loadZnodes(t *testing.T, dir string) (map[string]migration.Znode, migration.Sessions) {
	t.Helper()
	s, err := zkdata.Load(zkdata.Dirs{Snapshots: filesIn(dir), Logs: filesIn(dir)})
	check(t, err)
	znodes := make(map[string]migration.Znode)
	for path, z := range s.Export().Znodes {
		if !tiers.AtOrBelow(path, "/zookeeper") {
			znodes[path] = *z
		}
	}
	return znodes, s.Sessions
}

func TestImportExportRoundTripPreservesZnodesAndSessions(t *testing.T) {
	from := fixture(t, "3.9.5-snappy")
	want, wantSessions := loadZnodes(t, from)
	if len(want) == 0 || len(wantSessions) == 0 {
		t.Fatalf("the fixture has %d znodes and %d sessions, want some", len(want), len(wantSessions))
	}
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
		got, sessions := loadZnodes(t, to)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("the %d exported znodes differ from the %d imported ones", len(got), len(want))
		}
		if !maps.Equal(sessions, wantSessions) {
			t.Errorf("exported sessions = %v, want %v", sessions, wantSessions)
		}
		from = to
	}
	check(t, os.Remove(filepath.Join(from, exportMarker)))
	if err := execute(t, NewImport(), "--from", from, "--dry-run"); !errors.Is(err,
		zkdata.ErrIncomplete) {
		t.Errorf("import of a snapshot without logs = %v, want ErrIncomplete", err)
	}
}

func TestImportWarnsIfDataTurnsOnACLInheritance(t *testing.T) {
	for _, inherits := range []bool{false, true} {
		paths := []string{"/", "/zookeeper", "/zookeeper/quota", tiers.OwnPath}
		if inherits {
			paths = append(paths, aclinherit.Path)
		}
		from := t.TempDir()
		check(t, os.Mkdir(filesIn(from), 0o700))
		check(t, zkdata.SaveSnapshot(filesIn(from), &migration.Export{
			Zxid: 9,
			Znodes: func(yield func(string, *migration.Znode) bool) {
				for _, path := range paths {
					yield(path, &migration.Znode{ACL: tiers.OpenACL, Creates: 2})
				}
			},
		}))
		var out strings.Builder
		cmd := NewImport()
		cmd.SetArgs([]string{"--from", from, "--from-log", from, "--dry-run"})
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		check(t, cmd.ExecuteContext(t.Context()))
		if got := strings.Contains(out.String(), "strata acl inherit off"); got != inherits {
			t.Errorf("import with inheritance %v printed %q, want a warning only if it is on",
				inherits, out.String())
		}
	}
}
