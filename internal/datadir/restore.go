package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/fileowner"
)

// restoringFile marks a directory that an offline restore is filling.
const restoringFile = "restoring.json"

// ErrOtherRestore indicates that a directory holds an offline restore with another input.
var ErrOtherRestore = errors.New("it contains a restore of another backup, or for another name or address")

// RestoreInput identifies an offline restore. Only a restore with an equal input repeats it.
type RestoreInput struct {
	Backup  string `json:"backup"` // SHA-256 of the backup, in hexadecimal
	Name    string `json:"name"`
	Address string `json:"address"`
}

// restoreRecord makes an offline restore repeatable, wherever it is interrupted.
//
// The restore writes the record to restoringFile before any data, and renames that file to MetaFile
// after all data. No member starts without MetaFile, so none serves from a partial restore.
//
// A repetition deletes the data and starts again. It does so after the rename too, because the
// operator may not have seen the result. It requires that the directory has the record, and only
// the files that a restore writes. A member adds others, such as ClusterFile, before it serves.
type restoreRecord struct {
	Meta
	// Input is unknown to Meta, so it disappears when a member saves MetaFile.
	Input RestoreInput `json:"restore"`
}

// OpenForRestore is like Open, but also treats a directory as new if it contains only an offline
// restore that no member has used. The caller must use BeginRestore instead of Claim.
func OpenForRestore(path, name string) (*Dir, error) {
	if _, _, err := inspectRestore(path); err != nil {
		return Open(path, name)
	}
	if err := checkZooKeeper(path); err != nil {
		return nil, err
	}
	return &Dir{path: path, isNew: true, meta: newMeta(name)}, nil
}

// BeginRestore creates and locks a new directory, and marks it as being restored. It deletes the
// data of an earlier restore with the same input, and returns ErrOtherRestore for any other.
func (d *Dir) BeginRestore(in RestoreInput, l Lineage) error {
	// A repetition keeps the directory and its lock file, so they need their final owner now.
	if err := fileowner.Adopt(d.path, func() error {
		if err := os.MkdirAll(d.path, 0o700); err != nil {
			return fmt.Errorf("coord: create data directory %s: %w", d.path, err)
		}
		return d.takeLock()
	}); err != nil {
		return err
	}
	earlier, files, err := inspectRestore(d.path)
	switch {
	case err != nil:
		return fmt.Errorf("coord: %s: %w: another process has just begun to use it: %w", d.path, ErrDirInUse, err)
	case earlier != nil && *earlier != in:
		return ErrOtherRestore
	}
	if err := d.removeRestore(files); err != nil {
		return fmt.Errorf("coord: remove the earlier restore from %s: %w", d.path, err)
	}
	d.meta.Lineage = l
	b, err := json.MarshalIndent(&restoreRecord{d.meta, in}, "", "  ")
	if err != nil {
		return fmt.Errorf("coord: encode %s: %w", restoringFile, err)
	}
	return WriteFile(d.Disk, d.path, restoringFile, append(b, '\n'))
}

// removeRestore deletes the given files of a restore, but keeps its record as restoringFile.
func (d *Dir) removeRestore(files []string) error {
	if slices.Contains(files, MetaFile) {
		err := atomicfile.Rename(filepath.Join(d.path, MetaFile), filepath.Join(d.path, restoringFile))
		if err != nil {
			return err
		}
	}
	for _, name := range files {
		if name == restoringFile {
			continue
		}
		if err := os.RemoveAll(filepath.Join(d.path, name)); err != nil {
			return err
		}
	}
	return nil
}

// FinishRestore makes the directory a member's. The restored data must be durable.
func (d *Dir) FinishRestore() error {
	err := atomicfile.Rename(filepath.Join(d.path, restoringFile), filepath.Join(d.path, MetaFile))
	if err != nil {
		return fmt.Errorf("coord: finish the restore into %s: %w", d.path, err)
	}
	d.isNew = false
	return nil
}

// inspectRestore returns the input and the files of the offline restore at path. The input is nil
// if no restore has recorded one. It fails if the directory contains any other data.
func inspectRestore(path string) (in *RestoreInput, files []string, err error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, nil, err
	}
	hasData := false
	for _, e := range entries {
		switch name := e.Name(); {
		case IsEmpty([]fs.DirEntry{e}):
			continue
		case name == MetaFile, name == restoringFile:
			if in, err = readRestoreInput(filepath.Join(path, name)); err != nil {
				return nil, nil, err
			}
		case name == StrongDir, name == pendingZnodesFile, isTemporary(name, pendingZnodesFile):
			hasData = true
		case !isTemporary(name, restoringFile):
			return nil, nil, fmt.Errorf("a restore does not write %s", name)
		}
		files = append(files, e.Name())
	}
	if hasData && in == nil {
		return nil, nil, errors.New("no restore has written the data")
	}
	return in, files, nil
}

func readRestoreInput(file string) (*RestoreInput, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var r restoreRecord
	if json.Unmarshal(b, &r) != nil || r.Input.Backup == "" {
		return nil, fmt.Errorf("%s does not describe a restore", file)
	}
	return &r.Input, nil
}

// isTemporary reports whether name is a temporary file of WriteFile for the given file.
func isTemporary(name, file string) bool {
	suffix, ok := strings.CutPrefix(name, file+".")
	return ok && suffix != "" && strings.Trim(suffix, "0123456789") == ""
}

// CheckRestoreFinished returns ErrForeignDir, with the remedy, if an offline restore into the
// directory at path has begun and not finished.
func CheckRestoreFinished(path string) error {
	if _, err := os.Stat(filepath.Join(path, restoringFile)); err != nil {
		return nil
	}
	return fmt.Errorf("coord: %s: %w: a restore into it has not finished: if it was interrupted, repeat the same \"strata restore\" command, or empty the directory",
		path, ErrForeignDir)
}

func newMeta(name string) Meta {
	id := make([]byte, 16)
	rand.Read(id)
	return Meta{Format: baseFormat, Name: name, Identity: hex.EncodeToString(id)}
}
