package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/sys/freespace"
)

// memberStopTimeout limits the shutdown of a member whose vote has moved to another instance.
const memberStopTimeout = 15 * time.Second

// Instance is one process of a fleet. It starts a member when it is given a vote, and stops the
// member when the vote moves elsewhere.
//
// Call Open and then Start. To shut down, call BeginHandover (unless aborting), Stop, Wait,
// CloseListener and StopAutopilot in this order. They are separate so that the caller can limit
// the time for each.
type Instance struct {
	cfg    Config
	name   string
	log    *slog.Logger
	dir    *Dir
	dialer *peernet.Port
	peers  *exchange
	seeds  *seedResolver

	handover handover
	// awaitsSpace is set while the instance has a vote, but a full disk keeps its member from
	// starting.
	awaitsSpace atomic.Bool
	wasMissing  atomic.Bool // problem has last found a file missing

	running     context.Context // canceled by Stop
	stop        context.CancelFunc
	work        sync.WaitGroup
	assignments chan assignment // to run; capacity 1

	mu       sync.Mutex     // guards the fields below
	listener io.Closer      // nil while a member runs
	voter    *runningMember // nil while no member runs
	// lastProblem is the problem that the previous member had when it was stopped, at lastStopped.
	lastProblem string
	lastStopped time.Time
}

// assignment instructs an instance to start a member.
type assignment struct {
	founders []Founder // the voters of a new cluster, if any
	join     []string  // members of an existing cluster
}

// runningMember is an instance's member with its autopilot.
type runningMember struct {
	member    Member
	autopilot *autopilot
	stop      context.CancelFunc // stops the autopilot
	work      sync.WaitGroup
}

// NewInstance returns an instance that is not listening yet.
func NewInstance(c Config) *Instance {
	i := &Instance{
		cfg: c, name: c.Dir.State().Name, log: c.Logger, dir: c.Dir, dialer: c.Dialer,
		seeds: newSeedResolver(&c), assignments: make(chan assignment, 1),
	}
	i.running, i.stop = context.WithCancel(context.Background())
	i.peers = newExchange(i)
	return i
}

// Open restarts the member if the instance had a vote, and otherwise starts listening.
//
// If the member cannot start on a full disk, the instance listens too, and retries after Start. It
// keeps its vote and its data meanwhile, because the cluster may still need them.
func (i *Instance) Open(ctx context.Context) error {
	if err := i.checkReleases(ctx); err != nil {
		return err
	}
	if !i.dir.State().Votes {
		return i.listen()
	}
	err := i.restartMember(ctx)
	if freespace.IsFull(err) {
		i.log.Error("this instance's member cannot start on a full disk; running as an agent until there is space",
			"instance", i.name, "err", err)
		i.awaitsSpace.Store(true)
		return i.listen()
	}
	return err
}

// restartMember starts the member of an instance that has had a vote since before Open.
func (i *Instance) restartMember(ctx context.Context) error {
	state := i.dir.State()
	err := i.startMember(ctx, assignment{founders: state.Founders, join: state.Members})
	if err == nil {
		i.recordCluster(i.Member()) // after a recovery, the agent connection needs the new ID
	}
	return err
}

// restartInterval is how often an instance tries to start a member that needs disk space.
const restartInterval = 5 * time.Second

// awaitSpace retries restartMember while awaitsSpace is set, until ctx is canceled.
func (i *Instance) awaitSpace(ctx context.Context) {
	for i.awaitsSpace.Load() && retry.Sleep(ctx, restartInterval) == nil {
		if i.handover.stopping() {
			return
		}
		err := i.CloseListener()
		if err == nil {
			err = i.restartMember(ctx)
		}
		if err == nil {
			i.log.Info("this instance's member has started", "instance", i.name)
			i.awaitsSpace.Store(false)
			return
		}
		if !freespace.IsFull(err) && ctx.Err() == nil {
			i.log.Warn("this instance's member failed to start; will retry",
				"instance", i.name, "err", err)
		}
		i.resumeListening()
	}
}

