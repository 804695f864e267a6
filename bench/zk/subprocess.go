package zk

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"time"

	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// maxSessionsPerProcess returns the number of sessions that fit within the open file limit.
func maxSessionsPerProcess() int {
	limit, spare := 15_000, 100
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil && files.Cur < uint64(limit+spare) {
		limit = max(int(files.Cur)-spare, 1)
	}
	return limit
}

// pingEvery is the ping interval of idle watchers.
const pingEvery = sessionTimeout / 4

// WatcherProcess runs the "watcher-process" workload: one subprocess of MultiProcessWatchers. It
// opens its sessions, sets their watches and writes a ready mark. For each line of input, it writes
// another ready mark, and then a result once all its watchers have reread the znode. The value
// "last" is the time of the last read, in Unix seconds. It returns when input is closed.
func WatcherProcess(ctx context.Context, spec load.Spec, out *load.Out, input io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rounds := make(chan struct{})
	go func() {
		defer cancel()
		for lines := bufio.NewScanner(input); lines.Scan(); {
			select {
			case rounds <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
	}()
	c, err := startWatchers(ctx, spec, spec.Root+"/watched")
	if err != nil {
		return err
	}
	defer c.stop()
	if err := c.await(openLimit); err != nil {
		return fmt.Errorf("open %d sessions: %w", spec.Sessions, err)
	}
	if err := c.arm(); err != nil {
		return err
	}
	if err := out.Mark(load.MarkReady); err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-rounds:
		}
		c.missing.Store(int64(spec.Sessions))
		if err := out.Mark(load.MarkReady); err != nil {
			return err
		}
		if err := c.await(roundLimit); err != nil {
			return err
		}
		last := float64(time.Now().UnixNano()) / 1e9
		if err := out.Result(load.Result{Count: int64(spec.Sessions),
			Values: map[string]float64{"last": last}}, nil); err != nil {
			return err
		}
	}
}

// subprocess is a process that runs WatcherProcess.
type subprocess struct{ *child.Process }

// next returns the next line of the subprocess's output.
func (p *subprocess) next() (l load.Line, err error) {
	line, err := p.ReadLine()
	if err != nil {
		return l, fmt.Errorf("client subprocess failed: %w", err)
	}
	err = json.Unmarshal([]byte(line), &l)
	return l, err
}

// MultiProcessWatchers runs the "many-watchers" workload: the fan-out of Watchers, with more
// sessions than one process can open.
func MultiProcessWatchers(ctx context.Context, spec load.Spec, out *load.Out) error {
	setter, err := Dial(ctx, spec.Servers[0], DialOptions{})
	if err != nil {
		return err
	}
	path := spec.Root + "/watched"
	if err := errors.Join(mkdir(setter, path), setter.Close()); err != nil {
		return err
	}
	var subprocesses []*subprocess
	defer func() {
		for _, p := range subprocesses {
			p.Kill()
		}
	}()
	size := maxSessionsPerProcess()
	for left := spec.Sessions; left > 0; left -= size {
		p, err := startSubprocess(ctx, spec, min(left, size))
		if err != nil {
			return err
		}
		subprocesses = append(subprocesses, p)
	}
	all := func(f func(load.Line)) error {
		for _, p := range subprocesses {
			l, err := p.next()
			if err != nil {
				return err
			}
			f(l)
		}
		return nil
	}
	if err := all(func(load.Line) {}); err != nil { // wait until all watches are set
		return err
	}
	if setter, err = Dial(ctx, spec.Servers[0], DialOptions{}); err != nil { // the first session may have expired
		return err
	}
	defer setter.Disconnect()
	var lasts []float64
	var busy float64
	for r := range spec.Rounds + 1 {
		if r == 1 { // round 0 is the warm-up
			if err := out.Mark(load.MarkBegin); err != nil {
				return err
			}
		}
		for _, p := range subprocesses {
			if _, err := io.WriteString(p.In, "round\n"); err != nil {
				return err
			}
		}
		if err := all(func(load.Line) {}); err != nil { // wait until all subprocesses are ready
			return err
		}
		began := float64(time.Now().UnixNano()) / 1e9
		setter.SetTimeout(roundLimit)
		reply, err := setter.Do(&jute.NodeOp{Op: jute.OpSetData, Path: path, Data: value(spec.Size),
			Version: -1}, nil)
		if err == nil && reply.Code != jute.CodeOK {
			err = fmt.Errorf("code %d", reply.Code)
		}
		if err != nil {
			return fmt.Errorf("set the watched znode: %w", err)
		}
		last := 0.0
		if err := all(func(l load.Line) { last = max(last, l.Result.Values["last"]-began) }); err != nil {
			return fmt.Errorf("round %d: %w", r, err)
		}
		if r > 0 {
			lasts = append(lasts, last)
			busy += last
		}
	}
	if err := out.Mark(load.MarkEnd); err != nil {
		return err
	}
	slices.Sort(lasts)
	return out.Result(load.Result{Count: int64(spec.Sessions * spec.Rounds), Seconds: busy,
		Values: map[string]float64{"last": lasts[len(lasts)/2]}}, nil)
}

// startSubprocess starts a subprocess with n watchers. Canceling ctx kills it.
func startSubprocess(ctx context.Context, spec load.Spec, n int) (*subprocess, error) {
	spec.Kind, spec.Sessions = "watcher-process", n
	arg, err := spec.Arg()
	if err != nil {
		return nil, err
	}
	p, err := child.StartSelf(ctx, "drive", "zk", arg)
	return &subprocess{p}, err
}
