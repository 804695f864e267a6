package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// closeTimeout bounds Close and Abort, whatever hangs.
	closeTimeout = 15 * time.Second
	// handoverTimeout bounds how long a stop tries to end the sessions of this program, and then to
	// hand the leadership over.
	handoverTimeout = 2 * time.Second
	// farewellTimeout bounds how long others are told where their sessions are.
	farewellTimeout = 500 * time.Millisecond
	// stepTimeout is how long each other step of a stop is waited for before the next one begins.
	stepTimeout = 3 * time.Second
)

// ErrStillStopping: something did not let go of the node in time. The rest of it has stopped, or
// is about to; its data directory stays locked until all has, or the process ends.
var ErrStillStopping = errors.New("the member has not stopped yet")

// Close calls Shutdown with a deadline of 15 seconds. With Role Auto, use Shutdown if copying the
// data to another instance can take more than about ten seconds.
func (n *Node) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return n.Shutdown(ctx)
}

// Shutdown stops the node: it ends the sessions of this program. A member hands the leadership
// over, keeps the sessions of clients (they move to other members), and leaves. When ctx ends
// first, ErrStillStopping says what hangs: a disk, a peer, or what the program runs in a session;
// the stop goes on. Later calls wait for the same stop.
//
// A voter with Role Auto first hands its vote to an instance that is not stopping, which may have
// to copy all data. The handover may last until shortly before ctx's deadline. Without a deadline
// it is limited to five minutes, or ten seconds without a leader. If it fails, the node still stops
// and the error matches ErrHandoverFailed. If the whole fleet is stopping, the last voters keep
// their votes and Shutdown returns nil.
func (n *Node) Shutdown(ctx context.Context) error {
	err := n.stopping.end(ctx, n.name, func() error { return n.shut(ctx, true) })
	a, ok := n.part.(*autoNode)
	if ok && errors.Is(err, ErrStillStopping) && a.instance.HandoverPending() {
		return a.instance.HandoverError(err)
	}
	return err
}

// Abort stops the node at once, as a crash would: nothing is handed over and nobody is told. It
// is bounded as Close is.
func (n *Node) Abort() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return n.stopping.end(ctx, n.name, func() error { return n.shut(ctx, false) })
}

// shut ends the sessions of this program, and then what Open has started.
func (n *Node) shut(ctx context.Context, orderly bool) error {
	s := &n.stopping.steps
	if n.own != nil {
		s.run("the sessions of this program", func() error {
			ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
			defer cancel()
			n.own.Close(ctx, orderly)
			return nil
		})
	}
	n.stop()
	return n.part.shut(ctx, s, orderly)
}

// stopping is the one stop of a node.
type stopping struct {
	once  sync.Once
	over  chan struct{} // closed when it is over
	err   error         // set before over is closed
	steps steps
}

// end has the first caller's shut stop the member, and waits for that until ctx ends.
func (s *stopping) end(ctx context.Context, member string, shut func() error) error {
	s.once.Do(func() {
		go func() { // nobody can wait for what hangs for ever
			defer close(s.over)
			s.err = shut()
		}()
	})
	select {
	case <-s.over:
		return s.err
	default:
	}
	select {
	case <-s.over:
		return s.err
	case <-ctx.Done():
		return fmt.Errorf("coord: stop member %s: %w: %s: %w", member, ErrStillStopping,
			s.steps.String(), context.Cause(ctx))
	}
}

// steps are those of a stop, and what it waits for.
type steps struct {
	all  sync.WaitGroup
	mu   sync.Mutex
	open []string // guarded by mu; what is under way
	last string   // guarded by mu; what began last
	errs []error  // guarded by mu
}

func (s *steps) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) == 0 { // between two steps
		return "it waits for " + cmp.Or(s.last, "its first step")
	}
	return "it waits for " + strings.Join(s.open, ", ")
}

// run runs f, and waits for it, but not for ever: the next step must come, or a member with a hung
// disk would go on as one.
func (s *steps) run(what string, f func() error) { s.runFor(what, stepTimeout, f) }

// runFor is run with a time of its own.
func (s *steps) runFor(what string, most time.Duration, f func() error) {
	s.mu.Lock()
	s.open, s.last = append(s.open, what), what
	s.mu.Unlock()
	done := make(chan struct{})
	s.all.Go(func() {
		defer close(done)
		err := f()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.errs = append(s.errs, err)
		s.open = slices.DeleteFunc(s.open, func(x string) bool { return x == what })
	})
	limit := time.NewTimer(most)
	defer limit.Stop()
	select {
	case <-done:
	case <-limit.C:
	}
}

// wait returns when all steps are over, with their errors.
func (s *steps) wait() error {
	s.all.Wait()
	return errors.Join(s.errs...)
}

// shut stops what openMember has started, in reverse.
func (m *member) shut(ctx context.Context, s *steps, orderly bool) error {
	step := s.run
	quiet := func(f func()) func() error { return func() error { f(); return nil } }
	if m.agents != nil { // they go on at other members
		step("the agents", m.agents.Close)
		m.uncounted()
	}
	if orderly {
		step("a new leader", quiet(func() {
			ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
			defer cancel()
			if err := m.strong.Handover(ctx); err != nil {
				m.log.Warn("the others will have to elect a leader", "err", err)
			}
		}))
	}
	if m.stop != nil {
		m.stop()
	}
	step("the disk, to note the state of the member", quiet(m.work.Wait))
	if orderly {
		// the next start may be of another program
		step("the disk, to note the level", quiet(m.upgrader.RecordLevel))
		step("members who opened sessions that are here", quiet(func() {
			ctx, cancel := context.WithTimeout(ctx, farewellTimeout)
			defer cancel()
			m.peers.Farewell(ctx, m.sessions)
		}))
	}
	if m.sessions != nil {
		step("the session table", quiet(m.sessions.Stop))
	}
	if m.peers != nil {
		step("sessions that move", m.peers.Close)
	}
	// A member that gets no greeting back asks for nothing else, so greetings end after the
	// sessions.
	if m.greeter != nil {
		step("calls of other members", m.greeter.Close)
	}
	if m.eventual != nil {
		if orderly {
			step("the farewell", quiet(func() {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				if err := m.eventual.Leave(ctx); err != nil {
					m.log.Warn("could not tell the others that this member leaves", "err", err)
				}
			}))
		}
		step("the eventual tier", m.eventual.Close)
	}
	if m.strong != nil {
		step("the strong tier", m.strong.Close)
	}
	if m.port != nil {
		step("the members' port", m.port.Close)
	}
	err := s.wait()
	if m.dir != nil { // not before: what hangs may still write there
		err = errors.Join(err, m.dir.Close())
	}
	return err
}
