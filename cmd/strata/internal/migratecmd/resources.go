package migratecmd

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/internal/sys/freespace"
)

// logSegment is the space that a member's Raft log allocates at its start.
const logSegment = 16 << 20

// checkSpace verifies that the disks can hold a switch to the given system and, for Strata, the
// rollback. size is that of one snapshot. Each system writes a second one before it frees the
// first.
func (h *host) checkSpace(to cutover.System, size uint64) error {
	zooDir := filepath.Dir(string(h.dirs(cutover.ZooKeeper)[0]))
	free, zooTotal, err := freespace.Of(zooDir)
	if err != nil {
		return fmt.Errorf("measure the free space in %s: %w", zooDir, err)
	}
	export := 2*size + 1<<20
	if free < export {
		return fmt.Errorf("%s has %d MiB free, but a rollback needs %d MiB for ZooKeeper's snapshots: free some space",
			zooDir, free>>20, export>>20)
	} else if to == cutover.ZooKeeper {
		return nil
	}
	dir := filepath.Dir(string(h.dirs(to)[0]))
	free, total, err := freespace.Of(dir)
	disk := freespace.Watch{
		Space:   func() (uint64, uint64, error) { return free, total, err },
		Reserve: h.member.NodeConfig(nil).DiskReserve, Holds: func() uint64 { return size },
	}
	if err := disk.Measure(); err != nil {
		return fmt.Errorf("measure the free space in %s: %w", dir, err)
	}
	need := 2*size + logSegment
	if total == zooTotal { // presumably the same file system
		need += export
	}
	if space := disk.Now(); space.Less(need).Short() {
		return fmt.Errorf("%s has %d MiB free, but Strata needs %d MiB, and rejects writes unless %d MiB more remain: free some space, or set --data-dir to a larger disk",
			dir, free>>20, need>>20, space.Reserve>>20)
	}
	return nil
}

// checkMemory verifies that a tree whose snapshot has the given size fits into the available
// memory, so that a rehearsal does not make the kernel kill the running server.
func checkMemory(size uint64) error {
	// Either system's tree takes about twice the size of its snapshot, and garbage adds to that.
	need := 3 * size
	if available, ok := availableMemory(os.DirFS("/")); ok && available < need {
		return fmt.Errorf("%d MiB of memory are available, but a copy of the data needs about %d MiB: free some memory, or raise the limit of \"strata migrate run\"",
			available>>20, need>>20)
	}
	return nil
}

// availableMemory returns how much more memory the process can use, according to Linux and the
// limits of its cgroups (version 2). root is the root of the file system.
func availableMemory(root fs.FS) (available uint64, ok bool) {
	// read returns the text after prefix on the first line of a file that starts with it.
	read := func(file, prefix string) string {
		b, _ := fs.ReadFile(root, file) // a missing file imposes no limit
		for line := range strings.Lines(string(b)) {
			if rest, ok := strings.CutPrefix(line, prefix); ok {
				return strings.TrimSpace(rest)
			}
		}
		return ""
	}
	kib, err := strconv.ParseUint(strings.TrimSuffix(read("proc/meminfo", "MemAvailable:"), " kB"), 10, 50)
	if err != nil {
		return 0, false
	}
	available = kib << 10
	for group := path.Clean("/" + read("proc/self/cgroup", "0::")); ; group = path.Dir(group) {
		dir := path.Join("sys/fs/cgroup", group)
		if limit, err := strconv.ParseUint(read(dir+"/memory.max", ""), 10, 64); err == nil {
			used, _ := strconv.ParseUint(read(dir+"/memory.stat", "anon "), 10, 64) // 0 if unknown
			available = min(available, limit-min(limit, used))
		}
		if group == "/" {
			return available, true
		}
	}
}

// snapshotSize returns the size of the most recently written ZooKeeper snapshot in dir, or 0.
func snapshotSize(dir string) (size uint64) {
	entries, _ := os.ReadDir(dir) // zkdata.Load reports an unreadable directory
	var newest time.Time
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && strings.HasPrefix(e.Name(), "snapshot.") && info.ModTime().After(newest) {
			newest, size = info.ModTime(), uint64(info.Size())
		}
	}
	return size
}
