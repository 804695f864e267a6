package config

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/member"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
)

// path is the znode of the large value.
const path = "/config/large"

// run performs the role until ctx is canceled or r is closed. It writes its address, and then
// responds to each input line with its statistics.
func (x *role) run(ctx context.Context, r io.Reader, w io.Writer) error {
	switch x.name {
	case "agent":
		return x.runAgent(ctx, r, w)
	case "writer":
		return x.runWriter(ctx, r, w)
	}
	n, err := coord.Open(ctx, coord.Config{
		Name: x.name, Dir: x.dir, Bind: "127.0.0.1:0", Join: x.members(), BootstrapExpect: 3,
	})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, n.Addr())
	if err == nil {
		err = serveStats(r, w, func() string { return n.Status().Leader })
	}
	return errors.Join(err, n.Close())
}

func (x *role) runAgent(ctx context.Context, r io.Reader, w io.Writer) error {
	a, err := agent.Open(ctx, agent.Config{Members: x.members(), Dir: x.dir})
	if err != nil {
		return err
	}
	v, err := config.Bind(ctx, a, path, rawCodec{}, config.WithDefault([]byte(nil)))
	if err == nil {
		_, err = fmt.Fprintln(w, "agent")
	}
	if err == nil {
		err = serveStats(r, w, func() string { return strconv.Itoa(len(v.Load())) })
		v.Close()
	}
	return errors.Join(err, a.Close())
}

// runWriter writes small values continuously. It reports the p99 latency since the previous input
// line, in microseconds.
func (x *role) runWriter(ctx context.Context, r io.Reader, w io.Writer) error {
	const writers = 8
	a, err := agent.Open(ctx, agent.Config{Members: x.members()})
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var took []time.Duration // guarded by mu
	writing, stop := context.WithCancel(ctx)
	for i := range writers {
		wg.Go(func() {
			for writing.Err() == nil {
				began := time.Now()
				if _, err := data.Put(writing, a, fmt.Sprint("/small/", i),
					make([]byte, 100)); err != nil {
					continue // the run has finished, or the delay shows in other writes
				}
				mu.Lock()
				took = append(took, time.Since(began))
				mu.Unlock()
				time.Sleep(rand.N(20 * time.Millisecond))
			}
		})
	}
	_, err = fmt.Fprintln(w, "writer")
	if err == nil {
		err = serveStats(r, w, func() string {
			mu.Lock()
			defer mu.Unlock()
			slices.Sort(took)
			slowest := time.Duration(0) // if no write has completed
			if len(took) > 0 {
				slowest = took[len(took)*99/100]
			}
			took = nil
			return strconv.FormatInt(slowest.Microseconds(), 10)
		})
	}
	stop()
	wg.Wait()
	return errors.Join(err, a.Close())
}

// lowerPriority gives the lowest CPU priority to all current and future threads of this process.
func lowerPriority() error {
	threads, err := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		id, _ := strconv.Atoi(t.Name())
		err = errors.Join(err, unix.Setpriority(unix.PRIO_PROCESS, id, 19))
	}
	return err
}

// rawCodec is a codec that passes bytes through unchanged.
type rawCodec struct{}

func (rawCodec) Encode(v any) ([]byte, error) { return v.([]byte), nil }
func (rawCodec) Decode(data []byte, into any) error {
	*into.(*[]byte) = data // the benchmark never modifies the slice
	return nil
}

// serveStats responds to each input line with the bytes sent and received, the current and peak
// resident memory, and the result of detail.
func serveStats(r io.Reader, w io.Writer, detail func() string) error {
	for lines := bufio.NewScanner(r); lines.Scan(); {
		sent, received, err := member.Traffic()
		if err != nil {
			return err
		}
		now, peak, err := memory()
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintln(w, sent, received, now, peak, detail()); err != nil {
			return err
		}
	}
	return nil
}

// memory returns the current and peak resident memory of this process in bytes.
func memory() (now, peak uint64, err error) {
	status, err := os.ReadFile("/proc/self/status")
	for line := range bytes.Lines(status) {
		name, rest, _ := strings.Cut(string(line), ":")
		n, _ := strconv.ParseUint(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
		switch name {
		case "VmRSS":
			now = n << 10
		case "VmHWM":
			peak = n << 10
		}
	}
	return now, peak, err
}

// process is a running helper process.
type process struct {
	*child.Process
	addr string
}

// state is one response of serveStats.
type state struct {
	sent, received, memory, peak uint64
	detail                       string
}

func start(ctx context.Context, r role) (*process, error) {
	p, err := child.StartSelf(ctx, "config", "role", r.name, r.dir, r.join)
	if err != nil {
		return nil, err
	}
	addr, err := p.ReadLine()
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", r.name, err)
	}
	return &process{p, addr}, nil
}

func (p *process) state() (s state, err error) {
	line, err := p.Request("")
	if err == nil {
		_, err = fmt.Sscan(line, &s.sent, &s.received, &s.memory, &s.peak, &s.detail)
	}
	return s, err
}
