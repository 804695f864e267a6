package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func mkdir(t *testing.T, path string) {
	t.Helper()
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// File system entries such as lost+found do not make a volume foreign, but user files do.
func TestFreshVolumeIsNotForeign(t *testing.T) {
	for _, name := range volumeFiles {
		dir := t.TempDir()
		mkdir(t, filepath.Join(dir, name))
		for range 2 { // the second round reopens it
			if err := mustClaim(t, dir, "one").Close(); err != nil {
				t.Error(err)
			}
		}
	}
	dir := t.TempDir()
	mkdir(t, filepath.Join(dir, "lost+found"))
	write(t, filepath.Join(dir, "letter.txt"), "")
	if _, err := Open(dir, "one"); !errors.Is(err, ErrForeignDir) {
		t.Errorf("Open of a volume with a user file = %v, want ErrForeignDir", err)
	}
}

// A new member refuses to start beside ZooKeeper's snapshots or logs.
func TestNewMemberRejectsZooKeeperData(t *testing.T) {
	for _, file := range []string{"snapshot.0", "log.100000001", ""} {
		data := t.TempDir()
		mkdir(t, filepath.Join(data, zookeeperDataDir))
		write(t, filepath.Join(data, "myid"), "1\n")
		var want error
		if file != "" {
			want = ErrZooKeeperData
			write(t, filepath.Join(data, zookeeperDataDir, file), "")
		}
		if _, err := Open(filepath.Join(data, "strata"), "one"); !errors.Is(err, want) ||
			err != nil && want == nil {
			t.Errorf("Open beside %q = %v, want %v", file, err, want)
		}
		if _, err := Open(data, "one"); err == nil || want != nil && !errors.Is(err, want) {
			t.Errorf("Open of the ZooKeeper directory with %q = %v, want a rejection", file, err)
		}
		if file == "" {
			continue
		}
		// An existing member is not affected.
		there, away := filepath.Join(data, zookeeperDataDir), filepath.Join(data, "away")
		if err := os.Rename(there, away); err != nil {
			t.Fatal(err)
		}
		err := mustClaim(t, filepath.Join(data, "strata"), "one").Close()
		if err := errors.Join(err, os.Rename(away, there)); err != nil {
			t.Fatal(err)
		}
		d, err := Open(filepath.Join(data, "strata"), "one")
		if err != nil {
			t.Errorf("an existing member beside %q: %v", file, err)
			continue
		}
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}
}
