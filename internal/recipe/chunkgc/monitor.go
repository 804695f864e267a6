package chunkgc

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

const (
	// deletionDelay is the time within which the leader deletes a list that has lost its references.
	// One pass notices that, and the first pass after the grace period deletes the list.
	deletionDelay = Grace + 2*Interval
	// After each survey, a Monitor pauses for minPause, or for pauseFactor times the duration of the
	// survey if that is longer. A stream of refused writes therefore uses little CPU time.
	minPause, pauseFactor = time.Second, 20
)

// MonitorConfig holds the dependencies of a Monitor. All fields are required.
type MonitorConfig struct {
	Tree   Tree
	Budget *membudget.Budget
	Logger *slog.Logger
	// LeaderChanged returns a channel that is closed when the leader next changes.
	LeaderChanged func() <-chan struct{}
}

// Monitor runs on every member. It measures the old chunks, requests drops for the large writes
// that the member receives, and explains refusals. It is safe for concurrent use.
type Monitor struct {
	cfg    MonitorConfig
	wake   notify.Signal
	wanted atomic.Int64 // the zxid of the last large write that calls for a drop, until it is handled
	report atomic.Pointer[report]

	// Only Run uses the following fields.
	index *Index
	// doomed holds the time at which each list that awaits its deletion was first seen.
	doomed map[string]time.Time
}

var _ membudget.Reclaimer = (*Monitor)(nil)

// NewMonitor returns a Monitor. The caller must call Run.
func NewMonitor(cfg MonitorConfig) *Monitor {
	m := &Monitor{cfg: cfg, wake: notify.NewSignal(), index: newIndex(cfg.Tree)}
	m.report.Store(new(report))
	return m
}

// HistoryBytes returns the memory of the chunks that only replaced or deleted values need, as of
// the last survey.
func (m *Monitor) HistoryBytes() int64 { return m.report.Load().history }

// Written implements membudget.Reclaimer.
func (m *Monitor) Written(zxid tiers.Zxid) {
	if capacity := m.cfg.Budget.Cluster().Bytes; capacity > 0 && m.cfg.Budget.Used() > capacity/2 {
		m.want(zxid)
	}
	m.wake.Set()
}

// Refused implements membudget.Reclaimer.
func (m *Monitor) Refused(r membudget.Refusal) string {
	if r.Large != nil {
		m.want(r.Large.Zxid)
	}
	m.wake.Set()
	return m.report.Load().outlook(r, time.Now())
}

func (m *Monitor) want(zxid tiers.Zxid) {
	for {
		was := m.wanted.Load()
		if was >= int64(zxid) || m.wanted.CompareAndSwap(was, int64(zxid)) {
			return
		}
	}
}

// Run surveys the chunks every Interval, and after large writes and refusals, until ctx is
// canceled.
func (m *Monitor) Run(ctx context.Context) {
	tick := align.NewTicker(Interval)
	defer tick.Stop()
	leaderChanged := m.cfg.LeaderChanged()
	for {
		select {
		case <-ctx.Done():
			return
		case <-leaderChanged: // the new leader starts every grace period again
			leaderChanged = m.cfg.LeaderChanged()
			clear(m.doomed)
		case <-tick.C:
		case <-m.wake:
		}
		wanted, begun := m.wanted.Load(), time.Now()
		s, err := m.index.survey()
		pause := max(minPause, pauseFactor*time.Since(begun))
		if err == nil {
			err = m.update(ctx, s, tiers.Zxid(wanted))
		}
		if err == nil {
			m.wanted.CompareAndSwap(wanted, 0)
		} else {
			m.cfg.Logger.Debug("failed to fit old versions of large values to the memory budget; will retry",
				"err", err)
			m.wake.Set()
		}
		if retry.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// update publishes a report on s. If that drops more versions, it also extends the drop request to
// the zxid wanted.
func (m *Monitor) update(ctx context.Context, s *survey, wanted tiers.Zxid) error {
	request, err := m.index.readRequest()
	if err != nil {
		return err
	}
	capacity := m.cfg.Budget.Cluster().Bytes
	dropped := s.excess(request.zxid, capacity)
	m.publish(s, dropped, capacity)
	more := s.excess(wanted, capacity)
	if len(more) <= len(dropped) {
		return nil
	}
	if err := m.index.do(ctx, []tiers.Op{request.extendOp(wanted)}); err != nil {
		return err
	}
	m.cfg.Logger.Info("dropping the oldest versions of large values, because the memory budget is short",
		"versions", len(more), "bytes", sum(more), "budget", capacity)
	m.publish(s, more, capacity)
	return nil
}

// publish replaces the report, given the versions that the drop request covers.
func (m *Monitor) publish(s *survey, dropped []charge, capacity int64) {
	r := &report{
		history: sum(s.versions) + sum(s.expiring), expiring: sum(s.expiring), dropped: sum(dropped),
		uploads: s.uploads,
	}
	r.droppable = sum(s.excess(math.MaxInt64, capacity)) - r.dropped
	doomed := make(map[string]time.Time)
	for _, c := range slices.Concat(dropped, s.expiring) {
		since, seen := m.doomed[c.list]
		if !seen {
			since = time.Now()
		}
		doomed[c.list] = since
		if due := since.Add(deletionDelay); due.After(r.due) {
			r.due = due
		}
	}
	m.doomed = doomed
	m.report.Store(r)
}
