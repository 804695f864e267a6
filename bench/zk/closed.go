package zk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// mix generates the requests of one session.
type mix struct {
	op      string
	keys    []string
	dir     string // the path prefix of created znodes
	created int
	value   []byte
	rng     *rand.Rand
	next    jute.NodeOp
	batch   func() []jute.NodeOp // if set, returns the next multi request, or nil when done
}

// queue adds the next request to the send buffer of c. It returns false if no request is left.
func (m *mix) queue(c *Conn) bool {
	if m.batch != nil {
		ops := m.batch()
		if len(ops) > 0 {
			c.queueMulti(ops)
		}
		return len(ops) > 0
	}
	if m.op == "mixed-watch" {
		m.queueMixedWatch(c)
	} else {
		c.Queue(m.request())
	}
	return true
}

// queueMixedWatch queues one request of the mix: 50% get, 20% get with a watch, 10% list, 10% set
// and 10% multi. The writes trigger the watches of all sessions.
func (m *mix) queueMixedWatch(c *Conn) {
	m.next = jute.NodeOp{Op: jute.OpGetData, Path: m.randomKey()}
	switch m.rng.IntN(10) {
	case 0, 1:
		m.next.Watch = true
	case 2:
		m.next.Op, m.next.Path = jute.OpGetChildren, path.Dir(m.next.Path)
	case 3:
		m.next = m.randomSet()
	case 4:
		check := jute.NodeOp{Op: jute.OpCheck, Path: m.next.Path, Version: -1}
		c.queueMulti([]jute.NodeOp{check, m.randomSet(), m.randomSet()})
		return
	}
	c.Queue(&m.next)
}

func (m *mix) randomKey() string { return m.keys[m.rng.IntN(len(m.keys))] }

func (m *mix) randomSet() jute.NodeOp {
	return jute.NodeOp{Op: jute.OpSetData, Path: m.randomKey(), Data: m.value, Version: -1}
}

// request returns the next single-znode request, which is valid until the next call.
func (m *mix) request() *jute.NodeOp {
	op := m.op
	if op == "mixed" {
		op = "get"
		if m.rng.IntN(10) == 0 {
			op = "set"
		}
	}
	switch op {
	case "set":
		m.next = m.randomSet()
	case "create":
		m.created++
		m.next = jute.NodeOp{Op: jute.OpCreate, Path: m.dir + strconv.Itoa(m.created),
			Data: m.value, ACL: openACL}
	default:
		m.next = jute.NodeOp{Op: jute.OpGetData, Path: m.randomKey()}
	}
	return &m.next
}

func value(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte('a' + i%26)
	}
	return b
}

// window is the time interval of a measurement.
type window struct{ from, until time.Time }

func (w window) has(t time.Time) bool { return !t.Before(w.from) && !t.After(w.until) }

// stats holds the latencies, successes and errors of one or more sessions.
type stats struct {
	latency *load.Latency
	count   int64
	events  int64 // watch events
	errors  map[string]int64
}

func newStats() *stats { return &stats{latency: load.NewLatency(), errors: make(map[string]int64)} }

func (t *stats) fail(code jute.Code) { t.errors[fmt.Sprintf("code %d", code)]++ }

func (t *stats) merge(o *stats) {
	t.latency.Merge(o.latency)
	t.count += o.count
	t.events += o.events
	for k, v := range o.errors {
		t.errors[k] += v
	}
}

// session drives one connection in a closed loop: it sends a new request for each reply.
type session struct {
	c      *Conn
	mix    *mix
	window window
	seen   *stats
	sent   []time.Time // a ring buffer with the send times of the requests in flight
	first  int
	count  int
}

func (s *session) send(now time.Time) {
	if !s.mix.queue(s.c) {
		return
	}
	s.sent[(s.first+s.count)%len(s.sent)] = now
	s.count++
}

// run sends requests until the window ends, then waits for the remaining replies.
func (s *session) run() error {
	now := time.Now()
	for range s.sent {
		s.send(now)
	}
	for s.count > 0 {
		if !s.c.Buffered() {
			if err := s.c.Flush(); err != nil {
				return err
			}
		}
		r, err := s.c.Receive()
		if err != nil {
			return fmt.Errorf("receive with %d requests in flight: %w", s.count, err)
		}
		if r.Xid == jute.XidEvent {
			if s.window.has(now) {
				s.seen.events++
			}
			continue
		}
		now = time.Now()
		began := s.sent[s.first]
		s.first = (s.first + 1) % len(s.sent)
		s.count--
		switch {
		case !s.window.has(now):
		case r.Code != jute.CodeOK:
			s.seen.fail(r.Code)
		default:
			s.seen.count++
			s.seen.latency.Add(now.Sub(began))
		}
		if now.Before(s.window.until) {
			s.send(now)
		}
	}
	return nil
}

