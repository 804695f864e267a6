package migratecmd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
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
