package zk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// Populate runs the "populate" workload, which creates spec.Keys znodes in batches.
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

// attemptTimeout limits each attempt of Recover, because a starting server may accept a connection
// without responding.
const attemptTimeout = 150 * time.Millisecond

// Recover runs the "recover" workload, which waits for servers that were restarted at spec.Since
// with spec.Keys keys. The values "read" and "write" are the seconds until the first successful
// read and write.
func Recover(ctx context.Context, spec load.Spec, out *load.Out) error {
	since := time.Unix(0, spec.Since)
	ctx, cancel := context.WithTimeoutCause(ctx, 2*time.Minute,
		errors.New("timed out waiting for the servers to restart"))
	defer cancel()
	last := key(spec.Root, spec.Keys-1)
	var read time.Duration
	for n := 0; ; n++ {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := withSession(ctx, spec.Servers[n%len(spec.Servers)], func(c *Conn) error {
			r, err := c.Do(&jute.NodeOp{Op: jute.OpGetData, Path: last}, nil)
			if err != nil {
				return err
			}
			if r.Code == jute.CodeNoNode {
				return fmt.Errorf("%w: %s", errLost, last)
			}
			if r.Code != jute.CodeOK {
				return fmt.Errorf("code %d", r.Code)
			}
			if read == 0 {
				read = time.Since(since)
			}
			c.SetTimeout(2 * time.Second)
			if r, err = c.Do(&jute.NodeOp{Op: jute.OpSetData, Path: last, Data: []byte("back"),
				Version: -1}, nil); err == nil && r.Code != jute.CodeOK {
				err = fmt.Errorf("code %d", r.Code)
			}
			return err
		})
		if errors.Is(err, errLost) {
			return err
		}
		if err == nil {
			wrote := time.Since(since)
			return out.Result(load.Result{Count: 1, Seconds: wrote.Seconds(),
				Values: map[string]float64{"read": read.Seconds(), "write": wrote.Seconds()}}, nil)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

var errLost = errors.New("znode lost")

func withSession(ctx context.Context, addr string, f func(*Conn) error) error {
	dialing, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	c, err := Dial(dialing, addr, DialOptions{})
	if err != nil {
		return err
	}
	defer c.Disconnect()
	c.SetTimeout(attemptTimeout)
	return f(c)
}