// Start starts the goroutines that send the instance's status to the leader, and that start a
// member when the instance is chosen as a voter.
func (i *Instance) Start() {
	for _, run := range []func(context.Context){i.run, i.peers.run} {
		i.work.Go(func() { run(i.running) })
	}
}

// Stop cancels the goroutines of Start. The instance then refuses to become a voter.
func (i *Instance) Stop() { i.stop() }

// Wait returns when the goroutines of Start have exited.
func (i *Instance) Wait() { i.work.Wait() }

// CloseListener closes the listener of an instance without a vote, if it is open.
func (i *Instance) CloseListener() error {
	i.mu.Lock()
	l := i.listener
	i.listener = nil
	i.mu.Unlock()
	if l == nil {
		return nil
	}
	return l.Close()
}

// StopAutopilot stops the autopilot and returns its member, which the caller must shut down, or nil
// if no member is running. wait returns when the autopilot has exited. Changing the voters and
// joining a silent member cannot be canceled, so that can take until the member shuts down.
func (i *Instance) StopAutopilot() (m Member, wait func()) {
	v := i.current()
	if v == nil {
		return nil, func() {}
	}
	v.stop()
	return v.member, v.work.Wait
}

func (v *runningMember) stopAutopilot() {
	v.stop()
	v.work.Wait()
}

// current returns the running member and its autopilot, or nil.
func (i *Instance) current() *runningMember {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.voter
}

// Member returns the running member, or nil.
func (i *Instance) Member() Member {
	if v := i.current(); v != nil {
		return v.member
	}
	return nil
}

// problemMemory is how long an instance keeps reporting the problem for which it has lost its vote,
// if that problem shows only while a member runs. Two such instances would otherwise replace each
// other continuously.
const problemMemory = time.Minute

// problem returns the reason why the instance is not, or would not be, a healthy voter, or "".
func (i *Instance) problem() string {
	err := i.dir.files.CheckAll()
	switch was := i.wasMissing.Swap(err != nil); {
	case err != nil && !was:
		i.log.Error("this instance cannot vote until its files are back", "instance", i.name, "err", err)
	case err == nil && was:
		i.log.Info("this instance's files are back", "instance", i.name)
	}
	if err != nil {
		return "disk: " + err.Error()
	}
	i.mu.Lock()
	v, last, stopped := i.voter, i.lastProblem, i.lastStopped
	i.mu.Unlock()
	switch {
	case v != nil:
		return v.member.Problem()
	case last != "" && time.Since(stopped) < problemMemory:
		return last
	}
	return i.cfg.Host.Problem()
}

// MissingErr returns an error if one of the instance's own files was missing at the last check.
func (i *Instance) MissingErr() error {
	if err := i.dir.files.Err(); err != nil {
		return fmt.Errorf("this instance cannot vote until its files are back: %w", err)
	}
	return nil
}

// MemberAddresses returns the addresses at which the cluster's members may be running.
func (i *Instance) MemberAddresses() []string { return i.peers.members() }

// Status returns the status that the instance sends to its peers.
func (i *Instance) Status() Status { return i.peers.status() }

// WaitingFor describes what prevents the bootstrap of the first cluster. It returns "" if a cluster
// exists.
func (i *Instance) WaitingFor() string { return i.peers.waitingFor() }

func (i *Instance) listen() error {
	l, err := i.cfg.Host.Listen(i.methods(), i.peers.members)
	if err != nil {
		return err
	}
	i.mu.Lock()
	i.listener = l
	i.mu.Unlock()
	return nil
}

// methods returns the methods that an instance serves, with or without a member.
func (i *Instance) methods() map[byte]peernet.Method {
	return map[byte]peernet.Method{
		peerrpc.MethodStatus:  {Handle: i.peers.handleStatus},
		peerrpc.MethodPaxos:   {Handle: i.peers.handlePaxos},
		peerrpc.MethodRecruit: {Handle: i.handleRecruit},
	}
}

