package zk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// Populate is the workload "populate": it creates spec.Keys znodes, many with one request. The
// marks tell the servers' memory.
func Populate(ctx context.Context, spec load.Spec, out *load.Out) error {
	began := time.Now()
	if err := out.Mark(load.MarkBegin); err != nil {
		return err
	}
	if err := fill(ctx, spec); err != nil {
		return err
	}
	if err := out.Mark(load.MarkEnd); err != nil {
		return err
	}
	return out.Result(load.Result{Count: int64(spec.Keys), Seconds: time.Since(began).Seconds()}, nil)
}

// attempt is how long Recover waits for one answer: a server that starts may take a connection and
// leave it alone.
const attempt = 150 * time.Millisecond

// Recover is the workload "recover": it waits for servers that were started at spec.Since with
// spec.Keys keys. The value "write" is the time to the first acknowledged write, "read" that to the
// first read of a key, in seconds.
func Recover(ctx context.Context, spec load.Spec, out *load.Out) error {
	since := time.Unix(0, spec.Since)
	ctx, cancel := context.WithTimeoutCause(ctx, 2*time.Minute, errors.New("timed out waiting for the servers to restart"))
	defer cancel()
	last := key(spec.Root, spec.Keys-1)
	var read time.Duration
	for n := 0; ; n++ {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := try(ctx, spec.Servers[n%len(spec.Servers)], func(c *Conn) error {
			r, err := c.Do(&jute.NodeOp{Op: jute.OpGetData, Path: last}, nil)
			if err != nil {
				return err
			}
			if r.Code == jute.CodeNoNode {
				return fmt.Errorf("%w: %s", errGone, last)
			}
			if r.Code != jute.CodeOK {
				return fmt.Errorf("code %d", r.Code)
			}
			if read == 0 {
				read = time.Since(since)
			}
			c.Within(2 * time.Second)
			if r, err = c.Do(&jute.NodeOp{Op: jute.OpSetData, Path: last, Data: []byte("back"), Version: -1}, nil); err == nil && r.Code != jute.CodeOK {
				err = fmt.Errorf("code %d", r.Code)
			}
			return err
		})
		if errors.Is(err, errGone) {
			return err
		}
		if err == nil {
			wrote := time.Since(since)
			return out.Result(load.Result{Count: 1, Seconds: wrote.Seconds(), Values: map[string]float64{"read": read.Seconds(), "write": wrote.Seconds()}}, nil)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

var errGone = errors.New("znode lost")

func try(ctx context.Context, addr string, f func(*Conn) error) error {
	dialing, cancel := context.WithTimeout(ctx, attempt)
	defer cancel()
	c, err := Dial(dialing, addr, Dialing{})
	if err != nil {
		return err
	}
	defer c.Cut()
	c.Within(attempt)
	return f(c)
}
