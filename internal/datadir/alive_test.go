package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Releases up to 0.11.0 stored session IDs in the file.
func TestLivenessRecordWithSessionIDsIsReadAndUpdated(t *testing.T) {
	path := t.TempDir()
	file, stopped := filepath.Join(path, aliveFile), time.Now().Add(-time.Hour).Truncate(time.Second)
	err := errors.Join(
		mustClaim(t, path, "one").Close(),
		os.WriteFile(file, []byte("0x3\n0xc000000000000000\n"), 0o600),
		os.Chtimes(file, stopped, stopped),
	)
	if err != nil {
		t.Fatal(err)
	}

	d := mustClaim(t, path, "one")
	if got := d.LastAlive(); !got.Equal(stopped) {
		t.Errorf("LastAlive() = %v, want %v", got, stopped)
	}
	if err := errors.Join(d.RecordAlive(), d.Close()); err != nil {
		t.Fatal(err)
	}

	again := mustClaim(t, path, "one")
	defer again.Close()
	if got := again.LastAlive(); !got.After(stopped) {
		t.Errorf("LastAlive() after RecordAlive = %v, want a time after %v", got, stopped)
	}
}
