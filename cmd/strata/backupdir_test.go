package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestBackupKeepFlagDeletesOnlyOlderBackupsOfSameCluster(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backups")
	backUp := func(m *member) string {
		t.Helper()
		code, stdout, stderr := runStrata("backup", dir, "--keep", "2", "-o", "json",
			"--admin", m.addrs["admin"])
		var result struct{ File string }
		if err := json.Unmarshal([]byte(stdout), &result); code != 0 || err != nil {
			t.Fatalf("backup: exit code %d, %v: %s", code, err, stderr)
		}
		return result.File
	}
	create := func(path string, age time.Duration) string {
		t.Helper()
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	check := func(want ...string) {
		t.Helper()
		slices.Sort(want)
		if got, _ := filepath.Glob(dir + "/*"); !slices.Equal(got, want) {
			t.Fatalf("files = %q, want %q", got, want)
		}
	}
	otherCluster := backUp(startMember(t, "other", t.TempDir()))
	m := startMember(t, "one", t.TempDir())
	first := backUp(m)
	prefix := first[:strings.LastIndex(first, "-")+1]
	manual := create(prefix+"manual.strata", 0)
	inFlight := create(filepath.Join(dir, "strata-pending.1.partial"), time.Hour)
	create(dir+"/strata-pending.2.partial", 48*time.Hour)
	check(otherCluster, manual, inFlight, backUp(m), backUp(m))

	// Backups that are dated in the future are reported, and do not displace current ones.
	future := create(prefix+"29990101T000000.000Z.strata", 0)
	expectCommand(t, "backup "+dir+" --keep 2 --admin "+m.addrs["admin"], 0,
		future+" is dated in the future")
	previous, latest := backUp(m), backUp(m)
	check(otherCluster, manual, inFlight, future, previous, latest)

	m.stop()
	expectFailure(t, nil, "backup", dir, "--keep", "1", "--admin", m.addrs["admin"])
	check(otherCluster, manual, inFlight, future, previous, latest)
	expectFailure(t, []string{"at least 1"}, "backup", dir, "--keep", "0", "--admin", m.addrs["admin"])
	expectFailure(t, []string{"directory"}, "backup", "-", "--keep", "1", "--admin", m.addrs["admin"])
}

func TestBackupMetricCountsOnlyStoredBackups(t *testing.T) {
	t.Parallel()
	addr := startMember(t, "one", t.TempDir()).addrs["admin"]
	hasBackup := func() bool {
		t.Helper()
		r, err := http.Get("http://" + addr + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		text, _ := io.ReadAll(r.Body)
		_, value, ok := strings.Cut(string(text), "\nstrata_last_backup_timestamp_seconds ")
		if !ok {
			t.Fatal("the backup metric is missing")
		}
		return !strings.HasPrefix(value, "0\n")
	}
	expectFailure(t, nil, "backup", filepath.Join(t.TempDir(), "missing", "b"), "--admin", addr)
	if hasBackup() {
		t.Error("a backup that was not stored set the metric")
	}
	code, _, stderr := runStrata("backup", filepath.Join(t.TempDir(), "b"), "--admin", addr)
	if code != 0 || !hasBackup() {
		t.Errorf("a stored backup did not set the metric: exit code %d: %s", code, stderr)
	}
}
