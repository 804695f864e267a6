package watchers

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

const (
	// perClient is what a client takes of the machine's memory in ZooKeeper, which takes more than
	// Strata, and in the system for both ends of its connection.
	perClient = 60 << 10
	// perServer is what a server takes without clients.
	perServer = 150 << 20
)

// room is what this machine has.
type room struct {
	memory int64 // available, bytes
	files  int   // that one process may have open
}

func roomHere() (room, error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return room{}, fmt.Errorf("get the open file limit: %w", err)
	}
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return room{}, err
	}
	r := room{files: int(min(files.Max, 1<<30))}
	for line := range strings.Lines(string(b)) {
		var kB int64
		if n, _ := fmt.Sscanf(line, "MemAvailable: %d kB", &kB); n == 1 {
			r.memory = kB << 10
		}
	}
	return r, nil
}

// clients is how many of the plan's there is room for, and what there is too little of.
func (r room) clients(p *plan) (n int, why string) {
	n = p.clients
	// A tenth of the files stays for the server itself, and Strata keeps more.
	if most := min(p.agents, p.observers) * r.files * 3 / 4; n > most {
		n, why = most, fmt.Sprintf("each process is limited to %d files", r.files)
	}
	servers := int64(max(p.agents, p.observers) + voters)
	if most := int((r.memory*9/10 - servers*perServer) / perClient); n > most {
		n, why = max(most, 0), fmt.Sprintf("%d MiB of memory are available", r.memory>>20)
	}
	return n, why
}
