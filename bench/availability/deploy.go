package availability

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/testkit/process"
)

const (
	// deployOutage exceeds the longest default session, which is Curator's 40 seconds.
	deployOutage = time.Minute
	// minConvergence includes the expiry of abandoned sessions, which could delete registrations.
	minConvergence = 50 * time.Second
	maxConvergence = 2 * time.Minute

	deployWarmUp = 5 * time.Second
	cachePeriod  = 250 * ms
	lookupPeriod = time.Second
	callerCount  = 2 // per service

	// The agent runs on the clients' host.
	agentClientAddr = "127.0.0.1:2181"
	agentRelayAddr  = "127.0.0.1:7400"
)

// Each batch of clients has one process per library. The main batch runs until the end of the
// trial, and includes the callers and the replacements. The deploy stops the others.
const (
	mainBatch  = 0
	batchCount = 4
)

// deployment is a rolling deploy of several services on one testbed.
type deployment struct {
	bed    *testbed
	system system
	dir    string // for the logs of processes
	log    *slog.Logger

	agent      *process.Process
	drivers    [batchCount]map[string]*driver // by library
	nextLookup time.Time
	counting   bool // whether lookups and replacements count toward the result
	stall      time.Duration
	err        error // of commands to drivers

	mu       sync.Mutex // guards the ledgers, which the drivers' output updates
	services []service
}

// service has instances and callers that all use one library and one way to reach the cluster.
type service struct {
	name, library, hosts string
	agent                bool
	*ledger
}

// measure runs the deploy. It holds starting while it starts processes.
func (d *deployment) measure(
	ctx context.Context, f fault, starting sync.Locker,
) (m measurement, err error) {
	defer d.close()
	starting.Lock()
	err = d.start(ctx)
	starting.Unlock()
	if err != nil {
		return m, err
	}
	if d.bed.leader, err = d.bed.cluster.Leader(ctx); err != nil {
		return m, errLeaderMoved
	}
	origin := time.Now().Add(deployWarmUp)
	for _, step := range []struct {
		at  time.Duration
		run func()
	}{
		{-200 * ms, func() { d.replace(1, false) }},
		{0, func() { d.beginOutage(f) }},
		{5 * time.Second, func() { d.kill(1) }},
		{10 * time.Second, func() { d.replace(2, true) }},
		{30 * time.Second, func() { d.replace(3, false) }},
		{35 * time.Second, func() { d.kill(3) }},
		{f.length(), d.endOutage},
		{f.length() + recovery, func() { d.counting = false }},
	} {
		d.pollUntil(ctx, origin.Add(step.at))
		if err := errors.Join(d.err, ctx.Err()); err != nil {
			return m, err
		}
		step.run()
	}
	d.pollUntil(ctx, origin.Add(f.length()+minConvergence))
	m.Recovered = d.awaitExact(ctx, origin.Add(f.length()+maxConvergence))
	m.StallMillis = d.stall.Milliseconds()
	d.eachService(func(s service) {
		r := s.result()
		r.Library, r.Agent = s.library, s.agent
		m.Services = append(m.Services, r)
	})
	return m, errors.Join(d.err, ctx.Err())
}

// start starts the clients, and waits until every caller lists every instance.
func (d *deployment) start(ctx context.Context) (err error) {
	h, c := d.bed.network.Hosts[clientHost], d.bed.cluster
	d.addService(curator, false, c.Servers()...)
	d.addService(kazoo, false, c.Servers()...)
	if d.system.kind.Name == strata {
		d.addService(goAPI, false, c.Members()...)
		d.addService(curator, true, agentClientAddr)
		d.addService(kazoo, true, agentClientAddr)
		d.addService(goAPI, true, agentRelayAddr)
		cmd := h.Command(ctx, d.system.binary, "agent", "--members", strings.Join(c.Members(), ","),
			"--zk-listen", agentClientAddr, "--listen", agentRelayAddr)
		d.agent, err = process.Start(cmd, process.Options{LogFile: filepath.Join(d.dir, "agent.log")})
		if err != nil {
			return err
		}
	}
	for batch := range batchCount {
		if err := d.startDrivers(ctx, batch); err != nil {
			return err
		}
		d.startInstances(batch, fmt.Sprint("old", batch))
	}
	d.eachService(func(s service) {
		for i := range callerCount {
			d.startClient(s, mainBatch, fmt.Sprint(i), &clientRecord{kind: kindCaller})
		}
	})
	if !d.awaitExact(ctx, time.Now().Add(2*setupLimit)) {
		return errors.Join(errors.New("the callers did not list all instances before the fault"), d.err)
	}
	return nil
}

