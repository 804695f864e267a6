package datadir

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/strata-coord/strata/tiers/strong"
)

// Create initializes the empty or missing directory path for a member that already belongs to a
// cluster at the given level. fill writes the strong tier's state into the subdirectory that it is
// given. If Create fails, it removes what it has written. Unlike Open, it accepts a directory
// beside ZooKeeper's data, because the member does not start empty.
func Create(
	path, name string, identity [16]byte, level strong.Level, cluster *ClusterIdentity,
	fill func(strongDir string) error,
) (err error) {
	entries, err := os.ReadDir(path)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case err != nil && !missing:
		return fmt.Errorf("coord: list data directory %s: %w", path, err)
	case !IsEmpty(entries):
		return fmt.Errorf("coord: %s: %w: choose an empty directory", path, fs.ErrExist)
	}
	d := &Dir{path: path, meta: Meta{
		Format: LevelFormat, Name: name, Identity: hex.EncodeToString(identity[:]), Level: level,
	}}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := d.Reserve(); err != nil {
		return err
	}
	if err = fill(filepath.Join(path, StrongDir)); err == nil {
		err = d.SaveIdentity(cluster)
	}
	if err == nil {
		err = d.Save() // last, so that no member starts from an interrupted import
	}
	if err != nil {
		for _, name := range []string{MetaFile, ClusterFile, StrongDir} {
			err = errors.Join(err, os.RemoveAll(filepath.Join(path, name)))
		}
		if runtime.GOOS == "windows" { // an open file cannot be removed
			err = errors.Join(err, d.Close())
		}
		err = errors.Join(err, os.RemoveAll(filepath.Join(path, lockFile)))
		if missing {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}
