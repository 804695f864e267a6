package clustercmd

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// addBackups stores n backups of the cluster "c" without a pause, and returns their paths.
func addBackups(t *testing.T, dir string, n int) (paths []string) {
	t.Helper()
	for range n {
		temp := filepath.Join(dir, "temp")
		if err := os.WriteFile(temp, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		path, err := backupDir(dir).commit(temp, &coord.BackupInfo{Cluster: "c"})
		if err != nil {
			t.Fatalf("commit() = %v, want a free name", err)
		}
		paths = append(paths, path)
	}
	return paths
}

func TestConcurrentBackupsKeepNewest(t *testing.T) {
	for name, tc := range map[string]struct {
		keep  int
		order []int // the backups whose commands prune
	}{
		"oldest prunes first": {1, []int{0, 1, 2}},
		"newest prunes first": {1, []int{2, 1, 0}},
		"only oldest prunes":  {2, []int{0}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				paths := addBackups(t, dir, 3)
				for _, i := range tc.order {
					if future, err := backupDir(dir).prune(paths[i], "c", tc.keep); err != nil || future != nil {
						t.Fatalf("prune() = %q, %v, want no warning and no error", future, err)
					}
				}
				want := paths[len(paths)-tc.keep:]
				if got, _ := filepath.Glob(filepath.Join(dir, "*")); !slices.Equal(got, want) {
					t.Errorf("files = %q, want %q", got, want)
				}
			})
		})
	}
}

func TestOwnBackupCountsAfterClockIsSetBack(t *testing.T) {
	dir := t.TempDir()
	addBackups(t, dir, 1)
	latest := filepath.Join(dir,
		backupPrefix("c")+time.Now().Add(time.Hour).UTC().Format(backupTimeLayout)+backupSuffix)
	if err := os.WriteFile(latest, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := backupDir(dir).prune(latest, "c", 1); err != nil {
		t.Fatal(err)
	}
	if got, _ := filepath.Glob(filepath.Join(dir, "*")); !slices.Equal(got, []string{latest}) {
		t.Errorf("files = %q, want only %q", got, latest)
	}
}
