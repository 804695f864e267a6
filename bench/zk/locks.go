package zk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// createSequential is the create flag for an ephemeral sequential znode.
const createSequential = 3

// Locks runs the "locks" workload, in which spec.Sessions clients acquire and release spec.Locks
// locks with ZooKeeper's recipe. Latency covers only the acquisition. The workload fails if two
// clients hold the same lock.
func Locks(ctx context.Context, spec load.Spec, out *load.Out) error {
	conns, err := open(ctx, spec, spec.Sessions, 4<<10)
	if err != nil {
		return err
	}
	defer disconnectAll(conns)
	defer context.AfterFunc(ctx, func() { disconnectAll(conns) })()
	base := spec.Root + "/locks-" + strconv.FormatInt(time.Now().UnixMilli(), 36)
	for i := range spec.Locks {
		if err := mkdir(conns[0], base+"/"+strconv.Itoa(i)); err != nil {
			return err
		}
	}
	w := windowOf(spec)
	marks := markWindow(w, out)
	holders := make([]atomic.Int32, spec.Locks)
	sessionStats, errs := make([]*stats, len(conns)), make([]error, len(conns))
	var wg sync.WaitGroup
	for i, c := range conns {
		l := &locker{c: c, dir: base + "/" + strconv.Itoa(i%spec.Locks),
			holders: &holders[i%spec.Locks], seen: newStats()}
		sessionStats[i] = l.seen
		wg.Go(func() {
			if errs[i] = l.run(w); errs[i] != nil {
				c.Disconnect() // let the session expire, so that it stops blocking other clients
			}
		})
	}
	wg.Wait()
	if err := errors.Join(<-marks, firstError(errs)); err != nil {
		return err
	}
	all := newStats()
	for _, t := range sessionStats {
		all.merge(t)
	}
	closeAll(conns)
	return out.Result(load.Result{Count: all.count, Seconds: w.until.Sub(w.from).Seconds()}, all.latency)
}

// locker is one lock client. Only its goroutine uses the connection.
type locker struct {
	c       *Conn
	dir     string
	holders *atomic.Int32 // the number of clients that hold the lock
	seen    *stats
	deleted map[string]bool // znodes whose watches have fired in this cycle
}

func (l *locker) run(w window) error {
	for {
		began := time.Now()
		if !began.Before(w.until) {
			return nil
		}
		node, err := l.acquire()
		if err != nil {
			return fmt.Errorf("acquire the lock: %w", err)
		}
		if now := time.Now(); w.has(now) {
			l.seen.latency.Add(now.Sub(began))
		}
		if l.holders.Add(1) != 1 {
			return errors.New("mutual exclusion violated: two clients hold the lock")
		}
		l.holders.Add(-1)
		if _, err := l.mustSucceed(jute.NodeOp{Op: jute.OpDelete, Path: node, Version: -1}); err != nil {
			return fmt.Errorf("release the lock: %w", err)
		}
		if w.has(time.Now()) {
			l.seen.count++
		}
	}
}

// mustSucceed sends a request, and converts an error code to an error.
func (l *locker) mustSucceed(op jute.NodeOp) (*jute.Decoder, error) {
	r, err := l.c.Do(&op, l.event)
	if err == nil && r.Code != jute.CodeOK {
		err = fmt.Errorf("%s %s: code %d", op.Op, op.Path, r.Code)
	}
	return jute.NewDecoder(r.Body), err
}

func (l *locker) event(e jute.WatcherEvent) { l.deleted[e.Path] = true }

// acquire waits for the lock, and returns the client's lock znode.
func (l *locker) acquire() (string, error) {
	l.deleted = make(map[string]bool)
	d, err := l.mustSucceed(jute.NodeOp{Op: jute.OpCreate, Path: l.dir + "/lock-", ACL: openACL,
		Flags: createSequential})
	if err != nil {
		return "", err
	}
	node := d.String()
	for d.Err() == nil {
		if d, err = l.mustSucceed(jute.NodeOp{Op: jute.OpGetChildren, Path: l.dir}); err != nil {
			return "", err
		}
		names := d.Strings()
		slices.Sort(names)
		i, found := slices.BinarySearch(names, node[len(l.dir)+1:])
		if !found {
			return "", fmt.Errorf("lock znode %s is missing from its parent", node)
		}
		if i == 0 {
			return node, nil
		}
		before := l.dir + "/" + names[i-1]
		r, err := l.c.Do(&jute.NodeOp{Op: jute.OpExists, Path: before, Watch: true}, l.event)
		if err != nil {
			return "", err
		}
		for r.Code == jute.CodeOK && !l.deleted[before] {
			if err := l.waitEvent(); err != nil {
				return "", err
			}
		}
	}
	return "", d.Err()
}

func (l *locker) waitEvent() error {
	r, err := l.c.Receive()
	if err != nil {
		return err
	}
	var e jute.WatcherEvent
	if r.Xid != jute.XidEvent {
		return fmt.Errorf("got a reply to request %d, want a watch event", r.Xid)
	}
	if err := e.Decode(jute.NewDecoder(r.Body)); err != nil {
		return err
	}
	l.event(e)
	return nil
}
