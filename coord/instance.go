package coord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/agentconn"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/remote"
)

// instance is a node of a fleet. Its program always uses the cluster as an agent does, so it
// notices nothing when the instance takes over a vote or gives it away: then a member runs beside,
// or not.
type instance struct {
	*agentNode
	cfg    Config // as it was told, for members; Name and Bind are the instance's own
	log    *slog.Logger
	dir    *instanceDir
	dialer *peernet.Port
	near   *neighbours
	seeds  *seedResolver

	handover handover

	running context.Context // ends when the stop begins
	stop    context.CancelFunc
	work    sync.WaitGroup
	tasks   chan task // for run; capacity 1

	mu    sync.Mutex
	lobby *lobby   // guarded by mu; nil while a member runs
	voter *voting  // guarded by mu; nil while none does
	at    net.Addr // where the others reach it; guarded by mu
}

var _ part = (*instance)(nil)

// task has an instance take a vote.
type task struct {
	founders []fleet.Founder // of a new cluster; empty: join
	join     []string        // members of the cluster
}

// voting is the member that an instance runs while it has a vote.
type voting struct {
	member  *member
	steward *steward
	stop    context.CancelFunc // ends the steward
	work    sync.WaitGroup
}

// openInstance completes cfg, and starts an instance. With an error, what it returns is to be shut.
func openInstance(ctx context.Context, cfg *Config) (*instance, error) {
	i := &instance{agentNode: &agentNode{cfg: cfg}, cfg: *cfg, tasks: make(chan task, 1)}
	i.running, i.stop = context.WithCancel(context.Background())
	if err := cfg.complete(); err != nil {
		return i, err
	}
	i.log, i.cfg.Logger, i.cfg.Network = cfg.Logger, cfg.Logger, cfg.Network
	var err error
	if i.dir, err = openInstanceDir(cfg.Dir, cfg.Name); err != nil {
		return i, err
	}
	state := i.dir.get()
	cfg.Name = state.Name
	i.cfg.Name, i.cfg.Role, i.cfg.BootstrapExpect = state.Name, Voter, 0
	i.cfg.Dir = filepath.Join(cfg.Dir, memberFolder)
	dialer, who, err := cfg.dialer()
	if err != nil {
		return i, err
	}
	i.dialer, i.seeds = dialer, newSeedResolver(cfg)
	i.near = &neighbours{instance: i, told: cfg}
	if state.Votes {
		err = i.openMember(ctx, task{founders: state.Founders, join: state.Members})
	} else {
		err = i.openLobby()
	}
	if err != nil {
		return i, err
	}
	err = i.connect(dialer, agentconn.Config{
		Identity: who, Find: i.near.members, KnownMembers: state.Members,
		Pins: func(stored remote.PinStore) remote.PinStore { return instancePins{stored, i.dir} },
	})
	if err != nil {
		return i, err
	}
	for _, run := range []func(context.Context){i.run, i.near.run, i.seeds.run} {
		i.work.Go(func() { run(i.running) })
	}
	return i, nil
}

// now returns the member that runs, if there is one.
func (i *instance) now() *voting {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.voter
}

func (i *instance) member() *member {
	if v := i.now(); v != nil {
		return v.member
	}
	return nil
}

// lobby is where an instance without a vote is reached: by the leader, which may want it to take
// one, by new instances, and by agents, which it sends on to members.
type lobby struct {
	port   *peernet.Port
	server *peernet.Server
	agents *remote.Redirect
}

func (i *instance) openLobby() error {
	keys, err := i.cfg.keys()
	if err != nil {
		return err
	}
	certificates, err := i.cfg.TLS.open(true, i.log)
	if err != nil {
		return err
	}
	port, err := peernet.Open(i.cfg.Network, i.cfg.Bind, peernet.Options{
		Keys: keys, Certificates: certificates, Mixed: i.cfg.TLS.Optional, Logger: i.log,
		Only: []peernet.Protocol{peernet.Hello, peernet.Agents},
	})
	if err != nil {
		return fmt.Errorf("coord: %w", err)
	}
	if err := i.settleAt(port.Addr()); err != nil {
		return errors.Join(err, port.Close())
	}
	l := &lobby{
		port: port, server: peernet.Serve(port.Listener(peernet.Hello), i.methods(), i.log),
		agents: remote.SendOn(port.Listener(peernet.Agents), i.near.members),
	}
	i.mu.Lock()
	i.lobby = l
	i.mu.Unlock()
	return nil
}

