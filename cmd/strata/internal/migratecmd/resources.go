package migratecmd

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/internal/sys/memlimit"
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
// limits of its cgroups. root is the root of the file system.
func availableMemory(root fs.FS) (available uint64, ok bool) {
	info, _ := fs.ReadFile(root, "proc/meminfo") // the file exists only on Linux
	_, rest, _ := strings.Cut(string(info), "MemAvailable:")
	number, _, _ := strings.Cut(rest, " kB")
	kib, err := strconv.ParseUint(strings.TrimSpace(number), 10, 50)
	if err != nil {
		return 0, false
	}
	available = kib << 10
	for _, g := range memlimit.Cgroups(root) {
		available = min(available, uint64(max(0, g.Limit-g.Used)))
	}
	return available, true
}
