package availability

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/testkit/process"
)

const (
	deployWarmUp = 5 * time.Second
	lookupPeriod = 2 * time.Second
	callerCount  = 3 // per service

	// The agent runs on the clients' host.
	agentClientAddr = "127.0.0.1:2181"
	agentRelayAddr  = "127.0.0.1:7400"
	agentDNSAddr    = "127.0.0.1:8600"

	// The name of an instance is its address, because a DNS response has nothing else. No process
	// listens there.
	instanceHost      = "127.0.0.1"
	firstInstancePort = 9000
)

// deployment applies the schedule of a row to several services on one testbed.
type deployment struct {
	bed    *testbed
	system system
	dir    string // for the logs of processes
	log    *slog.Logger

	agent     *process.Process
	drivers   []map[string]*driver // by batch, and then by library
	instances int                  // the number that have started, in all services
	err       error                // of commands to drivers

	mu       sync.Mutex // guards the ledgers, which the drivers' output updates
	services []service
}

// service has instances that all use one library and one way to reach the cluster. So do its
// callers.
type service struct {
	name               string
	library            string // as named in the results
	agent              bool
	instances, callers access
	*ledger
}

// access specifies the driver that runs a client, and the servers to which the client connects.
type access struct{ library, hosts string }

// measure runs the deploy. It holds starting while it starts processes.
func (d *deployment) measure(
	ctx context.Context, f fault, starting sync.Locker,
) (m measurement, err error) {
	// The clients die with the thread that started them. Without the lock, the disk of another trial
	// could take over that thread, and end it when it closes.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer d.close()
	starting.Lock()
	err = d.start(ctx, f.deploy.batches)
	starting.Unlock()
	if err != nil {
		return m, err
	}
	if d.bed.leader, err = d.bed.cluster.Leader(ctx); err != nil {
		return m, errLeaderMoved
	}
	steps := timeline(f)
	origin := time.Now().Add(deployWarmUp - steps[0].at)
	for _, step := range steps {
		stall := watchScheduler(ctx, origin.Add(step.at))
		m.StallMillis = max(m.StallMillis, stall.Milliseconds())
		step.run(d)
		if err := errors.Join(d.err, ctx.Err()); err != nil {
			return m, err
		}
	}
	d.eachService(func(s service) {
		r := s.result()
		r.Library, r.Agent = s.library, s.agent
		m.Services = append(m.Services, r)
	})
	if d.agent != nil && !d.agent.Running() {
		return m, errors.New("the agent exited unexpectedly")
	}
	return m, d.checkDrivers(mainBatch)
}

// timeline returns all steps of a row in order: the fault, phases, schedule and lookups.
func timeline(f fault) []step {
	steps := []step{{0, func(d *deployment) { d.beginPhase(phaseDuring) }}}
	end, lookupsEnd := f.length(), f.length()-requestDeadline
	if f.apply != nil {
		end, lookupsEnd = f.length()+deployAftermath, f.length()+recovery
		steps = append(steps,
			step{0, func(d *deployment) {
				d.log.Info("applying the fault", "leader", d.bed.cluster.Servers()[d.bed.leader])
				f.apply(d.bed)
			}},
			step{f.length(), func(d *deployment) {
				d.log.Info("reverting the fault")
				d.beginPhase(phaseAfter)
				d.bed.heal()
			}})
	}
	steps = append(steps, f.deploy.steps...)
	for at := time.Duration(0); at < lookupsEnd; at += lookupPeriod {
		steps = append(steps, step{at, (*deployment).sendLookups})
	}
	steps = append(steps, step{end, func(d *deployment) { d.beginPhase(phaseUnmeasured) }})
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	return steps
}

// start starts the clients, and waits until every caller lists every instance.
func (d *deployment) start(ctx context.Context, batches []int) (err error) {
	h, c := d.bed.network.Hosts[clientHost], d.bed.cluster
	servers, peers := strings.Join(c.Servers(), ","), strings.Join(c.Members(), ",")
	d.addService(curator, false, servers)
	d.addService(kazoo, false, servers)
	if d.system.kind.Name == strata {
		d.addService(goAPI, false, peers)
		d.addService(curator, true, agentClientAddr)
		d.addService(kazoo, true, agentClientAddr)
		d.addService(goAPI, true, agentRelayAddr)
		d.services = append(d.services, service{
			name: "dns", library: dnsAPI, agent: true, ledger: newLedger(d.log),
			instances: access{kazoo, servers}, callers: access{goAPI, dnsScheme + agentDNSAddr},
		})
		cmd := h.Command(ctx, d.system.binary, "agent", "--members", peers,
			"--zk-listen", agentClientAddr, "--listen", agentRelayAddr, "--dns-listen", agentDNSAddr)
		d.agent, err = process.Start(cmd, process.Options{LogFile: filepath.Join(d.dir, "agent.log")})
		if err != nil {
			return err
		}
	}
	for batch, size := range batches {
		if err := d.startDrivers(ctx, batch); err != nil {
			return err
		}
		d.startInstances(batch, size)
	}
	d.eachService(func(s service) {
		for i := range callerCount {
			d.startClient(s, s.callers, mainBatch, kindCaller, fmt.Sprint(s.name, "-caller-", i))
		}
	})
	return d.awaitExact(ctx)
}

