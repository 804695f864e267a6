package strong

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

var (
	errNoLeader      = errors.New("no leader")
	errLeaderChanged = errors.New("the leader has changed")
	errClosed        = fmt.Errorf("strong tier: %w", tiers.ErrClosed)
)

// engine wraps hashicorp/raft with the operations that all components of the tier share: querying
// the leader and the voters, and committing entries. It does not depend on the components. It is
// safe for concurrent use.
type engine struct {
	cfg     Config
	log     *slog.Logger
	raft    *raft.Raft    // set before started is closed
	started chan struct{} // closed once raft is set; the FSM waits for it
	ended   chan struct{} // closed after Raft has shut down

	disk      *disk.Disk
	lead      *leadership
	peers     *transport.Peers
	lag       *lagMonitor
	detector  *detector
	view      peerView
	estimates estimates
	outages   outages
	quorums   quorumHistory
	guard     *campaignGuard // set before Raft starts
	// diverged returns an error if this member is quarantined; see quarantine.
	diverged func() error
	// restoring reports whether a restore is staged, which a change of the leader would discard.
	restoring func() bool
	// level implements Tier.Level.
	level func() Level

	paused     atomic.Pointer[chan struct{}] // set during a leadership transfer; see pauseAppends
	lastAppend atomic.Pointer[time.Time]     // when appendEntry last proposed an entry
	appended   atomic.Int64                  // the total size of the entries that it has proposed

	resigned  atomic.Pointer[time.Time] // when monitorCommits last made this member step down
	removed   atomic.Bool               // the member was removed from the cluster; see SetRemoved
	reloading sync.Mutex                // serializes updates of Raft's reloadable configuration

	work sync.WaitGroup // tracks the tier's goroutines, which Close waits for
}

func newEngine(cfg Config) *engine {
	e := &engine{
		cfg: cfg, log: cfg.Logger, lead: newLeadership(), view: peerView{byName: make(map[string]*peer)},
		detector: newDetector(cfg.Heartbeat, cfg.MaxHeartbeat, time.Now()),
		started:  make(chan struct{}), ended: make(chan struct{}),
		diverged: func() error { return nil }, restoring: func() bool { return false },
		level: func() Level { return OldestLevel },
	}
	e.disk = disk.New(cfg.DiskDeadline, cfg.Logger, e.isReplaceableLeader)
	e.disk.Files = cfg.Files
	e.peers = transport.NewPeers(e.dialPeer)
	return e
}

// isRunning reports whether Raft has started.
func (e *engine) isRunning() bool {
	select {
	case <-e.started:
		return true
	default:
		return false
	}
}

// isLeader reports whether this member is the Raft leader. It may be called before Raft starts.
func (e *engine) isLeader() bool { return e.isRunning() && e.raft.State() == raft.Leader }

// currentTerm returns Raft's current term, or 0 before Raft starts.
func (e *engine) currentTerm() uint64 {
	if !e.isRunning() {
		return 0
	}
	return e.raft.CurrentTerm()
}

// commitIndex returns Raft's commit index, or 0 before Raft starts.
func (e *engine) commitIndex() uint64 {
	if !e.isRunning() {
		return 0
	}
	return e.raft.CommitIndex()
}

// lastIndex returns the index of the last Raft log entry, or 0 before Raft starts.
func (e *engine) lastIndex() uint64 {
	if !e.isRunning() {
		return 0
	}
	return e.raft.LastIndex()
}

func (e *engine) epoch() epoch {
	_, id := e.raft.LeaderWithID()
	return epoch{string(id), e.raft.CurrentTerm()}
}

// leaderTerm returns the current term if this member is the leader and has applied the first entry
// of that term. Otherwise, and during a quarantine, it returns 0.
func (e *engine) leaderTerm() uint64 {
	term := e.lead.startedTerm.Load()
	if term == 0 || e.raft.State() != raft.Leader || e.raft.CurrentTerm() != term ||
		e.diverged() != nil {
		return 0
	}
	return term
}

// configuration returns the latest Raft configuration, which is empty until the member belongs to a
// cluster.
func (e *engine) configuration() raft.Configuration {
	f := e.raft.GetConfiguration()
	if f.Error() != nil {
		return raft.Configuration{}
	}
	return f.Configuration()
}

// voters returns the names of the other voters and reports whether this member is a voter.
func (e *engine) voters() (others []string, self bool) {
	for _, name := range votersOf(e.configuration()) {
		if name == e.cfg.Name {
			self = true
		} else {
			others = append(others, name)
		}
	}
	return others, self
}

// commit appends x to the Raft log and waits until this member has applied it. It must be called on
// the leader.
func (e *engine) commit(x *tree.Entry) error {
	if x.TermStart == nil {
		if err := e.awaitOldestLevel(); err != nil {
			return err
		}
	}
	x.At = e.cfg.Clock().UnixMilli()
	b, err := encode(x, 0)
	if err != nil {
		return err
	}
	return e.await(e.appendEntry(b))
}

// appendEntry proposes an encoded log entry. It blocks while appends are paused.
func (e *engine) appendEntry(b []byte) raft.ApplyFuture {
	if resumed := e.paused.Load(); resumed != nil {
		<-*resumed
	}
	e.lastAppend.Store(new(time.Now()))
	e.appended.Add(int64(len(b)))
	return e.raft.Apply(b, e.cfg.Patience)
}

// pauseAppends blocks appendEntry until resume is called. It returns false if appends are already
// paused.
func (e *engine) pauseAppends() (resume func(), ok bool) {
	resumed := make(chan struct{})
	if !e.paused.CompareAndSwap(nil, &resumed) {
		return nil, false
	}
	return func() {
		e.paused.Store(nil)
		close(resumed)
	}, true
}