// settleAt keeps the port that was taken first.
func (i *instance) settleAt(addr net.Addr) (err error) {
	i.mu.Lock()
	i.at = addr
	i.mu.Unlock()
	host, port, err := net.SplitHostPort(i.cfg.Bind)
	if _, taken, _ := net.SplitHostPort(addr.String()); err == nil && port == "0" {
		i.cfg.Bind = net.JoinHostPort(host, taken)
	}
	if i.cfg.Advertise == "" {
		i.cfg.Advertise, err = advertised(addr.String())
	}
	return err
}

func (l *lobby) close() error {
	if l == nil {
		return nil
	}
	return errors.Join(l.agents.Close(), l.server.Close(), l.port.Close())
}

func (i *instance) closeLobby() error {
	i.mu.Lock()
	l := i.lobby
	i.lobby = nil
	i.mu.Unlock()
	return l.close()
}

// methods are those that instances call, wherever they are reached.
func (i *instance) methods() map[byte]peernet.Method {
	return map[byte]peernet.Method{
		peerrpc.MethodStatus:  {Handle: i.near.handleCard},
		peerrpc.MethodPaxos:   {Handle: i.near.handleVow},
		peerrpc.MethodRecruit: {Handle: i.handleVote},
	}
}

// openMember starts the member of memberFolder.
func (i *instance) openMember(ctx context.Context, t task) error {
	cfg := i.cfg
	cfg.Join, cfg.fleet = slices.Clone(t.join), &fleetPart{t.founders, i.methods()}
	for _, f := range t.founders {
		cfg.Join = append(cfg.Join, f.Address)
	}
	m, err := openMember(ctx, &cfg)
	if err != nil {
		return errors.Join(err, m.shut(ctx, new(steps), false))
	}
	if err := i.settleAt(m.port.Addr()); err != nil {
		return errors.Join(err, m.shut(ctx, new(steps), false))
	}
	v := &voting{member: m, steward: newSteward(i, m)}
	running, stop := context.WithCancel(context.Background())
	v.stop = stop
	for _, run := range []func(context.Context){
		v.steward.run, v.steward.announce, v.steward.runCensus,
	} {
		v.work.Go(func() { run(running) })
	}
	i.mu.Lock()
	i.voter = v
	i.mu.Unlock()
	return nil
}

// assign has this instance become a member, once note has made its reason durable.
func (i *instance) assign(t task, note func(*instanceState) error) error {
	begins := false
	var refused error
	err := i.dir.update(func(s *instanceState) bool {
		// Checked under the directory's lock, so that a shutdown sees every accepted vote.
		if i.running.Err() != nil || i.handover.stopping() {
			refused = fmt.Errorf("instance %s is stopping", s.Name)
			return false
		}
		if s.Votes {
			return false // it is one, or is about to be
		}
		refused = note(s)
		begins = refused == nil
		s.Votes = begins
		return begins
	})
	if begins && err == nil {
		i.tasks <- t // there is room: run has done the last one, or Votes would be set
	}
	return errors.Join(refused, err)
}

// voteCall asks an instance to take a vote in a cluster.
type voteCall struct {
	Cluster string   `json:"cluster"`
	Members []string `json:"members"`
}

// handleVote answers the leader.
func (i *instance) handleVote(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var q voteCall
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("malformed vote: %w", err)
	}
	return nil, i.assign(task{join: q.Members}, func(s *instanceState) error {
		if s.Cluster != "" && s.Cluster != q.Cluster {
			return ErrOtherCluster
		}
		s.Cluster, s.Members = q.Cluster, q.Members
		return nil
	})
}

// lookEvery is how often an instance looks whether its member is still wanted.
const lookEvery = 200 * time.Millisecond

// run takes over votes, and gives up those that were taken away.
func (i *instance) run(ctx context.Context) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		v := i.now()
		look := tick.C
		if v == nil {
			look = nil
		}
		select {
		case <-ctx.Done():
			return
		case t := <-i.tasks:
			i.take(ctx, t)
		case <-look:
			i.recordCluster(v.member)
			if v.unwanted() {
				i.drop(ctx, v)
			}
		}
	}
}

// recordCluster persists the member's cluster ID and peers, so that the instance rejoins that
// cluster, and never bootstraps another, after it has lost its vote or its member directory.
func (i *instance) recordCluster(m *member) {
	cluster := m.affiliation.ClusterID()
	if cluster == "" {
		return
	}
	var addrs []string
	for _, x := range m.roster.Members() {
		if x.Role != "" && len(addrs) < maxMembers {
			addrs = append(addrs, x.Address)
		}
	}
	leader, _ := m.strong.Leader()
	err := i.dir.update(func(s *instanceState) bool {
		if len(addrs) == 0 || leader == "" && len(s.Members) > 0 {
			addrs = s.Members // without a leader, the configuration may be outdated
		}
		changed := s.Cluster != cluster || s.Founders != nil || !slices.Equal(s.Members, addrs)
		s.Cluster, s.Members, s.Founders = cluster, addrs, nil
		return changed
	})
	if err != nil {
		i.log.Debug("failed to record the cluster; retrying", "instance", i.cfg.Name, "err", err)
	}
}

