package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

// mustClaim opens and claims path for the named member.
func mustClaim(t *testing.T, path, name string) *Dir {
	t.Helper()
	d, err := Open(path, name)
	if err == nil {
		err = d.Claim()
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestDataDirPersistsIdentityAndLiveness(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b")
	d, err := Open(path, "one")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat before Claim = %v, want ErrNotExist", err)
	}
	if err := d.Claim(); err != nil {
		t.Fatal(err)
	}
	if err := d.RecordAlive(); err != nil {
		t.Error(err)
	}
	if info, err := os.Stat(path); err != nil || !platform.HasMode(info, 0o700) {
		t.Errorf("directory mode = %v, %v, want 0700", info.Mode(), err)
	}
	if _, err := Open(path, "one"); !errors.Is(err, ErrDirInUse) {
		t.Errorf("second Open = %v, want ErrDirInUse", err)
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
	again, err := Open(path, "one")
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if again.ID() != d.ID() || again.ID() == [16]byte{} || again.isNew {
		t.Errorf("ID changed from %x to %x, want the same nonzero ID", d.ID(), again.ID())
	}
	if age := time.Since(again.lastAlive); age < 0 || age > time.Minute {
		t.Errorf("last alive %v ago, want within a minute", age)
	}
}

func TestDataDirsHaveUniqueIDs(t *testing.T) {
	a, b := mustClaim(t, t.TempDir(), "one"), mustClaim(t, t.TempDir(), "one")
	defer a.Close()
	defer b.Close()
	if a.ID() == b.ID() {
		t.Error("two directories have the same ID, want different ones")
	}
}

func TestSecondClaimOfDirectoryFails(t *testing.T) {
	path := t.TempDir()
	var ds []*Dir
	for range 2 {
		d, err := Open(path, "one")
		if err != nil {
			t.Fatal(err)
		}
		ds = append(ds, d)
	}
	if err := ds[0].Claim(); err != nil {
		t.Fatal(err)
	}
	if err := ds[1].Claim(); !errors.Is(err, ErrDirInUse) {
		t.Errorf("second Claim = %v, want ErrDirInUse", err)
	}
	if err := ds[0].Close(); err != nil {
		t.Error(err)
	}
	if err := ds[1].Claim(); !errors.Is(err, ErrDirInUse) { // unlocked, but initialized by the first Claim
		t.Errorf("Claim after the other Dir closed = %v, want ErrDirInUse", err)
	}
	if err := ds[1].Close(); err != nil {
		t.Error(err)
	}
}

func TestOpenRejectsCorruptNewerOrForeignMetadata(t *testing.T) {
	good := `{"format": 1, "name": "one", "identity": "000102030405060708090a0b0c0d0e0f"}`
	for text, want := range map[string]error{
		good:            nil,
		"":              ErrCorruptDir,
		"\x07\x14noise": ErrCorruptDir,
		`{"format": 0, "name": "one", "identity": "000102030405060708090a0b0c0d0e0f"}`:              ErrCorruptDir,
		`{"format": 3, "name": "one", "identity": "000102030405060708090a0b0c0d0e0f"}`:              ErrOldProgram,
		`{"format": 2, "level": 99, "name": "one", "identity": "000102030405060708090a0b0c0d0e0f"}`: ErrOldProgram,
		`{"format": 1, "name": "", "identity": "000102030405060708090a0b0c0d0e0f"}`:                 ErrCorruptDir,
		`{"format": 1, "name": "one", "identity": "0001"}`:                                          ErrCorruptDir,
		`{"format": 1, "name": "one", "identity": "zz0102030405060708090a0b0c0d0e0f"}`:              ErrCorruptDir,
		`{"format": 1, "name": "two", "identity": "000102030405060708090a0b0c0d0e0f"}`:              ErrOtherName,
	} {
		path := t.TempDir()
		if err := os.WriteFile(filepath.Join(path, MetaFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := Open(path, "one")
		if !errors.Is(err, want) || (err == nil) != (want == nil) {
			t.Errorf("Open with metadata %q = %v, want %v", text, err, want)
		}
		if err == nil {
			d.Close()
		} else if files, err := os.ReadDir(path); err != nil || len(files) != 1 {
			t.Errorf("metadata %q: directory contains %v, %v, want only the metadata file",
				text, files, err)
		}
	}
}

func TestClaimRemovesSpoolsIfPathHasBrackets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data[1]")
	mustClaim(t, path, "one").Close()
	spool := filepath.Join(path, "restore-1.spool")
	if err := os.WriteFile(spool, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	mustClaim(t, path, "one").Close()
	if _, err := os.Stat(spool); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of a spool after Claim = %v, want ErrNotExist", err)
	}
}