// prepare creates the keys or the parent znode that the workload needs, unless they exist.
func prepare(ctx context.Context, spec load.Spec) error {
	conns, err := open(ctx, spec, 1, 0)
	if err != nil {
		return err
	}
	c := conns[0]
	defer c.Disconnect()
	defer context.AfterFunc(ctx, c.Disconnect)()
	if spec.Op == "create" {
		return errors.Join(mkdir(c, spec.Root+"/new"), c.Close())
	}
	r, err := c.Do(&jute.NodeOp{Op: jute.OpExists, Path: key(spec.Root, spec.Keys-1)}, nil)
	if err != nil || r.Code == jute.CodeOK {
		return errors.Join(err, c.Close())
	}
	return errors.Join(c.Close(), fill(ctx, spec))
}

// batch is the number of keys per request in fill.
const batch = 100

// fill creates spec.Keys keys, using 8 sessions with 4 requests in flight each.
func fill(ctx context.Context, spec load.Spec) error {
	conns, err := open(ctx, spec, 8, 16<<10)
	if err != nil {
		return err
	}
	defer disconnectAll(conns)
	defer context.AfterFunc(ctx, func() { disconnectAll(conns) })()
	if err := createParents(conns[0], spec.Root, min(parentCount, spec.Keys)); err != nil {
		return err
	}
	var next atomic.Int64
	all := window{until: time.Now().Add(time.Hour)}
	body := value(spec.Size)
	seen, err := drive(conns, 4, all, func(int) *mix {
		return &mix{batch: func() []jute.NodeOp {
			var ops []jute.NodeOp
			from := int(next.Add(batch)) - batch
			for i := from; i < min(from+batch, spec.Keys); i++ {
				ops = append(ops, jute.NodeOp{Op: jute.OpCreate, Path: key(spec.Root, i),
					Data: body, ACL: openACL})
			}
			return ops
		}}
	})
	if err == nil && len(seen.errors) > 0 {
		err = fmt.Errorf("create %d keys: %v", spec.Keys, seen.errors)
	}
	closeAll(conns)
	return err
}

// drive runs a closed loop on each connection. It returns the merged tallies and the error of the
// first session that failed.
func drive(conns []*Conn, depth int, w window, mixOf func(i int) *mix) (*stats, error) {
	errs, sessionStats := make([]error, len(conns)), make([]*stats, len(conns))
	var wg sync.WaitGroup
	for i, c := range conns {
		wg.Go(func() {
			s := &session{c: c, mix: mixOf(i), window: w, seen: newStats(), sent: make([]time.Time, depth)}
			errs[i], sessionStats[i] = s.run(), s.seen
		})
	}
	wg.Wait()
	all := newStats()
	for _, t := range sessionStats {
		all.merge(t)
	}
	return all, firstError(errs)
}

// Closed runs the "closed" workload, in which each of spec.Sessions sessions keeps spec.Depth
// requests in flight.
func Closed(ctx context.Context, spec load.Spec, out *load.Out) error {
	if err := prepare(ctx, spec); err != nil {
		return err
	}
	conns, err := open(ctx, spec, spec.Sessions, 32<<10)
	if err != nil {
		return err
	}
	defer disconnectAll(conns)
	defer context.AfterFunc(ctx, func() { disconnectAll(conns) })()
	w := windowOf(spec)
	marks := markWindow(w, out)
	paths, body, run := keys(spec.Root, spec.Keys), value(spec.Size),
		strconv.FormatInt(time.Now().UnixMilli(), 36)
	seen, err := drive(conns, spec.Depth, w, func(i int) *mix {
		return &mix{op: spec.Op, keys: paths, value: body, rng: rand.New(rand.NewPCG(uint64(i), 5)),
			dir: fmt.Sprintf("%s/new/%s-%d-", spec.Root, run, i)}
	})
	if err := errors.Join(<-marks, err); err != nil {
		return err
	}
	closeAll(conns)
	result := load.Result{Count: seen.count, Seconds: spec.Duration.Seconds(), Errors: seen.errors}
	if seen.events > 0 {
		result.Values = map[string]float64{"events": float64(seen.events)}
	}
	return out.Result(result, seen.latency)
}

func windowOf(spec load.Spec) window {
	from := time.Now().Add(spec.Warmup)
	return window{from, from.Add(spec.Duration)}
}

// markWindow writes the begin and end marks at the bounds of w. The returned channel receives the
// write error, or nil, after the end mark.
func markWindow(w window, out *load.Out) <-chan error {
	done := make(chan error, 1)
	go func() {
		time.Sleep(time.Until(w.from))
		err := out.Mark(load.MarkBegin)
		time.Sleep(time.Until(w.until))
		done <- errors.Join(err, out.Mark(load.MarkEnd))
	}()
	return done
}
