package watchers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/zk"
)

const (
	// expirySlack is the time that the cluster gets to expire a session after its timeout.
	expirySlack = 2 * time.Second
	// settleLimit is the time that the members get to agree on the clients' znodes before a fault.
	settleLimit = 20 * time.Second
)

// fault is a disturbance of the servers.
type fault struct {
	name string
	// apply causes the fault, and returns the time from which the delivery of the next change
	// counts. It may describe the fault in o, and leave servers stopped. It is nil for the control.
	apply func(ctx context.Context, m *measurement, writers *fleet, o *outcome) (time.Time, error)
}

// faultsOf returns the faults that apply to a system. Go clients have no agent process to crash.
func faultsOf(system string) []fault {
	control := fault{name: "None"}
	member, agent := fault{"Crash a member", crashMember}, fault{"Crash an agent", crashAgent}
	restart := fault{"Restart all members", restartMembers}
	switch system {
	case strata:
		return []fault{control, member, agent, restart}
	case goClients:
		return []fault{control, member, restart}
	}
	return nil
}

// crashMember kills the member that serves the most agents.
func crashMember(ctx context.Context, m *measurement, writers *fleet, o *outcome) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	agents := make([]int, voters)
	for i := range agents {
		var err error
		if agents[i], err = m.cluster.Agents(ctx, i); err != nil {
			return time.Time{}, err
		}
	}
	o.MovedAgents = slices.Max(agents)
	victim := slices.Index(agents, o.MovedAgents)
	if m.result.System == goClients {
		s, err := writers.status(query{Details: true})
		if err != nil {
			return time.Time{}, err
		}
		own := s.Members[cluster.MemberName(victim)]
		if own == 0 {
			return time.Time{}, fmt.Errorf("no writer uses member %d: %v", victim+1, s.Members)
		}
		o.MovedAgents -= own
	}
	var leader int
	err := m.poll(ctx, requestLimit, func() (obstacle string, err error) {
		if leader, err = m.cluster.Leader(ctx); err != nil {
			return err.Error(), nil
		}
		return "", nil
	})
	if err != nil {
		return time.Time{}, err
	}
	o.Leader = victim == leader
	m.logf("killing member %d; member %d leads, and the members serve %v agents", victim+1,
		leader+1, agents)
	at := time.Now()
	m.cluster.Kill(victim)
	return at, nil
}

// crashAgent kills the first agent. All agents have the same share of the clients.
func crashAgent(_ context.Context, m *measurement, _ *fleet, _ *outcome) (time.Time, error) {
	at := time.Now()
	m.cluster.Kill(voters)
	return at, nil
}

// restartMembers stops each member as soon as all servers are ready again. It returns before the
// last member is ready, so that the next change coincides with that member's failover.
func restartMembers(ctx context.Context, m *measurement, _ *fleet, _ *outcome) (time.Time, error) {
	var at time.Time
	for i := range voters {
		if err := m.restartStopped(ctx); err != nil {
			return at, err
		}
		m.logf("stopping member %d", i+1)
		at = time.Now()
		if err := m.cluster.Terminate(i); err != nil {
			return at, err
		}
	}
	return at, m.cluster.Restart(voters - 1)
}

// restartStopped starts the servers that a fault has stopped, and waits until all are ready.
func (m *measurement) restartStopped(ctx context.Context) error {
	for i := range m.cluster.PIDs() {
		if !m.cluster.Running(i) {
			m.logf("starting server %d again", i+1)
			if err := m.cluster.Restart(i); err != nil {
				return err
			}
		}
	}
	return m.cluster.Wait(ctx)
}

// measureFault applies a fault to a healthy cluster, and saves its outcome.
func (m *measurement) measureFault(ctx context.Context, f fault) error {
	if err := m.restartStopped(ctx); err != nil {
		return err
	}
	before, err := m.settledStatus(ctx)
	if err != nil {
		return err
	}
	// New writers are spread evenly, whatever the previous fault did: each agent has one.
	a := m.assignment(m.agents)
	a.Writers = true
	writers, err := startFleet(ctx, a, 1)
	if err != nil {
		return err
	}
	defer writers.stop()
	if err := m.awaitWrites(ctx, writers); err != nil {
		return err
	}
	m.logf("fault: %s", f.name)
	o, at := outcome{Fault: f.name}, time.Now()
	if f.apply != nil {
		if at, err = f.apply(ctx, m, writers, &o); err != nil {
			return err
		}
	}
	if err := m.measureRecovery(ctx, writers, at, &o); err != nil {
		return err
	}
	if f.apply != nil {
		m.outlastSessions(ctx, &o)
	}
	written, err := writers.status(query{})
	if err != nil {
		return err
	}
	o.Pause = written.Pause.Seconds()
	if err := m.countLosses(ctx, before, &o); err != nil {
		return err
	}
	m.logf("%+v", o)
	m.result.Faults = append(m.result.Faults, o)
	return m.save(m.result)
}

