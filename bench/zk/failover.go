package zk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/zkcompat/jute"

	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	steady       = 500 * time.Millisecond // of writes before the kill
	calm         = 700 * time.Millisecond // of writes after it without a longer gap
	callLimit    = 500 * time.Millisecond // for one write or connection
	killPatience = 60 * time.Second
)

// Failover is the workload "failover": one client writes, one request at a time, to spec.Servers,
// which are the survivors. It asks by a mark for the leader to be killed, and reads a line from
// told when that is done. The value "gap" is the longest time between two acknowledged writes, in
// seconds; "moved" how often the client lost its connection though the server was none that was
// killed. It fails if an acknowledged write is not there afterwards.
func Failover(ctx context.Context, spec load.Spec, out *load.Out, told io.Reader) error {
	w := &writer{spec: spec, dir: fmt.Sprintf("%s/failover-%x", spec.Root, time.Now().UnixNano())}
	defer w.drop()
	if err := w.connect(ctx); err != nil {
		return err
	}
	w.conn.Within(10 * time.Second)
	if err := mkdir(w.conn, w.dir); err != nil {
		return err
	}
	if err := w.until(ctx, func() bool { return w.acked > 0 && time.Since(w.began) > steady }); err != nil {
		return err
	}
	killed := make(chan time.Time, 1)
	go func() {
		// It ends with the runner's line, or with the runner.
		if _, err := told.Read(make([]byte, 16)); err == nil {
			killed <- time.Now()
		}
	}()
	w.gap = 0 // the beginning is not of interest
	if err := out.Mark(load.MarkKill); err != nil {
		return err
	}
	var at time.Time
	before, limit := w.acked, time.Now().Add(killPatience)
	err := w.until(ctx, func() bool {
		select {
		case at = <-killed:
		default:
		}
		return !at.IsZero() && w.acked > before && w.last.After(at) && time.Since(at) > calm+w.gap || time.Now().After(limit)
	})
	if err != nil {
		return err
	}
	if time.Now().After(limit) {
		return fmt.Errorf("writes did not resume within %v of the leader failure", killPatience)
	}
	if err := w.verify(ctx); err != nil {
		return err
	}
	return out.Result(load.Result{
		Count: int64(w.acked), Seconds: time.Since(w.began).Seconds(),
		Values: map[string]float64{"gap": w.gap.Seconds(), "moved": float64(w.moved)},
	}, nil)
}

// writer is the one client.
type writer struct {
	spec  load.Spec
	dir   string
	conn  *Conn // nil: none
	id    zkclient.Session
	at    int // the server it is, or will be, connected to
	acked int // writes; the next one has this number
	moved int
	began time.Time
	last  time.Time // when the last write was acknowledged
	gap   time.Duration
}

func (w *writer) connect(ctx context.Context) error {
	dialing, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	c, err := Dial(dialing, w.spec.Servers[w.at%len(w.spec.Servers)], Dialing{Resume: w.id})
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
	w.conn.Cut()
	w.id, w.conn = w.conn.Identity(), nil
	w.at++
}

func (w *writer) path(i int) string { return fmt.Sprintf("%s/%08d", w.dir, i) }

// until writes until enough is true.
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
		w.conn.Within(callLimit)
		r, err := w.conn.Do(&jute.NodeOp{Op: jute.OpCreate, Path: w.path(w.acked), Data: []byte("x"), ACL: openACL}, nil)
		switch {
		case err != nil:
			// What became of it is not known: the same one is tried again.
			retry = true
			w.moved++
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

// verifyLimit is how long a survivor may take until it shows what was acknowledged: it may be at an
// election once more.
const verifyLimit = 20 * time.Second

// verify looks for every acknowledged write at every survivor.
func (w *writer) verify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, verifyLimit)
	defer cancel()
	for _, addr := range w.spec.Servers {
		err := w.verifyAt(ctx, addr)
		for err != nil && !errors.Is(err, errGone) && ctx.Err() == nil {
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
	c, err := Dial(ctx, addr, Dialing{})
	if err != nil {
		return err
	}
	defer c.Cut()
	c.Within(verifyLimit)
	if err := c.Sync(w.dir); err != nil {
		return err
	}
	for i := range w.acked {
		r, err := c.Do(&jute.NodeOp{Op: jute.OpExists, Path: w.path(i)}, nil)
		if err != nil {
			return err
		}
		if r.Code == jute.CodeNoNode {
			return fmt.Errorf("%w: acknowledged write %d of %d", errGone, i, w.acked)
		}
		if r.Code != jute.CodeOK {
			return fmt.Errorf("exists: code %d", r.Code)
		}
	}
	return c.Close()
}
