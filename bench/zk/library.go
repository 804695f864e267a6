package zk

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/load"
)

// LibraryLock runs the "library-lock" workload, in which a real client library repeatedly acquires
// and releases a free lock at the first server. Latency covers only the acquisition.
//
// spec.Command starts one of the programs in the directory drivers, with the server and the lock's
// path as arguments. For each line of input, the program acquires and releases the lock, and prints
// the duration of the acquisition in nanoseconds. It exits at the end of its input.
func LibraryLock(ctx context.Context, spec load.Spec, out *load.Out) error {
	if len(spec.Command) == 0 {
		return errors.New("the workload library-lock needs the command of a driver")
	}
	path := spec.Root + "/lock-" + strconv.FormatInt(time.Now().UnixMilli(), 36)
	cmd := exec.Command(spec.Command[0], spec.Command[1:]...)
	cmd.Args = append(cmd.Args, spec.Servers[0], path)
	driver, err := child.Start(ctx, cmd)
	if err != nil {
		return err
	}
	defer driver.Kill()
	// The first acquisition also opens the session and creates the lock's znode.
	if _, err := lockOnce(driver); err != nil {
		return err
	}
	w, seen := windowOf(spec), newStats()
	marks := markWindow(w, out)
	for err == nil && time.Now().Before(w.until) {
		var took time.Duration
		if took, err = lockOnce(driver); err == nil && w.has(time.Now()) {
			seen.count++
			seen.latency.Add(took)
		}
	}
	if err := errors.Join(err, <-marks, driver.Close()); err != nil {
		return err
	}
	return out.Result(load.Result{Count: seen.count, Seconds: spec.Duration.Seconds()}, seen.latency)
}

// lockOnce makes the driver acquire and release its lock, and returns the time of the acquisition.
func lockOnce(driver *child.Process) (time.Duration, error) {
	line, err := driver.Request("lock")
	if err != nil {
		return 0, fmt.Errorf("acquire the lock: %w", err)
	}
	nanoseconds, err := strconv.ParseInt(line, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("parse the output of the lock's driver: %w", err)
	}
	return time.Duration(nanoseconds), nil
}