// measureRecovery writes a change, and waits until all clients have read it and all writers have
// resumed. A timeout is part of the outcome.
func (m *measurement) measureRecovery(
	ctx context.Context, writers *fleet, since time.Time, o *outcome,
) error {
	if _, err := m.writeChange(ctx); err != nil {
		return err
	}
	s, err := m.awaitChange(ctx, waitLimit)
	if err := m.tolerateTimeout(err); err != nil {
		return err
	}
	o.Unreached = m.watchers.clients - s.readersOf(m.change)
	if o.Unreached == 0 {
		o.Delivery = s.LastRead.Sub(since).Seconds()
		m.logf("the change reached every client after %.3f s", o.Delivery)
	}
	return m.tolerateTimeout(m.awaitWrites(ctx, writers))
}

func (m *measurement) tolerateTimeout(err error) error {
	if errors.Is(err, errTimeout) {
		m.logf("continuing: %v", err)
		return nil
	}
	return err
}

// awaitWrites waits until every writer has received another acknowledgement.
func (m *measurement) awaitWrites(ctx context.Context, writers *fleet) error {
	began := time.Now()
	return m.poll(ctx, waitLimit, func() (string, error) {
		s, err := writers.status(query{})
		if err != nil || s.OldestWrite.After(began) {
			return "", err
		}
		return fmt.Sprintf("a writer is blocked (last error %q)", s.LastError), nil
	})
}

// outlastSessions waits until any session that is no longer renewed must have expired. No condition
// can replace this wait, because an agent serves such a session until it expires.
func (m *measurement) outlastSessions(ctx context.Context, o *outcome) {
	wait := m.timeout + expirySlack
	m.logf("waiting %v for sessions to expire", wait)
	votersBefore, agentsBefore := m.usage()
	sleep(ctx, wait)
	votersAfter, agentsAfter := m.usage()
	o.MemberCores = (votersAfter.CPU - votersBefore.CPU).Seconds() / wait.Seconds()
	o.AgentCores = (agentsAfter.CPU - agentsBefore.CPU).Seconds() / wait.Seconds()
}

// settledStatus returns the clients' status once every member has all of their znodes. After
// settleLimit, it instead omits the znodes that an earlier fault has destroyed.
func (m *measurement) settledStatus(ctx context.Context) (s status, err error) {
	var lost map[string]bool
	err = m.poll(ctx, settleLimit, func() (string, error) {
		if s, err = m.watchers.status(query{Details: true}); err != nil {
			return "", err
		}
		if lost, err = m.lostClaims(ctx, s.Claims); err != nil || len(lost) == 0 {
			return "", err
		}
		return fmt.Sprintf("%d znodes are missing or have another owner", len(lost)), nil
	})
	if m.result.hasLosses() { // otherwise, the next outcome counts the znodes that stay lost
		maps.DeleteFunc(s.Claims, func(path string, _ int64) bool { return lost[path] })
	}
	return s, m.tolerateTimeout(err)
}

// countLosses compares the clients' sessions and znodes with those before the fault.
func (m *measurement) countLosses(ctx context.Context, before status, o *outcome) error {
	// A client learns of an expiry only when it reconnects, which it must do to read a change.
	if _, err := m.writeChange(ctx); err != nil {
		return err
	}
	s, err := m.awaitChange(ctx, waitLimit)
	if err := m.tolerateTimeout(err); err != nil {
		return err
	}
	o.Unreached = max(o.Unreached, m.watchers.clients-s.readersOf(m.change))
	lost, err := m.lostClaims(ctx, before.Claims)
	if err != nil {
		return err
	}
	after, err := m.watchers.status(query{Details: true})
	if err != nil {
		return err
	}
	o.Sessions = loss{Lost: after.Expiries - before.Expiries, Of: m.watchers.clients}
	o.Disconnects = after.Disconnects - before.Disconnects
	for path, session := range before.Claims {
		count := &o.Registrations
		if strings.HasPrefix(path, locksDir) {
			count = &o.Locks
		}
		count.Of++
		if lost[path] || after.Claims[path] != session {
			count.Lost++
		}
	}
	return nil
}

// lostClaims returns the znodes that are missing, or have another owner, at any running member.
func (m *measurement) lostClaims(
	ctx context.Context, claims map[string]int64,
) (map[string]bool, error) {
	paths, lost := slices.Collect(maps.Keys(claims)), make(map[string]bool)
	for voter := range voters {
		if !m.cluster.Running(voter) {
			continue
		}
		var owners []int64
		err := m.withVoter(ctx, voter, func(c *zk.Conn) (err error) {
			owners, err = c.Owners(paths)
			return err
		})
		if err != nil {
			return nil, err
		}
		for i, path := range paths {
			if owners[i] != claims[path] {
				lost[path] = true
			}
		}
	}
	return lost, nil
}
