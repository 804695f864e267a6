package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/strata-coord/strata/bench/report"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// environment holds the paths and versions that bench/run passes in environment variables.
type environment struct {
	self     string // this program, which is also the driver for Strata and ZooKeeper
	strata   build  // from the working tree
	baseline build  // from the commit of a comparison
	etcd     string // the etcd server, which is also its driver
	jar      string // ZooKeeper
	drivers  string // the directory bench/zk/drivers
	work     string // the parent of all data directories
	out      string // the directory for RESULTS.md and results.jsonl
	commit   string
	peers    string // the versions of ZooKeeper and etcd
}

// build holds the binaries that contain one version of Strata.
type build struct {
	server string
	driver string // native/driver, which uses the Go API
}

// kind returns report.ProfileGuided or report.Plain, as the server's binary records it.
func (b build) kind() string {
	info, err := buildinfo.ReadFile(b.server)
	if err != nil {
		return "unknown" // STRATA_BIN may be a script
	}
	for _, s := range info.Settings {
		if s.Key == "-pgo" && s.Value != "off" {
			return report.ProfileGuided
		}
	}
	return report.Plain
}

// buildOf returns the binaries of report.Strata or report.Baseline.
func (e environment) buildOf(system string) build {
	if system == report.Baseline {
		return e.baseline
	}
	return e.strata
}

// These are the client libraries that have a driver in bench/zk/drivers.
const (
	kazoo   = "kazoo"
	curator = "curator"
)

// libraryDriver returns the command line of a library's driver, or nil if there is none.
func (e environment) libraryDriver(library string) []string {
	switch library {
	case kazoo:
		return []string{"python3", filepath.Join(e.drivers, "kazoo_lock.py")}
	case curator:
		java := filepath.Join(e.work, "java")
		return []string{"java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
			"-cp", java + "/classes:" + java + "/lib/*", "CuratorLock"}
	}
	return nil
}

func readEnvironment() (environment, error) {
	self, err := os.Executable()
	if err != nil {
		return environment{}, err
	}
	get := func(name string) string { return os.Getenv("STRATA_BENCH_" + name) }
	e := environment{
		self: self, etcd: get("ETCD"), jar: get("ZOOKEEPER"), work: get("WORK"), out: get("OUT"),
		commit: get("COMMIT"), peers: get("PEERS"), drivers: get("LOCK_DRIVERS"),
		strata:   build{server: os.Getenv(process.BinaryEnv), driver: get("NATIVE")},
		baseline: build{server: get("BASELINE"), driver: get("BASELINE_NATIVE")},
	}
	if e.strata.server == "" || e.work == "" || e.out == "" {
		return e, errors.New("this program must be started by bench/run")
	}
	return e, os.MkdirAll(e.work, 0o755)
}

// describeMachine returns the processors, the memory size and the Go version.
func describeMachine() string {
	model := "unknown processor"
	if b, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(b)) {
			if name, ok := strings.CutPrefix(line, "model name"); ok {
				model = strings.Trim(name, "\t :\n")
				break
			}
		}
	}
	return fmt.Sprintf("%d cores (%s), %.0f GiB of memory, %s", runtime.NumCPU(), model,
		float64(totalMemoryMiB())/1024, runtime.Version())
}

// totalMemoryMiB returns the memory size of the machine, or 0 if it is unknown.
func totalMemoryMiB() int {
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0
	}
	var kb int
	if _, err := fmt.Sscanf(string(b), "MemTotal: %d kB", &kb); err != nil {
		return 0
	}
	return kb >> 10
}

// zookeeperHeapMiB returns the heap limit of one ZooKeeper server: 4 GiB, or a sixth of the memory
// of a smaller machine.
func zookeeperHeapMiB() int {
	const maxHeap = 4096
	if total := totalMemoryMiB(); total > 0 {
		return min(maxHeap, max(512, total/6))
	}
	return maxHeap
}
