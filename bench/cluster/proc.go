package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of CPU time in /proc: USER_HZ is 100 on every Linux that Go runs on.
const tick = 10 * time.Millisecond

// Usage is the resource use of a set of processes.
type Usage struct {
	CPU time.Duration // user and system time since the processes started
	RSS int64         // current resident memory in bytes
}

// UsageOf returns the total resource use of the processes, ignoring those that have exited.
func UsageOf(pids []int) Usage {
	var sum Usage
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			continue
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			continue
		}
		cpu, err := parseStat(string(stat))
		if err != nil {
			continue
		}
		sum.CPU += cpu
		sum.RSS += parseStatus(string(status))
	}
	return sum
}

// CompilerCPU returns the total CPU time of the JIT compiler threads of the given JVMs.
func CompilerCPU(pids []int) (sum time.Duration) {
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
		for _, file := range threads {
			if stat, err := os.ReadFile(file); err == nil {
				sum += parseCompilerStat(string(stat))
			}
		}
	}
	return sum
}

// parseCompilerStat is like parseStat, but returns 0 unless the thread is a HotSpot compiler. Linux
// truncates their names, such as "C2 CompilerThread0", to 15 bytes.
func parseCompilerStat(s string) time.Duration {
	cpu, err := parseStat(s)
	if err != nil || !strings.Contains(s, " CompilerThre)") {
		return 0
	}
	return cpu
}

// parseStat returns the CPU time in the contents of /proc/PID/stat. The second field is the program
// name in parentheses, which may contain any character.
func parseStat(s string) (time.Duration, error) {
	fields := strings.Fields(s[strings.LastIndexByte(s, ')')+1:])
	// The first of these is field 3, the state; utime and stime are 14 and 15.
	if len(fields) < 13 {
		return 0, fmt.Errorf("process stat has only %d fields after the name", len(fields))
	}
	user, err := strconv.ParseInt(fields[11], 10, 64)
	if err != nil {
		return 0, err
	}
	system, err := strconv.ParseInt(fields[12], 10, 64)
	return time.Duration(user+system) * tick, err
}

// parseStatus returns the resident bytes in the contents of /proc/PID/status, or 0 if the process
// has exited.
func parseStatus(s string) int64 {
	for line := range strings.Lines(s) {
		rest, ok := strings.CutPrefix(line, "VmRSS:")
		if !ok {
			continue
		}
		fields := strings.Fields(rest)
		if len(fields) != 2 || fields[1] != "kB" {
			return 0
		}
		n, err := strconv.ParseInt(fields[0], 10, 64)
		if err != nil {
			return 0
		}
		return n << 10
	}
	return 0
}
