package datadir

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// zookeeperDataDir is the subdirectory of a ZooKeeper dataDir that holds snapshots and logs.
const zookeeperDataDir = "version-2"

// volumeFiles are entries that file systems and their tools create at the root of a volume.
var volumeFiles = []string{
	"lost+found", "aquota.user", "aquota.group", "quota.user", "quota.group",
	".snapshot", ".snapshots", ".zfs", ".Trashes", ".fseventsd", ".Spotlight-V100",
	"System Volume Information", "$RECYCLE.BIN",
}

// IsEmpty reports whether a directory has no member data. It may contain the lock file, an agent's
// disk cache, the files of package localtoken, and entries that file systems create, such as
// lost+found.
func IsEmpty(entries []fs.DirEntry) bool {
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() != lockFile && e.Name() != disk.Folder &&
			e.Name() != localtoken.RequiredFile &&
			!localtoken.IsFile(e.Name()) && !slices.Contains(volumeFiles, e.Name())
	})
}

// checkZooKeeper returns ErrZooKeeperData if path or its parent contains ZooKeeper data. The parent
// matters because a zoo.cfg selects the subdirectory "strata" of its dataDir. A myid file, which
// operators write, does not count as data.
func checkZooKeeper(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return fmt.Errorf("coord: %s: %w", path, err)
	}
	for _, dir := range []string{path, filepath.Dir(path)} {
		data := filepath.Join(dir, zookeeperDataDir)
		entries, err := os.ReadDir(data)
		if err != nil { // missing or unreadable
			continue
		}
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
			return strings.HasPrefix(e.Name(), "snapshot.") || strings.HasPrefix(e.Name(), "log.")
		}) {
			return fmt.Errorf(
				"coord: %s: %w: the member would start empty beside %s: give it a directory elsewhere (--data-dir), or convert the data with strata import or strata migrate",
				path,
				ErrZooKeeperData,
				data,
			)
		}
	}
	return nil
}
