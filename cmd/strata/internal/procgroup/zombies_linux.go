package procgroup

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// The indexes of fields in /proc/PID/stat, counted from the end of the command name.
const (
	statState   = 0
	statThreads = 17
)

// onlyZombies reports whether all processes of a group have exited, but have not been reaped. They
// can stay in that state permanently, because process 1 of a container often reaps no orphans. It
// returns false if /proc shows no process of the group.
func onlyZombies(group int) bool {
	// A scan misses the child of a process that forks and exits meanwhile, so repeat it.
	zombies := listZombies(group)
	return len(zombies) > 0 && slices.Equal(zombies, listZombies(group))
}

// listZombies returns the processes of a group, or nil if one of them may be running.
func listZombies(group int) (pids []int) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if id, err := unix.Getpgid(pid); err != nil || id != group {
			continue
		}
		if stat, err := os.ReadFile("/proc/" + entry.Name() + "/stat"); err != nil || !isZombie(stat) {
			return nil
		}
		pids = append(pids, pid)
	}
	return pids
}

// isZombie reports whether the content of /proc/PID/stat describes a process that has exited.
func isZombie(stat []byte) bool {
	// The command name is in parentheses, and can contain any character.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	// The state is that of the main thread, which can exit before the others.
	return len(fields) > statThreads && fields[statState] == "Z" && fields[statThreads] == "1"
}
