package availability

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const (
	setupLimit    = time.Minute
	defaultWarmUp = 2 * requestPeriod
	// recovery is the time for which the measurement continues after the fault.
	recovery = 15 * time.Second
	// settleLimit is the further time in which all members and holders must be serving or
	// connected.
	settleLimit = 30 * time.Second
)

// errLeaderMoved means that the fault would have affected the wrong member.
var errLeaderMoved = errors.New("the leader changed before the fault")

// runTrial measures one row on a new cluster, and saves the logs in dir.
func (r *runner) runTrial(
	ctx context.Context, s system, f fault, dir string,
) (m measurement, err error) {
	kind := s.kind.WithTick(f.tick)
	if f.deploy != nil {
		kind = kind.WithQuickStart()
	}
	var bed testbed
	defer func() { err = errors.Join(err, bed.close()) }()
	r.starting.Lock()
	err = ctx.Err()
	if err == nil {
		err = bed.start(ctx, kind, r.data)
	}
	r.starting.Unlock()
	if err != nil {
		return m, err
	}
	var events bytes.Buffer
	log := slog.New(slog.NewTextHandler(&events, nil))
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return m, err
	}
	if f.deploy != nil {
		d := &deployment{bed: &bed, system: s, dir: dir, log: log}
		m, err = d.measure(ctx, f, &r.starting)
	} else {
		m, err = measure(ctx, &workload{bed: &bed, system: s, fault: f, log: log})
	}
	return m, errors.Join(err, bed.err, bed.cluster.SaveLogs(dir),
		os.WriteFile(filepath.Join(dir, "clients.log"), events.Bytes(), 0o644))
}

func measure(ctx context.Context, w *workload) (m measurement, err error) {
	bed, f := w.bed, w.fault
	var load sync.WaitGroup
	running, stopClients := context.WithCancel(ctx)
	defer func() {
		stopClients()
		load.Wait()
		w.confirmed.Wait()
		w.holders.Wait()
	}()
	setup, cancel := context.WithTimeout(ctx, setupLimit)
	defer cancel()
	if err := w.start(running, setup); err != nil {
		return m, err
	}
	if f.prepare != nil {
		f.prepare(bed)
	}
	origin, window := time.Now().Add(f.warmUpLength()), f.length()+recovery
	var requests loadLog
	load.Go(func() { requests = w.runLoad(running, origin, window) })

	// Query the members slightly early, so that the fault starts on time.
	sleep(ctx, time.Until(origin)-300*ms)
	firstTerm, err := bed.cluster.Term(ctx)
	if err != nil {
		return m, err
	}
	if current, err := bed.cluster.Leader(ctx); err != nil || current != bed.leader {
		return m, errLeaderMoved
	}
	sleep(ctx, time.Until(origin))
	w.log.Info("applying the fault", "leader", bed.cluster.Servers()[bed.leader])
	f.apply(bed)
	stall := watchScheduler(ctx, origin.Add(f.length()))
	w.log.Info("reverting the fault")
	bed.heal()
	stall = max(stall, watchScheduler(ctx, origin.Add(window)))
	load.Wait()

	timer := time.AfterFunc(settleLimit, stopClients)
	defer timer.Stop()
	w.finishing.Store(true)
	w.confirmed.Wait()
	recovered := running.Err() == nil
	lastTerm, err := bed.cluster.Term(ctx)
	if err != nil {
		return m, fmt.Errorf("after the fault: %w", err)
	}
	return measurement{
		Writes: successes(requests.writes, window), Reads: successes(requests.reads, window),
		ReadonlyReads: successes(requests.readonlyReads, window),
		PauseMillis:   longestPause(requests.writes, window).Milliseconds(),
		Elections:     lastTerm - firstTerm,
		LostSessions:  count{int(w.expired.Load()), holderCount},
		LostLocks:     w.locks.lost(), LostRegistrations: w.registrations.lost(),
		RejoinMillis: w.rejoinTime(origin).Milliseconds(),
		Recovered:    recovered, StallMillis: stall.Milliseconds(),
	}, ctx.Err()
}

// watchScheduler waits until the given time, and returns the longest delay of a timer meanwhile.
// This process forwards all packets, so its delays are unintended network faults.
func watchScheduler(ctx context.Context, until time.Time) (longest time.Duration) {
	for ctx.Err() == nil && time.Now().Before(until) {
		wake := time.Now().Add(min(50*ms, time.Until(until)))
		sleep(ctx, time.Until(wake))
		longest = max(longest, time.Since(wake))
	}
	return longest
}
