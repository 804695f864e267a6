package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// IdleCPU waits for settle, then returns the total CPU use of the processes during window, as a
// fraction of one core. It reads the scheduler's nanosecond counters, because the 10 ms ticks of
// UsageOf are too coarse for an idle process. Threads that exit during the window are not counted.
// IdleCPU returns an error if a process has exited.
func IdleCPU(ctx context.Context, pids []int, settle, window time.Duration) (float64, error) {
	if err := sleep(ctx, settle); err != nil {
		return 0, err
	}
	before, err := threadTimes(pids)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := sleep(ctx, window); err != nil {
		return 0, err
	}
	after, err := threadTimes(pids)
	if err != nil {
		return 0, err
	}
	var used time.Duration
	for thread, t := range after {
		used += t - before[thread]
	}
	return used.Seconds() / time.Since(began).Seconds(), nil
}

// threadTimes returns the CPU time of every thread of the processes, keyed by its schedstat file.
func threadTimes(pids []int) (map[string]time.Duration, error) {
	times := make(map[string]time.Duration)
	for _, pid := range pids {
		files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		if err != nil {
			return nil, err
		}
		if len(files) == 0 {
			return nil, fmt.Errorf("process %d has exited or has no schedstat files", pid)
		}
		for _, name := range files {
			b, err := os.ReadFile(name)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // the thread has just exited
			}
			if err != nil {
				return nil, err
			}
			var ns int64
			if _, err := fmt.Sscan(string(b), &ns); err != nil {
				return nil, fmt.Errorf("parse %s: %w", name, err)
			}
			times[name] = time.Duration(ns)
		}
	}
	return times, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
