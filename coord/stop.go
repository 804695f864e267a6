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

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

const (
	// closeTimeout is the longest that Close and Abort wait, even if a component hangs.
	closeTimeout = 15 * time.Second
	// handoverTimeout limits the transfer of leadership.
	handoverTimeout = 2 * time.Second
	// sessionReportTimeout limits one shutdown step: for each session that failed over to this
	// member, notifying the member that originally opened the session.
	sessionReportTimeout = 500 * time.Millisecond
	// stepTimeout is how long the shutdown waits for a step before it starts the next one.
	stepTimeout = 3 * time.Second
)

// ErrStillStopping indicates that a component did not stop before the deadline. The shutdown
// continues in the background, and the data directory stays locked until it finishes or the process
// exits.
var ErrStillStopping = errors.New("the member is still shutting down")

// Close calls Shutdown with a deadline of 15 seconds. Use Shutdown if copying the data to a new
// member can take more than about eight seconds. Close then waits up to five seconds each for a
// slow Logger and Tracer, and the node does not log after it has returned.
func (n *Node) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	defer n.closeOutputs(context.Background())
	return n.Shutdown(ctx)
}

// Shutdown stops the node gracefully and closes the application's sessions. A member transfers
// leadership and notifies its peers. The sessions of connected clients stay alive, so that they can
// fail over to other members. The holders of the application's locks first get up to five seconds
// to stop and release them.
//
// A member then waits until one that is not stopping has all its znodes on eventual routes, which
// normally takes a few round trips. If the copy is still incomplete shortly before ctx's deadline,
// or after five minutes without one, the member stops anyway and the error matches
// [ErrHandoverFailed]. Unless the node has Role Auto, that is not an error without a quorum, and
// the member does not wait if all others are stopping or unreachable.
//
// If ctx is done first, Shutdown returns [ErrStillStopping] with the name of the step that is
// blocked, for example by a disk, a peer, or application code that runs in a session. The shutdown
// continues in the background, and later calls wait for that same shutdown.
//
// A voter with Role Auto first hands its vote to an instance that is not stopping, which may have
// to copy all data. The handover may last until shortly before ctx's deadline. Without a deadline
// it is limited to five minutes, or ten seconds without a leader. If it fails, the node still stops
// and the error matches [ErrHandoverFailed]. If no instance can take over, the voter waits up to
// eight seconds for the rest of the fleet to stop. If it does, the voters keep their votes and
// Shutdown returns nil.
func (n *Node) Shutdown(ctx context.Context) error {
	err := n.stopping.run(ctx, n.name, func() error { return n.shutdown(ctx, true) })
	if !errors.Is(err, ErrStillStopping) {
		n.closeOutputs(ctx)
		return err
	}
	if a, ok := n.backend.(*autoNode); ok && a.instance.HandoverPending() {
		return a.instance.HandoverError(err)
	}
	return err
}

// Done returns a channel that is closed when Close, Shutdown or Abort has ended the application's
// sessions and the node begins to stop.
func (n *Node) Done() <-chan struct{} { return n.running.Done() }

// Abort stops the node immediately, as a crash would: it does not transfer leadership or notify
// other members. It has the same time limits as Close.
func (n *Node) Abort() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	defer n.closeOutputs(context.Background())
	return n.stopping.run(ctx, n.name, func() error { return n.shutdown(ctx, false) })
}

// closeOutputs flushes the queued spans and log records, and discards later ones.
func (n *Node) closeOutputs(ctx context.Context) {
	n.spans.Close(ctx)
	n.logs.Close(ctx)
}

// shutdown closes the application's sessions, and then stops the components that Open started.
func (n *Node) shutdown(ctx context.Context, orderly bool) error {
	if ctx.Err() != nil { // the caller is not waiting, but the shutdown must still be graceful
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
	}
	defer n.names.Close()
	s := &n.stopping.steps
	if n.own != nil {
		const timeout = lease.MaxHandoverTimeout + stepTimeout
		s.runFor("the application's sessions to close", timeout, func() error {
			n.own.Close(ctx, orderly)
			return nil
		})
	}
	n.stop()
	return n.backend.shutdown(ctx, s, orderly)
}

// shutdownState ensures that a node shuts down only once, and holds the result.
type shutdownState struct {
	once  sync.Once
	done  chan struct{} // closed when the shutdown has finished
	err   error         // set before done is closed
	steps shutdownSteps
}

