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

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/zkcompat/jute"

	"github.com/strata-coord/strata/bench/child"
)

// partSize is how many sessions one process has at most, as it may not have more files open.
func partSize() int {
	most, spare := 15_000, 100
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil && files.Cur < uint64(most+spare) {
		most = max(int(files.Cur)-spare, 1)
	}
	return most
}

// pingEvery keeps sessions alive that wait for the rest of their crowd.
const pingEvery = sessionTimeout / 4

// Part is the workload "part": some of the watchers of a crowd that is too large for one process.
// It opens and arms them and writes a mark. For each line of told it makes ready for a round and
// writes a mark, and a result when all have read again: the value "last" is when the last one had,
// in seconds of Unix time.
//
// It ends with told, which is the end of the process that has started it.
func Part(ctx context.Context, spec load.Spec, out *load.Out, told io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rounds := make(chan struct{})
	go func() {
		defer cancel()
		for lines := bufio.NewScanner(told); lines.Scan(); {
			select {
			case rounds <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
	}()
	c, err := startCrowd(ctx, spec, spec.Root+"/watched")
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
		if err := out.Result(load.Result{Count: int64(spec.Sessions), Values: map[string]float64{"last": last}}, nil); err != nil {
			return err
		}
	}
}

// part is a process with a part of a crowd.
type part struct{ *child.Process }

// next returns the next line of the subprocess's output.
func (p *part) next() (l load.Line, err error) {
	line, err := p.ReadLine()
	if err != nil {
		return l, fmt.Errorf("client subprocess failed: %w", err)
	}
	err = json.Unmarshal([]byte(line), &l)
	return l, err
}

// Multitude is the workload "multitude": the fan-out of Crowd with so many watchers that several
// processes have them.
func Multitude(ctx context.Context, spec load.Spec, out *load.Out) error {
	setter, err := Dial(ctx, spec.Servers[0], Dialing{})
	if err != nil {
		return err
	}
	path := spec.Root + "/watched"
	if err := errors.Join(mkdir(setter, path), setter.Close()); err != nil {
		return err
	}
	var parts []*part
	defer func() {
		for _, p := range parts {
			p.Kill()
		}
	}()
	size := partSize()
	for left := spec.Sessions; left > 0; left -= size {
		p, err := startPart(ctx, spec, min(left, size))
		if err != nil {
			return err
		}
		parts = append(parts, p)
	}
	all := func(f func(load.Line)) error {
		for _, p := range parts {
			l, err := p.next()
			if err != nil {
				return err
			}
			f(l)
		}
		return nil
	}
	if err := all(func(load.Line) {}); err != nil { // all are armed
		return err
	}
	if setter, err = Dial(ctx, spec.Servers[0], Dialing{}); err != nil { // the first one might have waited too long
		return err
	}
	defer setter.Cut()
	var lasts []float64
	var busy float64
	for r := range spec.Rounds + 1 {
		if r == 1 { // the first is the warm-up
			if err := out.Mark(load.MarkBegin); err != nil {
				return err
			}
		}
		for _, p := range parts {
			if _, err := io.WriteString(p.In, "round\n"); err != nil {
				return err
			}
		}
		if err := all(func(load.Line) {}); err != nil { // all are ready
			return err
		}
		began := float64(time.Now().UnixNano()) / 1e9
		setter.Within(roundLimit)
		reply, err := setter.Do(&jute.NodeOp{Op: jute.OpSetData, Path: path, Data: value(spec.Size), Version: -1}, nil)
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
	return out.Result(load.Result{Count: int64(spec.Sessions * spec.Rounds), Seconds: busy, Values: map[string]float64{"last": lasts[len(lasts)/2]}}, nil)
}

// startPart starts this program again, with n of the watchers. It is killed when ctx ends.
func startPart(ctx context.Context, spec load.Spec, n int) (*part, error) {
	spec.Kind, spec.Sessions = "part", n
	arg, err := spec.Arg()
	if err != nil {
		return nil, err
	}
	p, err := child.StartSelf(ctx, "drive", "zk", arg)
	return &part{p}, err
}