// await waits for a Raft future and returns its error. hashicorp/raft's timeout covers only
// enqueueing, and a future can be lost when leadership changes or Raft shuts down. await therefore
// returns ErrRaftShutdown after a shutdown, and ErrUnknownOutcome after twice Config.Patience,
// because the entry may still be committed.
func (e *engine) await(f raft.Future) error { return e.awaitFor(f, 0) }

// awaitFor waits for a Raft future like await, but adds the given duration to the timeout.
func (e *engine) awaitFor(f raft.Future, longer time.Duration) error {
	done := make(chan error, 1)
	e.bindToShutdown(f)
	go func() { done <- f.Error() }() // if f is lost, this blocks until shutdown
	limit := time.NewTimer(2*e.cfg.Patience + longer)
	defer limit.Stop()
	select {
	case err := <-done:
		return err
	case <-e.ended:
		select {
		case err := <-done:
			return err
		default:
			return raft.ErrRaftShutdown
		}
	case <-limit.C:
		return fmt.Errorf(
			"strong: timed out waiting for Raft: %w",
			&tiers.UnknownOutcomeError{Cause: e.unavailable()},
		)
	}
}

// bindToShutdown makes f complete at the latest when Raft shuts down. At shutdown, hashicorp/raft
// abandons the futures of entries that are committed but not yet applied. Futures have a ShutdownCh
// field for this case, but the library sets it only for internal futures, so it is set here by
// reflection. If the field is missing, the only consequence is a leaked goroutine.
func (e *engine) bindToShutdown(f raft.Future) {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return
	}
	ended := reflect.ValueOf(e.ended)
	if c := v.Elem().FieldByName("ShutdownCh"); c.IsValid() && c.CanSet() &&
		c.Type() == ended.Type() &&
		c.IsNil() {
		c.Set(ended)
	}
}

// reload lets a callback modify Raft's reloadable configuration, and logs a failure to apply the
// result.
func (e *engine) reload(change func(*raft.ReloadableConfig)) {
	e.reloading.Lock()
	defer e.reloading.Unlock()
	rc := e.raft.ReloadableConfig()
	change(&rc)
	if err := e.raft.ReloadConfig(rc); err != nil {
		e.log.Warn("failed to update Raft's runtime settings", "err", err)
	}
}

// address returns the current network address of a member. The address in the Raft configuration is
// only a fallback, so that a cluster can reconnect even if all of its addresses have changed.
func (e *engine) address(name string) (string, error) {
	if a, ok := e.cfg.Resolve(name); ok {
		return a, nil
	}
	if f := e.raft.GetConfiguration(); f.Error() == nil {
		for _, s := range f.Configuration().Servers {
			if string(s.ID) == name {
				return transport.HostPort(s.Address), nil
			}
		}
	}
	return "", fmt.Errorf("strong: no address is known for member %s", name)
}

func (e *engine) dialPeer(ctx context.Context, name string) (net.Conn, error) {
	addr, err := e.address(name)
	if err != nil {
		return nil, err
	}
	return e.cfg.Port.DialMember(ctx, peernet.Strong, name, addr)
}

// unavailable returns an error that wraps ErrUnavailable and explains why this member cannot serve
// requests.
func (e *engine) unavailable() error {
	voters, self := e.voters()
	lag := e.lag.err()
	switch leader := e.epoch().leader; {
	case e.removed.Load():
		return fmt.Errorf(
			"%w: this member was removed from the cluster; use another member",
			tiers.ErrUnavailable,
		)
	case e.diverged() != nil:
		return e.diverged()
	case len(voters) == 0 && !self:
		return fmt.Errorf("%w: this member does not belong to a cluster yet", tiers.ErrUnavailable)
	case e.disk.Damage() != nil:
		return fmt.Errorf("%w: %w", tiers.ErrUnavailable, e.disk.Damage())
	case e.disk.Trouble() != nil:
		return fmt.Errorf(
			"%w: this member's disk is unhealthy: %w; use another member", tiers.ErrUnavailable,
			e.disk.Trouble(),
		)
	case lag != nil && leader != "":
		return fmt.Errorf("%w: %w; use another member", tiers.ErrUnavailable, lag)
	case leader == "":
		return fmt.Errorf(
			"%w: no leader: a majority of the %d voters must be reachable",
			tiers.ErrUnavailable, len(voters)+boolInt(self),
		)
	case e.level() < OldestLevel:
		return fmt.Errorf("%w: leader %s has not raised the cluster to feature level %d",
			tiers.ErrUnavailable, leader, OldestLevel)
	default:
		return fmt.Errorf("%w: leader %s is not responding", tiers.ErrUnavailable, leader)
	}
}

// unavailableAfter is like unavailable, but adds the error of the last attempt unless that only
// repeats that there is no leader.
func (e *engine) unavailableAfter(last error) error {
	if last.Error() == errNoLeader.Error() { // the error may come from another member
		return e.unavailable()
	}
	return fmt.Errorf("%w (%w)", e.unavailable(), last)
}

// replicatesTo reports whether this member is the leader in the given term and the member id is in
// its Raft configuration.
func (e *engine) replicatesTo(id raft.ServerID, term uint64) bool {
	<-e.started
	if e.raft.State() != raft.Leader || e.raft.CurrentTerm() != term {
		return false
	}
	return slices.ContainsFunc(
		e.configuration().Servers, func(s raft.Server) bool { return s.ID == id },
	)
}

func votersOf(c raft.Configuration) (names []string) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			names = append(names, string(s.ID))
		}
	}
	return names
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
