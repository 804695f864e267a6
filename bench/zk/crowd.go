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
	"github.com/strata-coord/strata/zkcompat/jute"
)

const (
	// roundLimit is how long the watchers of one round may take.
	roundLimit = 60 * time.Second
	// openLimit is how long they may take to open their sessions: some systems write each to disk.
	openLimit = 5 * time.Minute
)

// Crowd is the workload "crowd", with two results. "idle": spec.Sessions sessions are opened and
// left alone for spec.Duration; the marks tell the servers' memory before and after. "fanout": each
// of them watches one znode, which is set spec.Rounds times (and once before that counts), and on
// each event reads it again with a watch. Latency is from the set to the answer of that read, of
// each watcher; the value "last" is the time to the last one in a round, in seconds, the median of
// the rounds.
func Crowd(ctx context.Context, spec load.Spec, out *load.Out) error {
	path := spec.Root + "/watched"
	setter, err := Dial(ctx, spec.Servers[0], Dialing{})
	if err != nil {
		return err
	}
	defer setter.Cut()
	defer context.AfterFunc(ctx, setter.Cut)()
	if err := mkdir(setter, path); err != nil {
		return err
	}
	if err := out.Mark(load.MarkBegin); err != nil {
		return err
	}
	began := time.Now()
	c, err := startCrowd(ctx, spec, path)
	if err != nil {
		return err
	}
	defer c.stop()
	if err := c.await(openLimit); err != nil {
		return fmt.Errorf("open %d sessions: %w", spec.Sessions, err)
	}
	opened := time.Since(began)
	time.Sleep(spec.Duration)
	err = errors.Join(out.Mark(load.MarkEnd),
		out.Result(load.Result{Name: "idle", Count: int64(spec.Sessions), Seconds: opened.Seconds()}, nil), context.Cause(ctx))
	if err != nil || spec.Rounds == 0 {
		return err
	}
	return c.fanout(setter, spec, out)
}

// crowd is sessions that watch one znode, and read it again, with a new watch, when it was set.
type crowd struct {
	path    string
	read    []byte // the request that reads it with a watch
	swarms  []*swarm
	epoch   time.Time
	missing atomic.Int64     // those without a session, or not re-armed in this round
	done    [][]atomic.Int64 // when each re-armed last, by swarm and seat, nanoseconds since epoch
	ready   chan struct{}    // gets one when missing comes to zero
	failed  chan error       // the first that failed
	armed   atomic.Bool      // they watch: from now on nobody may lose its connection
	ending  atomic.Bool
	work    sync.WaitGroup // the swarms
}

// startCrowd begins to open the sessions; await tells when they are. stop ends them all.
func startCrowd(ctx context.Context, spec load.Spec, path string) (*crowd, error) {
	c := &crowd{path: path, epoch: time.Now(), ready: make(chan struct{}, 1), failed: make(chan error, 1)}
	q := jute.NodeOp{Op: jute.OpGetData, Path: path, Watch: true}
	h := jute.RequestHeader{Xid: 1, Op: q.Op}
	c.read = jute.EndFrame(q.Append(h.Append(jute.BeginFrame(nil))), 0)
	c.missing.Store(int64(spec.Sessions))
	var err error
	if c.swarms, err = swarms(spec.Sessions); err != nil {
		return nil, err
	}
	for i, s := range c.swarms {
		c.done = append(c.done, make([]atomic.Int64, len(s.peers)))
		c.work.Go(func() {
			if err := c.drive(ctx, spec, i); err != nil && !c.ending.Load() {
				select {
				case c.failed <- fmt.Errorf("watcher failed: %w", err):
				default:
				}
			}
		})
	}
	return c, nil
}

// stop cuts all connections.
func (c *crowd) stop() {
	c.ending.Store(true)
	c.work.Wait()
	for _, s := range c.swarms {
		s.close()
	}
}

const (
	// atATime is how many connections of a swarm are being opened.
	atATime = 32
	// retryEvery is how often those try again that have lost theirs.
	retryEvery = 200 * time.Millisecond
)