func (d *deployment) addService(library string, agent bool, hosts ...string) {
	name := strings.ToLower(library)
	if agent {
		name += "-agent"
	}
	d.services = append(d.services,
		service{name, library, strings.Join(hosts, ","), agent, newLedger(d.log)})
}

func (d *deployment) startDrivers(ctx context.Context, batch int) error {
	d.drivers[batch] = make(map[string]*driver)
	for _, s := range d.services {
		if d.drivers[batch][s.library] != nil {
			continue
		}
		name := fmt.Sprint(s.name, batch)
		p, err := startDriver(ctx, d.bed.network.Hosts[clientHost], s.library, process.Options{
			Name: name, LogFile: filepath.Join(d.dir, name+".log"), OnLine: d.recordLine,
		})
		if err != nil {
			return err
		}
		d.drivers[batch][s.library] = p
	}
	return nil
}

func (d *deployment) close() {
	d.eachService(func(s service) { clear(s.clients) }) // ignore the effects of the shutdown
	for batch := range batchCount {
		d.kill(batch)
	}
	if d.agent != nil {
		d.agent.Kill()
	}
}

func (d *deployment) eachService(f func(service)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.services {
		f(s)
	}
}

func (d *deployment) recordLine(line string) {
	if words := strings.Fields(line); len(words) >= 2 {
		d.eachService(func(s service) { s.record(time.Now(), words[0], words[1], words[2:]) })
	}
}

func (d *deployment) send(s service, batch int, words ...string) {
	if d.err == nil {
		d.err = d.drivers[batch][s.library].send(words...)
	}
}

func (d *deployment) startClient(s service, batch int, suffix string, c *clientRecord) {
	name := s.name + "-" + c.kind + "-" + suffix
	c.batch, s.clients[name] = batch, c
	d.send(s, batch, c.kind, name, s.name, s.hosts)
}

// startInstances adds two instances to each service, of which one also stands in an election.
func (d *deployment) startInstances(batch int, suffix string) {
	d.eachService(func(s service) {
		for _, kind := range []string{kindInstance, kindCandidate} {
			d.startClient(s, batch, suffix, &clientRecord{kind: kind, inOutage: d.counting})
		}
	})
}

// replace crashes a batch or starts its graceful shutdown, and starts its replacements.
func (d *deployment) replace(batch int, crash bool) {
	d.log.Info("replacing instances", "batch", batch, "crash", crash)
	d.eachService(func(s service) {
		for _, c := range s.clients {
			if c.batch == batch {
				c.stopped, c.inOutage = true, d.counting
			}
		}
	})
	for _, p := range d.drivers[batch] {
		switch {
		case !p.Running():
			d.err = errors.Join(d.err, fmt.Errorf("the driver %s exited before its replacement", p))
		case crash:
			p.Kill()
		default:
			d.err = errors.Join(d.err, p.input.Close())
		}
	}
	d.startInstances(mainBatch, fmt.Sprint("new", batch))
}

func (d *deployment) kill(batch int) {
	for _, p := range d.drivers[batch] {
		p.Kill()
	}
}

func (d *deployment) beginOutage(f fault) {
	d.log.Info("applying the fault", "leader", d.bed.cluster.Servers()[d.bed.leader])
	f.apply(d.bed)
	d.counting, d.stall = true, 0
}

func (d *deployment) endOutage() {
	d.log.Info("reverting the fault")
	d.eachService(func(s service) { s.endOutage(time.Now()) })
	d.bed.heal()
}

// pollUntil requests listings from all callers until the given time.
func (d *deployment) pollUntil(ctx context.Context, until time.Time) {
	for now := time.Now(); now.Before(until) && ctx.Err() == nil && d.err == nil; now = time.Now() {
		lookupDue := !now.Before(d.nextLookup)
		if lookupDue {
			d.nextLookup = now.Add(lookupPeriod)
		}
		d.eachService(func(s service) {
			for name, c := range s.clients {
				if !c.watching {
					continue
				}
				d.send(s, mainBatch, sourceCache, name)
				if lookupDue && s.beginLookup(now, name, d.counting) {
					d.send(s, mainBatch, sourceLookup, name)
				}
			}
		})
		d.stall = max(d.stall, watchScheduler(ctx, now.Add(min(cachePeriod, until.Sub(now)))))
	}
}

// awaitExact polls until all listings are exact, and reports whether they were before the deadline.
func (d *deployment) awaitExact(ctx context.Context, deadline time.Time) bool {
	for time.Now().Before(deadline) && ctx.Err() == nil && d.err == nil {
		exact := true
		d.eachService(func(s service) { exact = exact && s.isExact() })
		if exact {
			return true
		}
		d.pollUntil(ctx, time.Now().Add(cachePeriod))
	}
	return false
}
