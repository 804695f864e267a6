package watchers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/internal/jute"
)

const (
	voters    = 3
	valueSize = 100

	pollPeriod     = 100 * time.Millisecond
	progressPeriod = 5 * time.Second
	// openLimit is the timeout for starting all clients.
	openLimit = 5 * time.Minute
	// waitLimit is the timeout of every other wait, such as for the delivery of a change.
	waitLimit = time.Minute
	// requestLimit is the timeout of this process's own requests.
	requestLimit = 10 * time.Second
)

var errTimeout = errors.New("timed out")

// measurement measures one part.
type measurement struct {
	*runner
	capacity capacity
	result   result
	cluster  *cluster.Cluster
	watchers *fleet
	change   uint64 // the number of the latest change
}

func (m *measurement) logf(format string, args ...any) {
	m.runner.logf(m.result.part, format, args...)
}

// run starts a cluster and its clients, measures delivery and memory, and applies the faults. It
// saves m.result after each step.
func (m *measurement) run(ctx context.Context, binary, dir string, faults []fault) (err error) {
	r := &m.result
	switch n, reason := m.capacity.clients(&m.plan, r.part); {
	case n == 0:
		return fmt.Errorf("insufficient resources for any client: %s", reason)
	case n < r.Clients:
		m.logf("using only %d clients: %s", n, reason)
		r.Clients = n
	}
	r.Servers, r.Timeout = m.clientServers(r.System), m.timeout.Seconds()
	r.Machine, r.Date = m.machine, time.Now().Format(time.DateOnly)
	r.Commit = os.Getenv("STRATA_BENCH_COMMIT")
	kind := cluster.StrataWithAgents(binary, voters).WithAdmin()
	switch r.System {
	case zooKeeper:
		kind = cluster.ZooKeeperWithObservers(jar, heap, voters)
	case goClients:
		r.MaxAgents = m.maxAgents
		kind = kind.WithMaxAgents(m.maxAgents)
	}
	if m.cpuWeight > 0 {
		r.CPUWeight, r.CPUQuota = m.cpuWeight, m.cpuQuota
		kind = kind.WithCPU(voters, cluster.CPU{Weight: m.cpuWeight, Quota: m.cpuQuota})
	}
	m.logf("starting %d servers", voters+r.Servers)
	m.cluster, err = cluster.Start(ctx, kind, voters+r.Servers, m.port, filepath.Join(dir, "cluster"))
	if err != nil {
		return err
	}
	defer func() {
		if err != nil || r.hasLosses() {
			err = errors.Join(err, m.saveLogs(r, m.cluster))
		}
		err = errors.Join(err, m.cluster.Stop())
	}()
	if err := m.createZnodes(ctx); err != nil {
		return err
	}
	votersBefore, serversBefore := m.usage()
	r.IdleBytes = memory{Voters: votersBefore.RSS, Servers: serversBefore.RSS}
	// Two helpers can use two cores.
	helpers := max(2, 1+(r.Clients-1)/m.capacity.perHelper(r.System))
	if m.watchers, err = startFleet(ctx, m.assignment(r.Clients), helpers); err != nil {
		return err
	}
	defer m.watchers.stop()
	if err := m.measureDelivery(ctx); err != nil {
		return err
	}
	if err := m.save(*r); err != nil {
		return err
	}
	for _, f := range faults {
		if err := m.measureFault(ctx, f); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return nil
}

// assignment describes n clients of the measured system.
func (m *measurement) assignment(n int) assignment {
	a := assignment{Count: n, Servers: m.cluster.Servers()[voters:], Timeout: m.timeout}
	if m.result.System == goClients {
		a.Go, a.Servers = true, m.cluster.Members()
	}
	return a
}

// usage returns the resource use of the voters, and of the agents or observers.
func (m *measurement) usage() (ofVoters, ofServers cluster.Usage) {
	pids := m.cluster.PIDs()
	return cluster.UsageOf(pids[:voters]), cluster.UsageOf(pids[voters:])
}

// createZnodes creates the persistent znodes, and writes the first change.
func (m *measurement) createZnodes(ctx context.Context) error {
	paths := []string{watchedPath, writtenPath, locksDir}
	for n := range min(m.result.Clients, 10*services) {
		if registers(n) {
			paths = append(paths, serviceDir(n))
		}
	}
	err := m.withVoter(ctx, 0, func(c *zk.Conn) error {
		for _, path := range paths {
			if err := c.Mkdir(path); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		_, err = m.writeChange(ctx)
	}
	return err
}

// measureDelivery waits until all clients have started, and measures changes without a fault.
func (m *measurement) measureDelivery(ctx context.Context) error {
	r, began := &m.result, time.Now()
	s, err := m.awaitChange(ctx, openLimit)
	if err != nil {
		return fmt.Errorf("start the clients: %w", err)
	}
	r.Startup = s.LastRead.Sub(began).Seconds()
	m.logf("all clients started in %.1f s", r.Startup)
	var times []float64
	for round := range m.rounds + 1 {
		sent, err := m.writeChange(ctx)
		if err != nil {
			return err
		}
		if s, err = m.awaitChange(ctx, waitLimit); err != nil {
			return err
		}
		took := s.LastRead.Sub(sent).Seconds()
		m.logf("change %d reached every client in %.3f s", m.change, took)
		if round > 0 { // round 0 is the warm-up
			times = append(times, took)
		}
	}
	slices.Sort(times)
	r.Delivery, r.SlowestDelivery = times[len(times)/2], times[len(times)-1]
	r.Expiries = s.Expiries
	ofVoters, ofServers := m.usage()
	r.Bytes = memory{Voters: ofVoters.RSS, Servers: ofServers.RSS}
	if r.System == goClients {
		r.Bytes.Clients = cluster.UsageOf(m.watchers.pids()).RSS
	}
	m.logf("the servers use %d MB, and %d sessions have expired", r.Bytes.total()/1e6, r.Expiries)
	return nil
}

// writeChange writes the next change at a running voter. It returns when it first sent the write.
func (m *measurement) writeChange(ctx context.Context) (sent time.Time, err error) {
	m.change++
	voter := 0
	if !m.cluster.Running(voter) {
		voter++
	}
	err = m.withVoter(ctx, voter, func(c *zk.Conn) error {
		if sent.IsZero() {
			sent = time.Now()
		}
		reply, err := c.Do(&jute.NodeOp{Op: jute.OpSetData, Path: watchedPath,
			Data: encodeChange(m.change), Version: -1}, nil)
		if err == nil && reply.Code != jute.CodeOK {
			err = fmt.Errorf("set %s: code %d", watchedPath, reply.Code)
		}
		return err
	})
	return sent, err
}

// awaitChange waits until every client has read the latest change. It also returns the status if
// it fails with errTimeout.
func (m *measurement) awaitChange(ctx context.Context, limit time.Duration) (s status, err error) {
	err = m.poll(ctx, limit, func() (string, error) {
		if s, err = m.watchers.status(query{}); err != nil {
			return "", err
		}
		if n := s.readersOf(m.change); n < m.watchers.clients {
			return fmt.Sprintf("%d clients have read change %d (%d disconnects, %d expiries, last error %q)",
				n, m.change, s.Disconnects, s.Expiries, s.LastError), nil
		}
		return "", nil
	})
	return s, err
}

// withVoter calls f with a new session at a voter, and retries until f succeeds.
func (m *measurement) withVoter(ctx context.Context, voter int, f func(*zk.Conn) error) error {
	attempt := func() error {
		ctx, cancel := context.WithTimeout(ctx, requestLimit)
		defer cancel()
		c, err := zk.Dial(ctx, m.cluster.Servers()[voter], zk.DialOptions{})
		if err != nil {
			return err
		}
		defer context.AfterFunc(ctx, c.Disconnect)()
		defer c.Close() // the session owns nothing, so it may as well expire
		return f(c)
	}
	return m.poll(ctx, waitLimit, func() (string, error) {
		if err := attempt(); err != nil {
			return fmt.Sprintf("a request to server %d failed: %v", voter+1, err), nil
		}
		return "", nil
	})
}

// poll calls check until it returns an error, or no longer describes an obstacle. It logs the
// obstacle of a long wait, and fails with errTimeout after limit.
func (m *measurement) poll(
	ctx context.Context, limit time.Duration, check func() (obstacle string, err error),
) error {
	began, logged := time.Now(), time.Now()
	for ; ctx.Err() == nil; sleep(ctx, pollPeriod) {
		switch obstacle, err := check(); {
		case err != nil || obstacle == "":
			return err
		case time.Since(began) > limit:
			return fmt.Errorf("%w after %v: %s", errTimeout, limit, obstacle)
		case time.Since(logged) > progressPeriod:
			logged = time.Now()
			m.logf("waiting: %s", obstacle)
		}
	}
	return context.Cause(ctx)
}
