package strong

import (
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Measure sums up what was measured since the start.
type Measure = tiers.Measure

// Figures is Metrics.
//
// Deprecated: Use Metrics.
type Figures = Metrics

// Metrics are measures of this member's part, since its start.
type Metrics struct {
	Fsync    Measure // of a batch of entries into the log, made durable
	Snapshot Measure // of the writing of a snapshot
	// What this member proposed as the leader, bytes of an entry; -1 before the first.
	LastProposal, MinProposal, MaxProposal int64

	LeadsSince   time.Time  // when it last began to lead; zero: never
	SnapshotZxid tiers.Zxid // of the newest snapshot of this start
	SnapshotTime time.Time  // likewise; zero: there is none
}

// metrics has what this member measures. Its methods may be called concurrently.
type metrics struct {
	mu     sync.Mutex
	now    Metrics      // guarded by mu
	fsyncs fsyncLatency // guarded by mu
}

func newMetrics() *metrics {
	return &metrics{now: Metrics{LastProposal: -1, MinProposal: -1, MaxProposal: -1}}
}

func (m *metrics) read() Metrics {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.now
}

// fsynced notes how long a batch of entries took.
func (m *metrics) fsynced(took time.Duration) {
	m.mu.Lock()
	m.now.Fsync.Add(took)
	m.fsyncs.observe(took)
	m.mu.Unlock()
}

// leads notes the beginning of this member's leadership.
func (m *metrics) leads() {
	m.mu.Lock()
	m.now.LeadsSince = time.Now()
	m.mu.Unlock()
}

// snapshotted notes a snapshot that is written.
func (m *metrics) snapshotted(z tiers.Zxid, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now.Snapshot.Add(took)
	m.now.SnapshotZxid, m.now.SnapshotTime = z, time.Now()
}

// proposed notes the size of an entry, in bytes.
func (m *metrics) proposed(size int) {
	n := int64(size)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.now.LastProposal < 0 || n < m.now.MinProposal {
		m.now.MinProposal = n
	}
	m.now.LastProposal, m.now.MaxProposal = n, max(m.now.MaxProposal, n)
}

// TreeStatus counts what the replicated tree holds.
type TreeStatus struct {
	Znodes     int   `json:"znodes"`
	Ephemerals int   `json:"ephemerals"`
	Sessions   int   `json:"sessions"`
	DataBytes  int64 `json:"data_bytes"`
	// VersionBytes is what former versions take in memory, about.
	VersionBytes int64 `json:"version_bytes,omitempty"`
}

func treeStatus(s tree.Stats) TreeStatus {
	return TreeStatus{
		Znodes: s.Znodes, Ephemerals: s.Ephemerals, Sessions: s.Sessions, DataBytes: s.DataBytes,
		VersionBytes: s.PastBytes,
	}
}