// run starts the shutdown function in the background on the first call. Every call waits until that
// function has returned or ctx is done.
func (s *shutdownState) run(ctx context.Context, member string, shut func() error) error {
	s.once.Do(func() {
		go func() { // not joined if ctx is done first, because a step may hang indefinitely
			defer close(s.done)
			s.err = shut()
		}()
	})
	select {
	case <-s.done:
		return s.err
	default:
	}
	select {
	case <-s.done:
		return s.err
	case <-ctx.Done():
		return fmt.Errorf("coord: stop member %s: %w: %s: %w", member, ErrStillStopping,
			s.steps.String(), ctxerr.Of(ctx))
	}
}

// shutdownSteps runs the steps of a shutdown and tracks which of them are still running.
type shutdownSteps struct {
	all  sync.WaitGroup
	mu   sync.Mutex
	open []string // names of the running steps; guarded by mu
	last string   // name of the most recently started step; guarded by mu
	errs []error  // guarded by mu
}

func (s *shutdownSteps) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) == 0 { // the shutdown is between two steps
		return "waiting for " + cmp.Or(s.last, "the shutdown to begin")
	}
	return "waiting for " + strings.Join(s.open, ", ")
}

// run starts f as a named shutdown step, and waits at most stepTimeout for it. The later steps must
// run even if f hangs; otherwise a member with a stalled disk would stay active in the cluster.
func (s *shutdownSteps) run(what string, f func() error) { s.runFor(what, stepTimeout, f) }

// runFor is like run, but with a custom timeout.
func (s *shutdownSteps) runFor(what string, most time.Duration, f func() error) {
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

// wait blocks until all steps have finished, and returns their joined errors.
func (s *shutdownSteps) wait() error {
	s.all.Wait()
	return errors.Join(s.errs...)
}

// transferLeadership returns once another member serves as the leader, if this one did.
func (m *member) transferLeadership(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	led := m.strong.Leads()
	if err := m.strong.Handover(ctx); err != nil {
		m.log.Warn("leadership transfer failed during shutdown; the remaining voters will hold an election", "err", err)
	} else if led && m.agents != nil && m.agents.Agents() > 0 {
		// Handover returns when the election begins, and a strong read when it has ended.
		_, _ = m.strong.Read(ctx, tiers.Query{Path: "/", Want: tiers.WantNothing, Fresh: true})
	}
}

// shutdown stops the components that openMember started, in reverse order.
func (m *member) shutdown(ctx context.Context, s *shutdownSteps, orderly bool) error {
	step := s.run
	quiet := func(f func()) func() error { return func() error { f(); return nil } }
	m.departures.Add(1)
	if orderly { // first, because reconnecting agents would delay the election
		step("the leadership transfer to finish", quiet(func() { m.transferLeadership(ctx) }))
	}
	if m.agents != nil { // the agents fail over to other members
		step("the agent connections to close", m.agents.Close)
		m.stopCountingWatches()
	}
	// This step follows the last write of a client, and needs a member that still serves its peers.
	if timeout := m.closeHandoverTimeout(ctx); orderly && timeout > 0 {
		s.runFor("another member to receive the znodes of eventual routes", timeout+stepTimeout,
			func() error { return m.handOverAtClose(ctx, timeout) })
	}
	if m.stop != nil {
		m.stop()
	}
	step("the disk, to save the member's state", quiet(m.work.Wait))
	if orderly {
		// Save the feature level, because the member may be restarted with a different release.
		step("the disk, to save the feature level", quiet(m.upgrader.RecordLevel))
		step("the other members to learn which sessions were hosted here", quiet(func() {
			ctx, cancel := context.WithTimeout(ctx, sessionReportTimeout)
			defer cancel()
			m.peers.Farewell(ctx, m.sessions)
		}))
	}
	if m.sessions != nil {
		step("the session table to close", quiet(m.sessions.Stop))
	}
	if m.validating != nil {
		m.cfg.turns.SetValidates(nil) // a node with Role Auto outlives its member
	}
	if m.peers != nil {
		step("session handovers", m.peers.Close)
	}
	// Peers send no requests to a member that does not answer their handshake, so keep answering
	// handshakes until the sessions have been handed over.
	if m.greeter != nil {
		step("requests from other members to finish", m.greeter.Close)
	}
	if m.eventual != nil {
		if orderly {
			step("the gossip announcement of this member's shutdown", quiet(func() {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				if err := m.eventual.Leave(ctx); err != nil {
					m.log.Warn("failed to notify other members of this member's shutdown",
						"err", err)
				}
			}))
		}
		step("the eventual tier to stop", m.eventual.Close)
	}
	if m.strong != nil {
		step("the strong tier to stop", m.strong.Close)
	}
	if m.port != nil {
		step("the peer port to close", m.port.Close)
	}
	err := s.wait()
	if m.dir != nil { // unlock the directory last, because a stalled step may still write to it
		err = errors.Join(err, m.dir.Close())
	}
	return err
}
