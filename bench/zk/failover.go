package zk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	writeBeforeKill    = 500 * time.Millisecond // writes run this long before the leader fails
	writeAfterRecovery = 700 * time.Millisecond // and this long after they have resumed
	requestTimeout     = 500 * time.Millisecond // for one write or connection attempt
	recoveryTimeout    = 60 * time.Second
)

// Failover runs the "failover" workload, in which one client writes sequentially to spec.Servers,
// the surviving members. It requests the leader failure with a mark, and reads the confirmation
// from input. The value "gap" is the longest time between two acknowledged writes in seconds, and
// "moved" is the number of reconnects. The workload fails if an acknowledged write is lost.
func Failover(ctx context.Context, spec load.Spec, out *load.Out, input io.Reader) error {
	w := &writer{spec: spec, dir: fmt.Sprintf("%s/failover-%x", spec.Root, time.Now().UnixNano())}
	defer w.drop()
	if err := w.connect(ctx); err != nil {
		return err
	}
	w.conn.SetTimeout(10 * time.Second)
	if err := mkdir(w.conn, w.dir); err != nil {
		return err
	}
	if err := w.until(ctx, func() bool {
		return w.acked > 0 &&
			time.Since(w.began) > writeBeforeKill
	}); err != nil {
		return err
	}
	killed := make(chan time.Time, 1)
	go func() {
		// The read returns when the runner confirms the failure or exits.
		if _, err := input.Read(make([]byte, 16)); err == nil {
			killed <- time.Now()
		}
	}()
	w.gap = 0 // ignore gaps before the failure
	if err := out.Mark(load.MarkKill); err != nil {
		return err
	}
	var at time.Time
	before, limit := w.acked, time.Now().Add(recoveryTimeout)
	err := w.until(ctx, func() bool {
		select {
		case at = <-killed:
		default:
		}
		return !at.IsZero() && w.acked > before && w.last.After(at) &&
			time.Since(at) > writeAfterRecovery+w.gap || time.Now().After(limit)
	})
	if err != nil {
		return err
	}
	if time.Now().After(limit) {
		return fmt.Errorf("writes did not resume within %v of the leader failure", recoveryTimeout)
	}
	if err := w.verify(ctx); err != nil {
		return err
	}
	return out.Result(load.Result{
		Count: int64(w.acked), Seconds: time.Since(w.began).Seconds(),
		Values: map[string]float64{"gap": w.gap.Seconds(), "moved": float64(w.reconnects)},
	}, nil)
}

// writer is the client of the failover workload.
type writer struct {
	spec       load.Spec
	dir        string
	conn       *Conn // nil while disconnected
	id         zkclient.Session
	at         int // the index of the current or next server
	acked      int // the number of acknowledged writes
	reconnects int
	began      time.Time
	last       time.Time // when the last write was acknowledged
	gap        time.Duration
}

func (w *writer) connect(ctx context.Context) error {
	dialing, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := Dial(dialing, w.spec.Servers[w.at%len(w.spec.Servers)], DialOptions{Resume: w.id})
	if errors.Is(err, zkclient.ErrExpired) {
		w.id = zkclient.Session{}
	}
	if err != nil {
		w.at++
		return err
	}
	w.conn = c
	return nil
}

func (w *writer) drop() {
	if w.conn == nil {
		return
	}
	w.conn.Disconnect()
	w.id, w.conn = w.conn.Identity(), nil
	w.at++
}

func (w *writer) path(i int) string { return fmt.Sprintf("%s/%08d", w.dir, i) }

// until writes sequentially until enough returns true.
func (w *writer) until(ctx context.Context, enough func() bool) error {
	w.began, w.last = time.Now(), time.Now()
	retry := false
	for !enough() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if w.conn == nil {
			if err := w.connect(ctx); err != nil {
				time.Sleep(5 * time.Millisecond)
				continue
			}
		}
		w.conn.SetTimeout(requestTimeout)
		r, err := w.conn.Do(&jute.NodeOp{Op: jute.OpCreate, Path: w.path(w.acked),
			Data: []byte("x"), ACL: openACL}, nil)
		switch {
		case err != nil:
			// The outcome is unknown, so retry the same write.
			retry = true
			w.reconnects++
			w.drop()
			time.Sleep(5 * time.Millisecond)
			continue
		case r.Code == jute.CodeOK, r.Code == jute.CodeNodeExists && retry:
			now := time.Now()
			w.gap = max(w.gap, now.Sub(w.last))
			w.last = now
			w.acked++
		}
		retry = false
	}
	return nil
}

// verifyLimit is the time that survivors have to return all acknowledged writes. It allows for
// another election.
const verifyLimit = 20 * time.Second

// verify checks that every survivor has every acknowledged write.
func (w *writer) verify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, verifyLimit)
	defer cancel()
	for _, addr := range w.spec.Servers {
		err := w.verifyAt(ctx, addr)
		for err != nil && !errors.Is(err, errLost) && ctx.Err() == nil {
			time.Sleep(50 * time.Millisecond)
			err = w.verifyAt(ctx, addr)
		}
		if err != nil {
			return fmt.Errorf("verify at %s: %w", addr, err)
		}
	}
	return nil
}

func (w *writer) verifyAt(ctx context.Context, addr string) error {
	c, err := Dial(ctx, addr, DialOptions{})
	if err != nil {
		return err
	}
	defer c.Disconnect()
	c.SetTimeout(verifyLimit)
	if err := c.Sync(w.dir); err != nil {
		return err
	}
	for i := range w.acked {
		r, err := c.Do(&jute.NodeOp{Op: jute.OpExists, Path: w.path(i)}, nil)
		if err != nil {
			return err
		}
		if r.Code == jute.CodeNoNode {
			return fmt.Errorf("%w: acknowledged write %d of %d", errLost, i, w.acked)
		}
		if r.Code != jute.CodeOK {
			return fmt.Errorf("exists: code %d", r.Code)
		}
	}
	return c.Close()
}
