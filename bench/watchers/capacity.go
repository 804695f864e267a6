package watchers

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

const (
	// perClient is the memory per client in ZooKeeper, which needs more than Strata. It includes
	// the kernel's memory for both ends of the connection.
	perClient = 60 << 10
	// perServer is the memory of a server without clients.
	perServer = 150 << 20
)

// capacity holds the resource limits of a machine.
type capacity struct {
	memory int64 // available bytes
	files  int   // the open file limit per process
}

func machineCapacity() (capacity, error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return capacity{}, fmt.Errorf("get the open file limit: %w", err)
	}
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return capacity{}, err
	}
	r := capacity{files: int(min(files.Max, 1<<30))}
	for line := range strings.Lines(string(b)) {
		var kB int64
		if n, _ := fmt.Sscanf(line, "MemAvailable: %d kB", &kB); n == 1 {
			r.memory = kB << 10
		}
	}
	return r, nil
}

// clients returns the number of clients that fit. If that is fewer than planned, reason names the
// limiting resource.
func (r capacity) clients(p *plan) (n int, reason string) {
	n = p.clients
	// Leave a quarter of the file limit for the server's own use.
	if limit := min(p.agents, p.observers) * r.files * 3 / 4; n > limit {
		n, reason = limit, fmt.Sprintf("each process is limited to %d files", r.files)
	}
	servers := int64(max(p.agents, p.observers) + voters)
	if limit := int((r.memory*9/10 - servers*perServer) / perClient); n > limit {
		n, reason = max(limit, 0), fmt.Sprintf("%d MiB of memory are available", r.memory>>20)
	}
	return n, reason
}
