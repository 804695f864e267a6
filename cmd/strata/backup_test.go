package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestBackupWritesVerifiesAndProtectsFiles(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", filepath.Join(t.TempDir(), "d"))
	dir := t.TempDir()
	file := filepath.Join(dir, "b")
	if code, _, stderr := runStrata("backup", file, "--admin", m.addrs["admin"]); code != 0 ||
		!strings.Contains(stderr, "4 znodes") {
		t.Fatalf("backup: exit %d, %s, want 0 with 4 znodes", code, stderr)
	}
	if info, err := os.Stat(file); err != nil || !platform.HasMode(info, 0o600) {
		t.Errorf("Stat(backup) = %v, %v, want mode 0600", info, err)
	}
	code, stdout, stderr := runStrata("backup", "verify", file)
	if code != 0 || !strings.Contains(stdout, "by member one") || !strings.Contains(stdout,
		"znodes     4 (") {
		t.Errorf("backup verify: exit %d, %s%s, want 0 with the member and 4 znodes",
			code, stdout, stderr)
	}
	code, stdout, stderr = runStrata("backup", "-", "--stale", "--admin", "http://"+m.addrs["admin"])
	if whole, err := os.ReadFile(file); err != nil || code != 0 || len(stdout) < len(whole)/2 {
		t.Errorf("backup to stdout: exit %d, %d bytes, %s%v, want a complete backup",
			code, len(stdout), stderr, err)
	}
	if err := os.WriteFile(file, []byte(stdout[:len(stdout)-1]), 0o600); err != nil {
		t.Fatal(err)
	}
	expectFailure(t, []string{file, "not a valid Strata backup", "take another"}, "backup",
		"verify", file)
	expectFailure(t, []string{"nosuch"}, "backup", "verify", filepath.Join(dir, "nosuch"))
	expectFailure(t, []string{"--admin", "URL"}, "backup", filepath.Join(dir, "c"),
		"--admin", "http://")
	expectFailure(t, []string{file, "not a valid", "--overwrite"}, "backup", file, "--admin",
		m.addrs["admin"])
	if kept, err := os.ReadFile(file); err != nil || string(kept) != stdout[:len(stdout)-1] {
		t.Errorf("the existing file was changed without --overwrite (read error: %v)", err)
	}
	if code, _, stderr := runStrata("backup", file, "--overwrite", "--admin",
		m.addrs["admin"]); code != 0 {
		t.Errorf("backup --overwrite: exit %d, %s, want 0", code, stderr)
	}
	if code, _, stderr := runStrata("backup", "verify", file); code != 0 {
		t.Errorf("verify after --overwrite: exit %d, %s, want 0", code, stderr)
	}
	m.stop()
	expectFailure(t, []string{"no member listens", "--admin"}, "backup", filepath.Join(dir, "c"),
		"--admin", m.addrs["admin"])
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("directory entries = %v, %v, want only the backup", left, err)
	}
}
