package zk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

const (
	// roundLimit is the timeout of one fan-out round.
	roundLimit = 60 * time.Second
	// openLimit is the timeout for opening all sessions. Some systems write each session to disk.
	openLimit = 5 * time.Minute
)

// Watchers runs the "watchers" workload. Each of spec.Sessions sessions watches one znode, and
// rereads it with a new watch after each event. The znode is set spec.Rounds times, after one
// warm-up round. Latency lasts from the write to each watcher's read reply. The value "last" is the
// median time to the slowest watcher, in seconds.
func Watchers(ctx context.Context, spec load.Spec, out *load.Out) error {
	path := spec.Root + "/watched"
	setter, err := Dial(ctx, spec.Servers[0], DialOptions{})
	if err != nil {
		return err
	}
	defer setter.Disconnect()
	defer context.AfterFunc(ctx, setter.Disconnect)()
	if err := mkdir(setter, path); err != nil {
		return err
	}
	c, err := startWatchers(ctx, spec, path)
	if err != nil {
		return err
	}
	defer c.stop()
	if err := c.await(openLimit); err != nil {
		return fmt.Errorf("open %d sessions: %w", spec.Sessions, err)
	}
	if err := c.fanout(setter, spec, out); err != nil {
		return err
	}
	return errors.Join(setter.Close(), c.closeSessions(spec.Sessions))
}

// watcherGroup is a set of sessions that watch one znode and reread it after each change.
type watcherGroup struct {
	path       string
	read       []byte // the encoded read request with a watch
	eventLoops []*eventLoop
	epoch      time.Time
	missing    atomic.Int64     // watchers that lack a session, or have not reread in this round
	done       [][]atomic.Int64 // each watcher's last read time since epoch, by event loop and slot
	ready      chan struct{}    // signaled when missing reaches 0
	failed     chan error       // receives the first error
	armed      atomic.Bool      // set once watches exist; a lost connection is then an error
	closing    atomic.Bool      // makes the event loops close their sessions
	stopping   atomic.Bool
	work       sync.WaitGroup // the event loops
}

// startWatchers starts opening the sessions. Call await to wait for them, and stop to close them.
func startWatchers(ctx context.Context, spec load.Spec, path string) (*watcherGroup, error) {
	c := &watcherGroup{path: path, epoch: time.Now(), ready: make(chan struct{}, 1),
		failed: make(chan error, 1)}
	q := jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: true}
	h := jute.RequestHeader{Xid: 1, Op: q.Op}
	c.read = jute.EndFrame(q.Append(h.Append(jute.BeginFrame(nil))), 0)
	c.missing.Store(int64(spec.Sessions))
	var err error
	if c.eventLoops, err = eventLoops(spec.Sessions); err != nil {
		return nil, err
	}
	for i, s := range c.eventLoops {
		c.done = append(c.done, make([]atomic.Int64, len(s.sockets)))
		c.work.Go(func() {
			if err := c.drive(ctx, spec, i); err != nil && !c.stopping.Load() {
				select {
				case c.failed <- fmt.Errorf("watcher failed: %w", err):
				default:
				}
			}
		})
	}
	return c, nil
}

// closeSessions closes all n sessions. Otherwise, they would expire during a later measurement.
func (c *watcherGroup) closeSessions(n int) error {
	c.missing.Store(int64(n))
	c.closing.Store(true)
	if err := c.await(roundLimit); err != nil {
		return fmt.Errorf("close %d sessions: %w", n, err)
	}
	return nil
}

// stop closes all connections.
func (c *watcherGroup) stop() {
	c.stopping.Store(true)
	c.work.Wait()
	for _, s := range c.eventLoops {
		s.close()
	}
}

const (
	// concurrency is the number of concurrent connection attempts per event loop.
	concurrency = 32
	// retryEvery is the interval between attempts to reconnect.
	retryEvery = 200 * time.Millisecond
)