// startMember starts the member in MemberDir, and its autopilot.
func (i *Instance) startMember(ctx context.Context, t assignment) error {
	if err := i.dir.files.CheckAll(); err != nil { // the member would recreate the directory
		return err
	}
	c := &MemberConfig{
		Dir: i.dir.memberPath(), Join: slices.Clone(t.join), Founders: t.founders,
		Methods: i.methods(), UpgradeWaits: i.upgradeWaits, Stopping: i.handover.stopping,
		HandoverPending: i.HandoverPending, Files: &i.dir.files,
	}
	for _, f := range t.founders {
		c.Join = append(c.Join, f.Address)
	}
	m, err := i.cfg.Host.StartMember(ctx, c)
	if err != nil {
		return err
	}
	v := &runningMember{member: m, autopilot: newAutopilot(i, m)}
	running, stop := context.WithCancel(context.Background())
	v.stop = stop
	for _, run := range []func(context.Context){
		v.autopilot.run, v.autopilot.announce, v.autopilot.runCensus,
	} {
		v.work.Go(func() { run(running) })
	}
	i.mu.Lock()
	i.voter = v
	i.mu.Unlock()
	return nil
}

// assign durably records that this instance is to become a voter, and tells the run goroutine to
// start its member. The prepare callback may update the state in the same write, or decline by
// returning an error.
func (i *Instance) assign(t assignment, prepare func(*State) error) error {
	begins := false
	var refused error
	err := i.dir.Update(func(s *State) bool {
		// Check for a shutdown under the directory's lock, so that the instance cannot agree to
		// become a voter unnoticed by that shutdown.
		if i.running.Err() != nil || i.handover.stopping() {
			refused = fmt.Errorf("instance %s is stopping", s.Name)
			return false
		}
		if s.Votes {
			return false // the member is running or starting
		}
		refused = prepare(s)
		begins = refused == nil
		s.Votes = begins
		return begins
	})
	if begins && err == nil {
		i.assignments <- t // never blocks: Votes stays set until run has taken the previous one
	}
	return errors.Join(refused, err)
}

// recruitRequest is the JSON request of peerrpc.MethodRecruit, by which the leader asks an instance
// to become a voter.
type recruitRequest struct {
	Cluster string   `json:"cluster"`
	Members []string `json:"members"`
}

// handleRecruit serves peerrpc.MethodRecruit.
func (i *Instance) handleRecruit(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var q recruitRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("malformed vote: %w", err)
	}
	return nil, i.assign(assignment{join: q.Members}, func(s *State) error {
		if s.Cluster != "" && s.Cluster != q.Cluster {
			return membership.ErrOtherCluster
		}
		s.Cluster, s.Members = q.Cluster, q.Members
		return nil
	})
}

// memberCheckInterval is how often an instance checks whether the cluster still needs its member.
const memberCheckInterval = 200 * time.Millisecond

// run starts and stops the member as votes are assigned and removed, until ctx is canceled.
func (i *Instance) run(ctx context.Context) {
	i.awaitSpace(ctx)
	tick := align.NewTicker(memberCheckInterval)
	defer tick.Stop()
	wasCopying := false
	for {
		v := i.current()
		check := tick.C
		if v == nil {
			check = nil
		}
		select {
		case <-ctx.Done():
			return
		case t := <-i.assignments:
			i.startVoting(ctx, t)
			wasCopying = true
		case <-check:
			i.recordCluster(v.member)
			isCopying := i.isCopying()
			if wasCopying && !isCopying { // stopping voters and deployments are waiting for this
				i.peers.reportSoon.Set()
			}
			wasCopying = isCopying
			if v.member.Removed() && i.awaitRecordsOfRemoved(ctx, v.member) || v.neverAdded() ||
				i.peers.isSuperseded() && v.member.Raft().Untouched() {
				i.stopVoting(ctx, v)
			}
		}
	}
}

