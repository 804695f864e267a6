package clustercmd

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/coord"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestFullDiskIsNotReportedAsInvalidBackup(t *testing.T) {
	_, err := streamBackup(fullDisk{}, strings.NewReader("stratab\x01"))
	if !errors.Is(err, syscall.ENOSPC) || errors.Is(err, coord.ErrBackup) {
		t.Fatalf("backup to a full disk: %v, want only ENOSPC", err)
	}
	for keep, want := range map[int]string{0: "free some space", 3: "space for 4 backups"} {
		b := backupCommand{keep: keep}
		if got := b.explainFullDisk(err).Error(); !strings.Contains(got, want) {
			t.Errorf("--keep %d: error %q, want %q", keep, got, want)
		}
	}
}

func TestBackupRecreatesDeletedDirectory(t *testing.T) {
	dir := backupDir(filepath.Join(t.TempDir(), "deleted"))
	if _, _, err := dir.save(strings.NewReader("invalid")); !errors.Is(err, coord.ErrBackup) {
		t.Errorf("save() = %v, want it to read the backup and return ErrBackup", err)
	}
}