// drive runs event loop i until the group stops. It opens the sessions, pings them, and rereads the
// znode after each event.
func (c *watcherGroup) drive(ctx context.Context, spec load.Spec, i int) error {
	s, next := c.eventLoops[i], 0
	connect := func(slot int) error {
		number := i + slot*len(c.eventLoops)
		return s.dial(slot, spec.Servers[number%len(spec.Servers)], number)
	}
	dial := func() error {
		if next == len(s.sockets) {
			return nil
		}
		next++
		return connect(next - 1)
	}
	// A server may reject connections during the burst. Reconnect, as real clients do.
	var reconnects []int
	s.onLost = func(slot int, cause error) error {
		if c.armed.Load() {
			return cause
		}
		if s.sockets[slot].hasSession {
			c.missing.Add(1)
		}
		s.disconnect(slot)
		s.sockets[slot] = socket{fd: -1}
		reconnects = append(reconnects, slot)
		return nil
	}
	s.onOpen = func(int) error {
		c.arrived()
		return dial()
	}
	s.onReply = func(slot int, r Reply) error {
		switch {
		case r.Xid == jute.XidEvent:
			return s.write(slot, c.read)
		case r.Code != jute.CodeOK:
			return fmt.Errorf("read with a watch: code %d", r.Code)
		}
		c.done[i][slot].Store(int64(time.Since(c.epoch)))
		c.arrived()
		return nil
	}
	for range concurrency {
		if err := dial(); err != nil {
			return err
		}
	}
	pinged, tried := time.Now(), time.Now()
	var writeErr error
	err := s.run(func() bool {
		if len(reconnects) > 0 && time.Since(tried) > retryEvery {
			tried = time.Now()
			for _, slot := range reconnects {
				writeErr = errors.Join(writeErr, connect(slot))
			}
			reconnects = nil
		}
		if time.Since(pinged) > pingEvery {
			pinged = time.Now()
			for slot := range s.sockets {
				if s.sockets[slot].hasSession && writeErr == nil {
					writeErr = s.write(slot, pingFrame)
				}
			}
		}
		return writeErr == nil && !c.closing.Load() && !c.stopping.Load() && ctx.Err() == nil
	})
	if err := errors.Join(err, writeErr, context.Cause(ctx)); err != nil || !c.closing.Load() {
		return err
	}
	return c.drain(s)
}

// drain closes the sessions of an event loop. A server may disconnect before its reply is read.
func (c *watcherGroup) drain(s *eventLoop) error {
	remaining := len(s.sockets)
	closed := func(slot int) error {
		s.disconnect(slot)
		remaining--
		c.arrived()
		return nil
	}
	s.onReply = func(slot int, _ Reply) error { return closed(slot) }
	s.onLost = func(slot int, _ error) error { return closed(slot) }
	for slot := range s.sockets {
		if err := s.write(slot, closeFrame); err != nil {
			return err
		}
	}
	return s.run(func() bool { return remaining > 0 && !c.stopping.Load() })
}

func (c *watcherGroup) arrived() {
	if c.missing.Add(-1) == 0 {
		c.ready <- struct{}{}
	}
}

// arm sets the first watch of every session.
func (c *watcherGroup) arm() error {
	n := 0
	for _, s := range c.eventLoops {
		n += len(s.sockets)
	}
	c.missing.Store(int64(n))
	c.armed.Store(true)
	for _, s := range c.eventLoops {
		for slot := range s.sockets {
			if err := s.write(slot, c.read); err != nil {
				return fmt.Errorf("watcher failed: %w", err)
			}
		}
	}
	return c.await(roundLimit)
}

func (c *watcherGroup) fanout(setter *Conn, spec load.Spec, out *load.Out) error {
	if err := c.arm(); err != nil {
		return err
	}
	all, last := load.NewLatency(), []float64{}
	var busy time.Duration
	body := value(spec.Size)
	for r := range spec.Rounds + 1 {
		if r == 1 { // round 0 is the warm-up
			if err := out.Mark(load.MarkBegin); err != nil {
				return err
			}
		}
		c.missing.Store(int64(spec.Sessions))
		began := time.Since(c.epoch)
		reply, err := setter.Do(&jute.NodeOp{Op: jute.OpSetData, Path: c.path, Data: body,
			Version: -1}, nil)
		if err == nil && reply.Code != jute.CodeOK {
			err = fmt.Errorf("code %d", reply.Code)
		}
		if err != nil {
			return fmt.Errorf("set the watched znode: %w", err)
		}
		if err := c.await(roundLimit); err != nil {
			return fmt.Errorf("round %d: %w", r, err)
		}
		if r == 0 {
			continue
		}
		var end time.Duration
		for _, slots := range c.done {
			for k := range slots {
				d := time.Duration(slots[k].Load()) - began
				all.Add(d)
				end = max(end, d)
			}
		}
		last = append(last, end.Seconds())
		busy += end
	}
	if err := out.Mark(load.MarkEnd); err != nil {
		return err
	}
	slices.Sort(last)
	return out.Result(load.Result{Count: all.Count(), Seconds: busy.Seconds(),
		Values: map[string]float64{"last": last[len(last)/2]}}, all)
}

// await waits until missing reaches 0, or the timeout expires.
func (c *watcherGroup) await(timeout time.Duration) error {
	limit := time.NewTimer(timeout)
	defer limit.Stop()
	select {
	case <-c.ready:
		return nil
	case err := <-c.failed:
		return err
	case <-limit.C:
		return fmt.Errorf("%d watchers were not notified within %v", c.missing.Load(), timeout)
	}
}
