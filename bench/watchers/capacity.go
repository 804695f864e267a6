package watchers

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"syscall"
)

const (
	// perClient is the memory per client in ZooKeeper, which needs more than Strata. It includes
	// the kernel's memory for both ends of the connection.
	perClient = 60 << 10
	// perGoClient is the memory per Go client, in its own process and in the members.
	perGoClient = 400 << 10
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

// clients returns the number of the part's clients that fit. If that is fewer than planned, reason
// names the limiting resource.
func (r capacity) clients(p *plan, of part) (n int, reason string) {
	n = of.Clients
	servers, each := p.clientServers(of.System), int64(perClient)
	// Leave a quarter of the file limit for the server's own use.
	perProcess := r.files * 3 / 4
	limit, cause := servers*perProcess, fmt.Sprintf("each process is limited to %d files", r.files)
	switch of.System {
	case strata: // one agent crashes
		limit -= perProcess
	case goClients: // one member crashes, and the writers are agents too
		perMember := min(cmp.Or(p.maxAgents, min(r.files/16, 10_000)), perProcess)
		limit, each = (voters-1)*perMember-p.agents, perGoClient
		cause = fmt.Sprintf("a member accepts %d agents, as %s (raise that limit, or set -max-agents)",
			perMember, cause)
	}
	if n > limit {
		n, reason = max(limit, 0), cause
	}
	if limit := int((r.memory*9/10 - int64(servers+voters)*perServer) / each); n > limit {
		n, reason = max(limit, 0), fmt.Sprintf("%d MiB of memory are available", r.memory>>20)
	}
	return n, reason
}

// perHelper returns the number of clients that one helper process runs.
func (r capacity) perHelper(system string) int {
	if system == goClients { // a Go client connects to several members while it fails over
		return min(r.files/8, 2500)
	}
	return min(r.files*3/4, 15_000)
}
