package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/sys/fileowner"
)

// backupDir is a directory of scheduled backups, named strata-CLUSTER-TIME.strata. Retention is per
// cluster: if all members lose their data and form a new cluster, its empty backups must not
// displace the ones that are needed for the restore.
type backupDir string

const (
	backupTimeLayout = "20060102T150405.000Z"
	backupSuffix     = ".strata"
	// pendingBackup is the name of a backup until its cluster is known.
	pendingBackup = "strata-pending"
	// abandonedAfter is the age at which the temporary file of a killed backup is deleted.
	abandonedAfter = 24 * time.Hour
	// nameAttempts limits the search for a name that no concurrent backup has taken.
	nameAttempts = 100
)

var unsafeInName = regexp.MustCompile(`[^0-9A-Za-z]`)

// backupPrefix returns the start of the names of a cluster's backups.
func backupPrefix(cluster string) string {
	return fmt.Sprintf("strata-%.32s-", unsafeInName.ReplaceAllString(cluster, ""))
}

func (d backupDir) create() error {
	err := fileowner.Adopt(string(d), func() error { return os.MkdirAll(string(d), 0o700) })
	if err != nil {
		return fmt.Errorf("create the backup directory: %w", err)
	}
	return nil
}

// save verifies the backup in r and adds it to the directory.
func (d backupDir) save(r io.Reader) (path string, info coord.BackupInfo, err error) {
	// A cleanup job may have deleted the empty directory while the member prepared the backup.
	if err := d.create(); err != nil {
		return "", info, err
	}
	commit := func(temp string, info *coord.BackupInfo) error {
		var err error
		path, err = d.commit(temp, info)
		return err
	}
	err = fileowner.Adopt(string(d), func() (err error) {
		info, err = writeVerified(filepath.Join(string(d), pendingBackup), r, commit)
		return err
	})
	return path, info, err
}

// commit names the verified backup in temp after the current time. If a concurrent backup has taken
// that name, it waits for the next one.
func (d backupDir) commit(temp string, info *coord.BackupInfo) (path string, err error) {
	for range nameAttempts {
		path = filepath.Join(string(d),
			backupPrefix(info.Cluster)+time.Now().UTC().Format(backupTimeLayout)+backupSuffix)
		err = (&BackupFile{Path: path}).commit(temp, info)
		if !errors.Is(err, ErrNotReplaced) {
			break
		}
		time.Sleep(time.Millisecond) // the resolution of backupTimeLayout
	}
	return path, err
}

// prune deletes abandoned temporary files, and all but the newest keep backups of cluster. latest
// is the backup that the caller has stored. Other backups that are dated in the future are neither
// counted nor deleted, since either their date or the clock is wrong; prune returns their paths.
//
// Concurrent commands need no lock, because each deletes a backup only if it has seen keep newer
// ones. They must agree on that order, so latest has no priority over a newer backup.
func (d backupDir) prune(latest, cluster string, keep int) (future []string, err error) {
	entries, err := os.ReadDir(string(d)) // sorted by name, and therefore by time
	var backups, obsolete []string
	for _, e := range entries {
		name := e.Name()
		taken, isBackup := backupTime(cluster, name)
		switch {
		case !e.Type().IsRegular():
		case isBackup && taken.After(time.Now()) && name != filepath.Base(latest):
			future = append(future, filepath.Join(string(d), name))
		case isBackup:
			backups = append(backups, name)
		case isAbandoned(e):
			obsolete = append(obsolete, name)
		}
	}
	for _, name := range append(obsolete, backups[:max(0, len(backups)-keep)]...) {
		if e := os.Remove(filepath.Join(string(d), name)); !errors.Is(e, os.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	if err != nil {
		err = fmt.Errorf("the backup was written, but old backups were not deleted: %w", err)
	}
	return future, err
}

// backupTime returns the time in name, or false if that is not the name of a backup of cluster.
func backupTime(cluster, name string) (time.Time, bool) {
	stamp, hasPrefix := strings.CutPrefix(name, backupPrefix(cluster))
	taken, err := time.Parse(backupTimeLayout+backupSuffix, stamp)
	return taken, hasPrefix && err == nil
}

func isAbandoned(e os.DirEntry) bool {
	if ok, _ := filepath.Match(pendingBackup+partialPattern, e.Name()); !ok {
		return false
	}
	info, err := e.Info()
	return err == nil && time.Since(info.ModTime()) > abandonedAfter
}