// drive opens the sessions of a swarm, keeps them alive, and has those that watch watch again,
// until the crowd ends.
func (c *crowd) drive(ctx context.Context, spec load.Spec, i int) error {
	s, next := c.swarms[i], 0
	connect := func(seat int) error {
		number := i + seat*len(c.swarms)
		return s.dial(seat, spec.Servers[number%len(spec.Servers)], number)
	}
	dial := func() error {
		if next == len(s.peers) {
			return nil
		}
		next++
		return connect(next - 1)
	}
	// While so many connect at once, a server may send some away. They come again, as all clients
	// do.
	var again []int
	s.lost = func(seat int, why error) error {
		if c.armed.Load() {
			return why
		}
		if s.peers[seat].greeted {
			c.missing.Add(1)
		}
		s.hangUp(seat)
		s.peers[seat] = peer{fd: -1}
		again = append(again, seat)
		return nil
	}
	s.opened = func(int) error {
		c.arrived()
		return dial()
	}
	s.heard = func(seat int, r Reply) error {
		switch {
		case r.Xid == jute.XidEvent:
			return s.write(seat, c.read)
		case r.Code != jute.CodeOK:
			return fmt.Errorf("read with a watch: code %d", r.Code)
		}
		c.done[i][seat].Store(int64(time.Since(c.epoch)))
		c.arrived()
		return nil
	}
	for range atATime {
		if err := dial(); err != nil {
			return err
		}
	}
	pinged, tried := time.Now(), time.Now()
	var broken error
	err := s.run(func() bool {
		if len(again) > 0 && time.Since(tried) > retryEvery {
			tried = time.Now()
			for _, seat := range again {
				broken = errors.Join(broken, connect(seat))
			}
			again = nil
		}
		if time.Since(pinged) > pingEvery {
			pinged = time.Now()
			for seat := range s.peers {
				if s.peers[seat].greeted && broken == nil {
					broken = s.write(seat, pinging)
				}
			}
		}
		return broken == nil && !c.ending.Load() && ctx.Err() == nil
	})
	return errors.Join(err, broken, context.Cause(ctx))
}

func (c *crowd) arrived() {
	if c.missing.Add(-1) == 0 {
		c.ready <- struct{}{}
	}
}

// arm has all of them read with a watch for the first time.
func (c *crowd) arm() error {
	n := 0
	for _, s := range c.swarms {
		n += len(s.peers)
	}
	c.missing.Store(int64(n))
	c.armed.Store(true)
	for _, s := range c.swarms {
		for seat := range s.peers {
			if err := s.write(seat, c.read); err != nil {
				return fmt.Errorf("watcher failed: %w", err)
			}
		}
	}
	return c.await(roundLimit)
}

func (c *crowd) fanout(setter *Conn, spec load.Spec, out *load.Out) error {
	if err := c.arm(); err != nil {
		return err
	}
	all, last := load.NewLatency(), []float64{}
	var busy time.Duration
	body := value(spec.Size)
	for r := range spec.Rounds + 1 {
		if r == 1 { // the first is the warm-up
			if err := out.Mark(load.MarkBegin); err != nil {
				return err
			}
		}
		c.missing.Store(int64(spec.Sessions))
		began := time.Since(c.epoch)
		reply, err := setter.Do(&jute.NodeOp{Op: jute.OpSetData, Path: c.path, Data: body, Version: -1}, nil)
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
		for _, seats := range c.done {
			for k := range seats {
				d := time.Duration(seats[k].Load()) - began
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
	return out.Result(load.Result{Name: "fanout", Count: all.Count(), Seconds: busy.Seconds(), Values: map[string]float64{"last": last[len(last)/2]}}, all)
}

// await waits until none is missing, for so long at most.
func (c *crowd) await(most time.Duration) error {
	limit := time.NewTimer(most)
	defer limit.Stop()
	select {
	case <-c.ready:
		return nil
	case err := <-c.failed:
		return err
	case <-limit.C:
		return fmt.Errorf("%d watchers were not notified within %v", c.missing.Load(), most)
	}
}
