package overload

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/discovery/driver/service"
	"github.com/strata-coord/strata/bench/load"
)

// These are numbers of requests in flight at each busy instance. Each request adds about 9 ms to
// the application's latency.
const mildSpike, usualSpike, severeSpike = 25, 60, 180

const (
	newClients   = 30 // connect to a busy fleet
	connectLimit = 15 * time.Second

	spikeHeader = "| Spike | System | Application's latency | Write latency | Elections | Locks lost | Registrations lost | Other work |\n|---|---|--:|--:|--:|--:|--:|---|"
)

// spikeResult describes the busy instances during a spike.
type spikeResult struct {
	application                  time.Duration // the median latency of the application's requests
	write                        time.Duration // the mean latency of the successful writes
	failedWrites                 int
	elections                    int // the increase of the Raft term
	locksLost, registrationsLost int
}

func (r spikeResult) harmless() bool { return r.elections+r.locksLost+r.registrationsLost == 0 }

func (r spikeResult) cells() []string {
	write := fmt.Sprintf("%.2f s", r.write.Seconds())
	if r.write == 0 {
		write = "none succeeded"
	} else if r.failedWrites > 0 {
		write += fmt.Sprintf(", %d failed", r.failedWrites)
	}
	return []string{fmt.Sprintf("%.2f s", r.application.Seconds()), write, fmt.Sprint(r.elections),
		fmt.Sprintf("%d of %d", r.locksLost, members), fmt.Sprintf("%d of %d", r.registrationsLost, members)}
}

// busyInstances returns the clients if the service has any, and otherwise the members.
func (t *trial) busyInstances() (indexes []int) {
	for i := t.instances - members; i < t.instances; i++ {
		indexes = append(indexes, i)
	}
	return indexes
}

// overloadService limits the busy instances' CPU time, and overloads them while during runs.
func (t *trial) overloadService(ctx context.Context, inFlight int, during func() error) (*load.Latency, error) {
	var addrs []string
	for _, i := range t.busyInstances() {
		addrs = append(addrs, t.cluster.ServiceAddr(i))
	}
	if err := t.cluster.SetCPUQuota(serviceQuota, t.busyInstances()...); err != nil {
		return nil, err
	}
	return withTraffic(ctx, addrs, inFlight, during)
}

// measureSpike gives each busy instance a lock and a registration, and overloads it for t.spike.
// A trial can call it only once.
func (t *trial) measureSpike(ctx context.Context, inFlight int) (r spikeResult, err error) {
	for _, i := range t.busyInstances() {
		if err := t.cluster.CallService(ctx, i, service.PathHold, nil); err != nil {
			return r, err
		}
	}
	firstTerm, err := t.cluster.Term(ctx)
	if err != nil {
		return r, err
	}

	end := time.Now().Add(t.spike)
	requests, err := t.overloadService(ctx, inFlight, func() error { return burst.Sleep(ctx, t.spike) })
	if err != nil {
		return r, err
	}
	r.application = requests.At(0.5)

	// The reports need a quorum, and must include the losses during the recovery.
	if err := burst.Sleep(ctx, t.settle/2); err != nil {
		return r, err
	}
	if err := t.cluster.Wait(ctx); err != nil {
		return r, err
	}
	reports := make([]service.Report, members)
	for k, i := range t.busyInstances() {
		if err := t.cluster.CallService(ctx, i, service.PathReport, &reports[k]); err != nil {
			return r, err
		}
	}
	r.addReports(reports, end)
	lastTerm, err := t.cluster.Term(ctx)
	r.elections = lastTerm - firstTerm
	return r, err
}

// addReports counts all losses, but only the writes that began before the end of the spike.
func (r *spikeResult) addReports(reports []service.Report, end time.Time) {
	var total time.Duration
	var succeeded int
	for _, report := range reports {
		if report.LockLost {
			r.locksLost++
		}
		if report.RegistrationLost {
			r.registrationsLost++
		}
		for _, w := range report.Writes {
			if w.Began.After(end) {
				break
			}
			if w.Failed {
				r.failedWrites++
			} else {
				total += w.Took
				succeeded++
			}
		}
	}
	// Each instance writes sequentially, so a short series of fast writes would decide a median.
	r.write = total / time.Duration(max(succeeded, 1))
}

// spikeMembers checks that a busy fleet keeps its leader and locks, and accepts new clients.
func (t *trial) spikeMembers(ctx context.Context) ([]string, error) {
	r, err := t.measureSpike(ctx, usualSpike)
	if err != nil {
		return nil, err
	}
	if !r.harmless() {
		t.violatef("the spike cost %d elections, %d locks and %d registrations", r.elections,
			r.locksLost, r.registrationsLost)
	}

	arrivals := t.newGroup(burst.Connect, newClients)
	took, err := t.timeInSpike(ctx, usualSpike, func() error {
		if err := t.launch(ctx, arrivals); err != nil {
			return err
		}
		return t.poll(ctx, connectLimit, arrivals.allStarted)
	})
	if err != nil {
		return nil, err
	}
	work := fmt.Sprintf("%d of %d clients connected in %.1f s", arrivals.Started, newClients, took.Seconds())
	if !arrivals.allStarted() {
		t.violatef("only %s (last error %q)", work, arrivals.LastError)
	}
	return append(r.cells(), work), nil
}

// spikeClients checks that busy clients of idle members can write a large value, and stay
// registered. They may give up their locks, because they read the confirmations of a lease late.
func (t *trial) spikeClients(ctx context.Context) ([]string, error) {
	outcome := "succeeded"
	took, err := t.timeInSpike(ctx, mildSpike, func() error {
		if err := t.cluster.CallService(ctx, members, service.PathUpload, nil); err != nil {
			outcome = "failed"
			t.violatef("a busy client could not write a large value: %w", err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	r, err := t.measureSpike(ctx, severeSpike)
	if err != nil {
		return nil, err
	}
	if r.registrationsLost > 0 {
		t.violatef("%d busy clients lost their registrations", r.registrationsLost)
	}
	return append(r.cells(), fmt.Sprintf("a large write %s in %.1f s", outcome, took.Seconds())), nil
}

// timeInSpike starts a spike, lets the instances' queues fill, and returns the duration of f.
func (t *trial) timeInSpike(ctx context.Context, inFlight int, f func() error) (took time.Duration, err error) {
	_, err = t.overloadService(ctx, inFlight, func() error {
		if err := burst.Sleep(ctx, t.settle/4); err != nil {
			return err
		}
		began := time.Now()
		err := f()
		took = time.Since(began)
		return err
	})
	return took, err
}