// awaitExact waits until every caller lists exactly the running instances.
func (d *deployment) awaitExact(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*setupLimit)
	defer cancel()
	for ; ctx.Err() == nil && d.err == nil; sleep(ctx, 250*ms) {
		exact := true
		d.eachService(func(s service) { exact = exact && s.isExact() })
		if exact {
			return nil
		}
	}
	return errors.Join(errors.New("the callers did not list all instances before the fault"), d.err)
}

func (d *deployment) addService(library string, agent bool, hosts string) {
	name := strings.ToLower(library)
	if agent {
		name += "-agent"
	}
	both := access{library, hosts}
	d.services = append(d.services, service{name, library, agent, both, both, newLedger(d.log)})
}

func (d *deployment) startDrivers(ctx context.Context, batch int) error {
	d.drivers = append(d.drivers, make(map[string]*driver))
	for _, s := range d.services {
		library := s.instances.library
		if d.drivers[batch][library] != nil {
			continue
		}
		name := fmt.Sprint(s.name, batch)
		p, err := startDriver(ctx, d.bed.network.Hosts[clientHost], library, process.Options{
			Name: name, LogFile: filepath.Join(d.dir, name+".log"), OnLine: d.recordLine,
		})
		if err != nil {
			return err
		}
		d.drivers[batch][library] = p
	}
	return nil
}

func (d *deployment) close() {
	d.eachService(func(s service) { clear(s.clients) }) // ignore the effects of the shutdown
	for batch := range d.drivers {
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

func (d *deployment) send(library string, batch int, words ...string) {
	if d.err == nil {
		d.err = d.drivers[batch][library].send(words...)
	}
}

func (d *deployment) startClient(s service, a access, batch int, kind, name string) {
	s.add(time.Now(), name, kind, batch)
	d.send(a.library, batch, kind, name, s.name, a.hosts)
}

// startInstances adds n instances to each service. Every second one also stands in an election.
func (d *deployment) startInstances(batch, n int) {
	d.eachService(func(s service) {
		for i := range n {
			name := instanceName(firstInstancePort + d.instances)
			d.instances++
			d.startClient(s, s.instances, batch, []string{kindInstance, kindCandidate}[i%2], name)
		}
	})
}

func instanceName(port int) string { return fmt.Sprint(instanceHost, ":", port) }

// shutDown starts the graceful shutdown of a batch. Call crash after drainTime.
func (d *deployment) shutDown(batch int) {
	d.log.Info("shutting down instances", "batch", batch)
	d.err = errors.Join(d.err, d.checkDrivers(batch))
	d.eachService(func(s service) { s.setState(time.Now(), batch, stateDraining) })
	for _, p := range d.drivers[batch] {
		d.err = errors.Join(d.err, p.stop())
	}
}

// crash kills the instances of a batch, which leaves any remaining sessions open.
func (d *deployment) crash(batch int) {
	d.log.Info("killing instances", "batch", batch)
	d.err = errors.Join(d.err, d.checkDrivers(batch))
	d.eachService(func(s service) { s.setState(time.Now(), batch, stateDead) })
	d.kill(batch)
}

func (d *deployment) kill(batch int) {
	for _, p := range d.drivers[batch] {
		p.Kill()
	}
}

// checkDrivers fails if a driver exited on its own, because the ledgers would then be wrong.
func (d *deployment) checkDrivers(batch int) error {
	for _, p := range d.drivers[batch] {
		if !p.stopping && !p.Running() {
			return fmt.Errorf("the driver %s exited unexpectedly", p)
		}
	}
	return nil
}

func (d *deployment) beginPhase(p phase) {
	d.eachService(func(s service) { s.beginPhase(time.Now(), p) })
}

func (d *deployment) sendLookups() {
	d.eachService(func(s service) {
		for _, caller := range s.beginLookups(time.Now()) {
			d.send(s.callers.library, mainBatch, "lookup", caller)
		}
	})
}
