package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
)

// measured is a driver's result with the resource use of the processes during the measurement.
type measured struct {
	load.Result
	window         time.Duration // the time between the begin and end marks, or 0 without marks
	server, client time.Duration // CPU time
	rss            [2]int64      // resident bytes of the servers at the two marks
}

// runDriver runs a driver process and returns its results. pids are the server processes; if it is
// empty, the servers run inside the driver. onKill is called when the driver requests a leader
// failure, and the driver is notified when it returns. onResult, if not nil, receives each result
// as it arrives.
func runDriver(ctx context.Context, cmd *exec.Cmd, pids []int, onKill func() error, onResult func(measured)) (_ []measured, err error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the driver: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() }) // fails only if the driver has exited
	results, err := readResults(out, in, cmd.Process.Pid, pids, onKill, onResult)
	if err != nil {
		_ = cmd.Process.Kill() // fails only if the driver has exited
	}
	ended := cmd.Wait()
	if !stop() && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err == nil && ended != nil {
		err = errors.New(lastLine(stderr.String(), ended.Error()))
	}
	if err == nil && len(results) == 0 {
		err = errNoResult
	}
	return results, err
}

func lastLine(s, fallback string) string {
	s = strings.TrimSpace(s)
	if s == "" {
		return fallback
	}
	return s[strings.LastIndexByte(s, '\n')+1:]
}

// readResults processes the output of a driver until EOF. See runDriver for the arguments.
func readResults(out io.Reader, in io.Writer, driver int, pids []int, onKill func() error, onResult func(measured)) ([]measured, error) {
	if len(pids) == 0 {
		pids = []int{driver}
	}
	usage := func() (server, client cluster.Usage) { return cluster.UsageOf(pids), cluster.UsageOf([]int{driver}) }
	var results []measured
	var now measured
	var began time.Time
	var server, client cluster.Usage
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var l load.Line
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return results, fmt.Errorf("parse driver output %.80q: %w", lines.Text(), err)
		}
		switch {
		case l.Mark == load.MarkBegin:
			server, client = usage()
			began = time.Now()
			now.rss[0] = server.RSS
		case l.Mark == load.MarkEnd:
			s, c := usage()
			now.window, now.server, now.client, now.rss[1] = time.Since(began), s.CPU-server.CPU, c.CPU-client.CPU, s.RSS
		case l.Mark == load.MarkKill:
			if err := onKill(); err != nil {
				return results, err
			}
			if _, err := io.WriteString(in, "killed\n"); err != nil {
				return results, err
			}
		case l.Result != nil:
			now.Result = *l.Result
			results = append(results, now)
			if onResult != nil {
				onResult(now)
			}
			now = measured{}
		}
	}
	return results, lines.Err()
}
