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
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

var (
	errNoLeader      = errors.New("no leader")
	errLeaderChanged = errors.New("the leader has changed")
	errClosed        = fmt.Errorf("strong tier: %w", tiers.ErrClosed)
)

// engine is raft, as all parts of the tier use it: the leader, the voters, and entries for the log.
// It knows none of the parts. Its methods may be called concurrently.
type engine struct {
	cfg     Config
	log     *slog.Logger
	raft    *raft.Raft    // set before started is closed
	started chan struct{} // raft's apply goroutine waits for it
	ended   chan struct{} // closed when raft has ended

	disk  *disk.Disk
	lead  *leadership
	peers *transport.Peers
	guard *campaignGuard // set before raft starts

	removed   atomic.Bool // this member is no part of the cluster any more; see SetRemoved
	reloading sync.Mutex  // held while raft's configuration is changed

	work sync.WaitGroup // the goroutines of the tier; Close waits for them
}

func newEngine(cfg Config) *engine {
	e := &engine{
		cfg: cfg, log: cfg.Logger, lead: newLeadership(),
		started: make(chan struct{}), ended: make(chan struct{}),
	}
	e.disk = disk.New(cfg.DiskDeadline, cfg.Logger, e.isReplaceableLeader)
	e.peers = transport.NewPeers(e.dialPeer)
	return e
}

// runs reports whether raft has started.
func (e *engine) isRunning() bool {
	select {
	case <-e.started:
		return true
	default:
		return false
	}
}

// isLeader reports whether raft leads here. It may be called before raft runs.
func (e *engine) isLeader() bool { return e.isRunning() && e.raft.State() == raft.Leader }

// replaceable reports whether this member leads and another one could. It may be called before raft
// runs.
func (e *engine) isReplaceableLeader() bool {
	if !e.isLeader() {
		return false
	}
	others, _ := e.voters()
	return len(others) > 0
}

// commitIndex returns raft's; 0 before raft runs.
func (e *engine) commitIndex() uint64 {
	if !e.isRunning() {
		return 0
	}
	return e.raft.CommitIndex()
}

// lastIndex returns the index of raft's last entry; 0 before raft runs.
func (e *engine) lastIndex() uint64 {
	select {
	case <-e.started:
		return e.raft.LastIndex()
	default:
		return 0
	}
}

func (e *engine) epoch() epoch {
	_, id := e.raft.LeaderWithID()
	return epoch{string(id), e.raft.CurrentTerm()}
}

// leads returns the term that this member leads and has started; 0: none.
func (e *engine) leaderTerm() uint64 {
	term := e.lead.startedTerm.Load()
	if term == 0 || e.raft.State() != raft.Leader || e.raft.CurrentTerm() != term {
		return 0
	}
	return term
}

// configuration returns the latest one that raft goes by; an empty one before there is any.
func (e *engine) configuration() raft.Configuration {
	f := e.raft.GetConfiguration()
	if f.Error() != nil {
		return raft.Configuration{}
	}
	return f.Configuration()
}

// voters returns the names of the other voters, and whether this member is one.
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

// commit puts a control entry into the log and waits until it is applied here. Leaders only.
func (e *engine) commit(x *tree.Entry) error {
	x.At = e.cfg.Clock().UnixMilli()
	b, err := encode(x, 0)
	if err != nil {
		return err
	}
	return e.await(e.raft.Apply(b, e.cfg.Patience))
}

// await returns the outcome of one of raft's futures. Raft bounds only how long a future waits to
// be taken; one that is taken may be lost, at the end of a leadership or of raft, and then nobody
// ever answers it. So this one waits for twice Config.Patience, and not beyond the end of raft:
// ErrUnknownOutcome then, as the entry may still be committed.
func (e *engine) await(f raft.Future) error { return e.awaitFor(f, 0) }

// awaitFor is await with a longer limit.
func (e *engine) awaitFor(f raft.Future, longer time.Duration) error {
	done := make(chan error, 1)
	e.bindToShutdown(f)
	go func() { done <- f.Error() }() // a lost one stays until the end of raft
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
			"strong: raft does not answer: %w", &tiers.UnknownOutcomeError{Cause: e.unavailable()},
		)
	}
}

// endsWithRaft makes a future end, at the latest, with raft. Raft forgets those of entries that are
// committed and wait to be applied when it shuts down. Its futures have a channel for that, which
// it sets for its own use only; where there is none, nothing is lost but a goroutine.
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

// reload changes raft's reloadable configuration.
func (e *engine) reload(change func(*raft.ReloadableConfig)) {
	e.reloading.Lock()
	defer e.reloading.Unlock()
	rc := e.raft.ReloadableConfig()
	change(&rc)
	if err := e.raft.ReloadConfig(rc); err != nil {
		e.log.Warn("raft keeps its configuration", "err", err)
	}
}

// address returns where a member is now; its address in raft's configuration is only a fallback, so
// that a cluster whose addresses all changed still finds itself.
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

// unavailable returns an ErrUnavailable that says why requests get no answer.
func (e *engine) unavailable() error {
	voters, self := e.voters()
	switch leader := e.epoch().leader; {
	case e.removed.Load():
		return fmt.Errorf(
			"%w: this member was removed from the cluster: ask another one", tiers.ErrUnavailable,
		)
	case len(voters) == 0 && !self:
		return fmt.Errorf("%w: this member does not belong to a cluster yet", tiers.ErrUnavailable)
	case e.disk.Damage() != nil:
		return fmt.Errorf("%w: %w", tiers.ErrUnavailable, e.disk.Damage())
	case diskTrouble(e.disk) != nil:
		return fmt.Errorf(
			"%w: the disk of this member is in trouble: %w: ask another one", tiers.ErrUnavailable,
			diskTrouble(e.disk),
		)
	case leader == "":
		return fmt.Errorf(
			"%w: no leader: a majority of the %d voters must reach each other",
			tiers.ErrUnavailable, len(voters)+boolInt(self),
		)
	default:
		return fmt.Errorf("%w: leader %s does not answer", tiers.ErrUnavailable, leader)
	}
}

// follows reports whether a member gets entries from this one as the leader of term.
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