// answerTime is how long whoever asked for a task has to hear that it is done, before the address
// is closed for a moment.
const answerTime = 20 * time.Millisecond

// take makes this instance a member, which gets a vote when it has caught up.
func (i *instance) take(ctx context.Context, t task) {
	if i.now() != nil {
		return
	}
	select {
	case <-time.After(answerTime):
	case <-ctx.Done():
	}
	err := i.closeLobby()
	if err == nil {
		err = os.RemoveAll(i.cfg.Dir) // of an earlier vote
	}
	if err == nil {
		err = i.openMember(ctx, t)
	}
	if err == nil {
		i.log.Info("takes over a vote", "instance", i.cfg.Name)
		return
	}
	if ctx.Err() == nil {
		i.log.Warn("could not take over a vote", "instance", i.cfg.Name, "err", err)
	}
	i.goBack(ctx)
}

// drop ends the member.
func (i *instance) drop(ctx context.Context, v *voting) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	i.mu.Lock()
	i.voter = nil
	i.mu.Unlock()
	if err := v.shut(ctx, new(steps), true); err != nil {
		i.log.Warn("the member of this instance has not ended well", "instance", i.cfg.Name, "err", err)
	}
	i.log.Info("another instance has the vote that this one had", "instance", i.cfg.Name)
	i.goBack(ctx)
}

// goBack makes this an instance without a vote.
func (i *instance) goBack(ctx context.Context) {
	for {
		err := i.dir.clearVote()
		if err == nil {
			err = i.openLobby()
		}
		if err == nil {
			return
		}
		i.log.Warn("this instance can't be reached by the others; trying again",
			"instance", i.cfg.Name, "err", err)
		select {
		case <-i.running.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// unjoinedFor is how long a member may wait to be taken in.
const unjoinedFor = 2 * time.Minute

// unwanted tells whether the cluster has taken the member out, or has never taken it in.
func (v *voting) unwanted() bool {
	m := v.member
	leader, _ := m.strong.Leader() // known while the first snapshot is still being received
	return m.removal.Err() != nil ||
		leader == "" && len(m.strong.Servers()) == 0 && time.Since(m.opened) > unjoinedFor
}

func (v *voting) shut(ctx context.Context, s *steps, orderly bool) error {
	v.stop()
	v.work.Wait()
	return v.member.shut(ctx, s, orderly)
}

func (i *instance) addr() net.Addr {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.at
}

func (i *instance) readyErr() error {
	err := i.agentNode.readyErr()
	if err == nil {
		return nil
	}
	if m := i.member(); m != nil && m.readyErr() != nil {
		return m.readyErr()
	}
	if waits := i.near.awaited(); waits != "" {
		return errors.New(waits)
	}
	return err
}

// status is the member's while this instance has a vote.
func (i *instance) status() Status {
	if m := i.member(); m != nil {
		return m.status()
	}
	s := i.agentNode.status()
	s.Address = i.cfg.Advertise
	if err := i.readyErr(); err != nil {
		s.Reason = err.Error()
	}
	return s
}

// shut gives the vote away, if that is possible, and stops.
func (i *instance) shut(ctx context.Context, s *steps, orderly bool) error {
	i.agentNode.disconnect(s)
	if i.near != nil && orderly {
		i.handOver(ctx, s)
	}
	i.stop()
	s.run("the tasks of the instance", func() error { i.work.Wait(); return nil })
	s.run("the address of the instance", i.closeLobby)
	var err error
	if v := i.now(); v != nil {
		err = v.shut(ctx, s, orderly)
	} else {
		err = s.wait()
	}
	return errors.Join(err, i.dir.close())
}

// instancePins pins the connection of a Role: Auto instance to the cluster that the instance has
// founded or joined, unless the connection has saved a pin of its own.
type instancePins struct {
	remote.PinStore

	dir *instanceDir
}

func (p instancePins) LoadPin() (cluster string, members []string) {
	cluster, members = p.PinStore.LoadPin()
	// A voter must use the cluster of its own member.
	if s := p.dir.get(); s.Cluster != "" && (cluster == "" || s.Votes && cluster != s.Cluster) {
		return s.Cluster, s.Members
	}
	return cluster, members
}