// recordCluster persists the member's cluster ID and peers, so that the instance rejoins that
// cluster, and never bootstraps another, after it has lost its vote or its member directory.
func (i *Instance) recordCluster(m Member) {
	cluster := m.ClusterID()
	if cluster == "" {
		return
	}
	var addrs []string
	for _, x := range m.Roster().Members() {
		if x.Role != "" && len(addrs) < maxMembers {
			addrs = append(addrs, x.Address)
		}
	}
	leader, _ := m.Raft().Leader()
	err := i.dir.Update(func(s *State) bool {
		if len(addrs) == 0 || leader == "" && len(s.Members) > 0 {
			addrs = s.Members // without a leader, the configuration may be outdated
		}
		changed := s.Cluster != cluster || s.Founders != nil || !slices.Equal(s.Members, addrs)
		s.Cluster, s.Members, s.Founders = cluster, addrs, nil
		return changed
	})
	if err != nil {
		i.log.Debug("failed to save the cluster ID and member addresses; retrying",
			"instance", i.name, "err", err)
	}
}

// responseGrace is how long an instance that has agreed to become a voter keeps its listener open,
// so that its response reaches the caller.
const responseGrace = 20 * time.Millisecond

// startVoting replaces the listener with an empty member, which the leader promotes once it has
// caught up.
func (i *Instance) startVoting(ctx context.Context, t assignment) {
	if i.current() != nil {
		return
	}
	_ = retry.Sleep(ctx, responseGrace) // an accepted vote is taken even if ctx is canceled
	err := i.CloseListener()
	if err == nil {
		err = i.dir.files.CheckAll() // never delete data in another directory
	}
	if err == nil {
		err = os.RemoveAll(i.dir.memberPath()) // data from an earlier vote
	}
	if err == nil {
		err = i.startMember(ctx, t)
	}
	if err == nil {
		i.log.Info("this instance is becoming a voter", "instance", i.name)
		return
	}
	if ctx.Err() == nil {
		i.log.Warn("this instance failed to become a voter", "instance", i.name, "err", err)
	}
	i.resumeWithoutVote()
}

// stopVoting shuts the member down and resumes listening.
func (i *Instance) stopVoting(ctx context.Context, v *runningMember) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), memberStopTimeout)
	defer cancel()
	problem := v.member.Problem()
	if i.dir.files.CheckAll() != nil {
		problem = "" // the instance notices by itself when its files are back
	}
	i.mu.Lock()
	i.voter, i.lastProblem, i.lastStopped = nil, problem, time.Now()
	i.mu.Unlock()
	v.stopAutopilot()
	if err := v.member.Close(ctx); err != nil {
		i.log.Warn("this instance's member did not shut down cleanly",
			"instance", i.name, "err", err)
	}
	i.log.Info("another instance has replaced this instance as a voter", "instance", i.name)
	i.resumeWithoutVote()
	if i.cfg.Host.Problem() != "" { // the instance will notice when this problem ends
		i.mu.Lock()
		i.lastProblem = ""
		i.mu.Unlock()
	}
}

// resumeWithoutVote records that the instance has no vote, and reopens the listener.
func (i *Instance) resumeWithoutVote() {
	if err := i.dir.clearVote(); err != nil {
		i.log.Warn("failed to persist that this instance is no longer a voter", "err", err)
	}
	i.resumeListening()
}

// resumeListening reopens the listener. It retries until it succeeds or the instance stops.
func (i *Instance) resumeListening() {
	for {
		err := i.listen()
		if err == nil {
			return
		}
		i.log.Warn("failed to open this instance's peer port; will retry",
			"instance", i.name, "err", err)
		if retry.Sleep(i.running, time.Second) != nil {
			return
		}
	}
}

// joinTimeout is how long a new member waits to be added to the cluster.
const joinTimeout = 2 * time.Minute

// neverAdded reports whether the cluster has not added the member within joinTimeout.
func (v *runningMember) neverAdded() bool {
	m := v.member
	leader, _ := m.Raft().Leader() // known while the first snapshot is still being received
	return leader == "" && len(m.Raft().Servers()) == 0 && time.Since(m.Started()) > joinTimeout
}
