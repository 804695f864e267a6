package migratecmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

// onWrite calls itself for every write.
type onWrite func()

func (f onWrite) Write(b []byte) (int, error) { f(); return len(b), nil }

func TestImportRefusesRunningServer(t *testing.T) {
	from := fixture(t, "3.4.14-no-snapshot")
	log := filepath.Join(from, zkdata.Subdir, "log.1")
	cmd := NewImport()
	cmd.SetArgs([]string{"--from", from, "--dry-run"})
	cmd.SetOut(io.Discard)
	cmd.SetErr(onWrite(func() { check(t, os.Chtimes(log, time.Time{}, time.Unix(1, 0))) }))
	wantError(t, cmd.ExecuteContext(t.Context()), "files changed")
	if runtime.GOOS == "linux" {
		f, err := os.OpenFile(log, os.O_WRONLY, 0)
		check(t, err)
		wantError(t, execute(t, NewImport(), "--from", from, "--dry-run"),
			"log.1 open: stop the server")
		check(t, f.Close())
	}
	check(t, execute(t, NewImport(), "--from", from, "--dry-run"))
}

func TestImportRejectsMissingTransactionLogs(t *testing.T) {
	dry := func(from string, args ...string) error {
		return execute(t, NewImport(), append(args, "--from", from, "--dry-run")...)
	}
	unused, empty := t.TempDir(), t.TempDir()
	check(t, errors.Join(os.Mkdir(filesIn(unused), 0o700), os.Mkdir(filesIn(empty), 0o700)))
	check(t, zkdata.SaveSnapshot(filesIn(unused), &migration.Export{
		Znodes: func(yield func(string, *migration.Znode) bool) {
			yield("/", &migration.Znode{ACL: tiers.OpenACL})
		},
	}))
	err := dry(unused, "--from-log", unused)
	if wantError(t, err, "nothing to import"); strings.Contains(fmt.Sprint(err), "--from-log") {
		t.Errorf("the error advises the flag that was given: %v", err)
	}

	data, export := filepath.Join(t.TempDir(), "data"), t.TempDir()
	check(t, execute(t, NewImport(), "--from", fixture(t, "3.4.14-no-snapshot"), "--data-dir", data))
	check(t, execute(t, NewExport(), "--data-dir", data, "--to", export))
	check(t, dry(export))
	wantError(t, dry(export, "--from-log", empty), "no transaction logs")
	// A server that starts from the export rewrites the snapshot, and may log elsewhere.
	snapshots, err := filepath.Glob(filepath.Join(filesIn(export), "snapshot.*"))
	check(t, err)
	b, err := os.ReadFile(snapshots[0])
	check(t, errors.Join(err, os.WriteFile(snapshots[0], append(b, 0), 0o600)))
	wantError(t, dry(export), "no transaction logs")
	check(t, dry(export, "--from-log", export))
}

func TestImportAndExportRejectFencedDirectory(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("fences require Linux")
	}
	dir := t.TempDir()
	fence := filesIn(dir)
	check(t, cutover.Dir(fence).Fence("original"))
	wantError(t, execute(t, NewImport(), "--from", dir, "--dry-run"), "is fenced")
	wantError(t, execute(t, NewExport(), "--data-dir", fence, "--to", t.TempDir()), "is fenced")
}
