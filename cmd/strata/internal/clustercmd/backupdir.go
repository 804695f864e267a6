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
		path = filepath.Join(string(d),
			backupPrefix(info.Cluster)+time.Now().UTC().Format(backupTimeLayout)+backupSuffix)
		return (&BackupFile{Path: path}).commit(temp, info)
	}
	err = fileowner.Adopt(string(d), func() (err error) {
		info, err = writeVerified(filepath.Join(string(d), pendingBackup), r, commit)
		return err
	})
	return path, info, err
}

// prune deletes abandoned temporary files, and the oldest backups of cluster until keep remain. It
// never deletes latest. Backups that are dated in the future are neither counted nor deleted, since
// either their date or the clock is wrong; prune returns their paths.
func (d backupDir) prune(latest, cluster string, keep int) (future []string, err error) {
	entries, err := os.ReadDir(string(d)) // sorted by name, and therefore by time
	var older, obsolete []string
	for _, e := range entries {
		name := e.Name()
		taken, isBackup := backupTime(cluster, name)
		switch {
		case !e.Type().IsRegular() || name == filepath.Base(latest):
		case isBackup && taken.After(time.Now()):
			future = append(future, filepath.Join(string(d), name))
		case isBackup:
			older = append(older, name)
		case isAbandoned(e):
			obsolete = append(obsolete, name)
		}
	}
	for _, name := range append(obsolete, older[:max(0, len(older)-(keep-1))]...) {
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
