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
	"github.com/strata-coord/strata/bench/member"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"

	"github.com/strata-coord/strata/bench/child"
)

// path has the large value.
const path = "/config/large"

// play is a member, or an agent whose program follows the value, until ctx ends or r is closed. It
// writes its address, and then for each line that it reads what it has sent and takes.
func (x *role) play(ctx context.Context, r io.Reader, w io.Writer) error {
	switch x.name {
	case "agent":
		return x.beAgent(ctx, r, w)
	case "writer":
		return x.beWriter(ctx, r, w)
	}
	n, err := coord.Open(ctx, coord.Config{
		Name: x.name, Dir: x.dir, Bind: "127.0.0.1:0", Join: x.members(), BootstrapExpect: 3,
	})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, n.Addr())
	if err == nil {
		err = tell(r, w, func() string { return n.Status().Leader })
	}
	return errors.Join(err, n.Close())
}

func (x *role) beAgent(ctx context.Context, r io.Reader, w io.Writer) error {
	a, err := agent.Open(ctx, agent.Config{Members: x.members(), Dir: x.dir})
	if err != nil {
		return err
	}
	v, err := config.Bind(ctx, a, path, plain{}, config.WithDefault([]byte(nil)))
	if err == nil {
		_, err = fmt.Fprintln(w, "agent")
	}
	if err == nil {
		err = tell(r, w, func() string { return strconv.Itoa(len(v.Load())) })
		v.Close()
	}
	return errors.Join(err, a.Close())
}

// beWriter is a program elsewhere that writes small values all the time. It tells how long 99 of
// 100 writes have taken since the last line, in microseconds.
func (x *role) beWriter(ctx context.Context, r io.Reader, w io.Writer) error {
	const writers = 8
	a, err := agent.Open(ctx, agent.Config{Members: x.members()})
	if err != nil {
		return err
	}
	var work sync.WaitGroup
	var mu sync.Mutex
	var took []time.Duration // guarded by mu
	writing, stop := context.WithCancel(ctx)
	for i := range writers {
		work.Go(func() {
			for writing.Err() == nil {
				begun := time.Now()
				if _, err := data.Put(writing, a, fmt.Sprint("/small/", i),
					make([]byte, 100)); err != nil {
					continue // it is over, or takes long enough to be seen
				}
				mu.Lock()
				took = append(took, time.Since(begun))
				mu.Unlock()
				time.Sleep(rand.N(20 * time.Millisecond))
			}
		})
	}
	_, err = fmt.Fprintln(w, "writer")
	if err == nil {
		err = tell(r, w, func() string {
			mu.Lock()
			defer mu.Unlock()
			slices.Sort(took)
			slowest := time.Duration(0) // nothing was written since
			if len(took) > 0 {
				slowest = took[len(took)*99/100]
			}
			took = nil
			return strconv.FormatInt(slowest.Microseconds(), 10)
		})
	}
	stop()
	work.Wait()
	return errors.Join(err, a.Close())
}

// yield has all threads of this process give way to others, and those that they start.
func yield() error {
	threads, err := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		id, _ := strconv.Atoi(t.Name())
		err = errors.Join(err, unix.Setpriority(unix.PRIO_PROCESS, id, 19))
	}
	return err
}

// plain is the codec of a document that is no more than its bytes.
type plain struct{}

func (plain) Encode(v any) ([]byte, error) { return v.([]byte), nil }
func (plain) Decode(data []byte, into any) error {
	*into.(*[]byte) = data // which nobody changes
	return nil
}

// tell writes a line for each that it reads: the bytes that the connections have sent and received,
// the memory that the process takes and has taken at most, and what more says.
func tell(r io.Reader, w io.Writer, more func() string) error {
	for lines := bufio.NewScanner(r); lines.Scan(); {
		sent, received, err := member.Traffic()
		if err != nil {
			return err
		}
		now, most, err := memory()
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintln(w, sent, received, now, most, more()); err != nil {
			return err
		}
	}
	return nil
}

// memory is the resident memory of this process, in bytes.
func memory() (now, most uint64, err error) {
	status, err := os.ReadFile("/proc/self/status")
	for line := range bytes.Lines(status) {
		name, rest, _ := strings.Cut(string(line), ":")
		n, _ := strconv.ParseUint(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
		switch name {
		case "VmRSS":
			now = n << 10
		case "VmHWM":
			most = n << 10
		}
	}
	return now, most, err
}

// process is a role that another process plays.
type process struct {
	*child.Process
	addr string
}

// state is what a process tells.
type state struct {
	sent, received, memory, most uint64
	more                         string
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
		_, err = fmt.Sscan(line, &s.sent, &s.received, &s.memory, &s.most, &s.more)
	}
	return s, err
}
