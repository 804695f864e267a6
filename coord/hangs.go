package coord

import (
	"time"

	"github.com/strata-coord/strata/tiers/strong"
)

// Hang describes a component of a member that has stopped making progress.
type Hang = strong.Hang

// Hangs returns the member's components, such as its state machine or disk, that are currently
// stalled. Unlike [Node.Status], it never blocks on a stalled component.
func (n *Node) Hangs() []Hang {
	return fromMember(n, func(m *member) []Hang { return m.strong.Hangs() })
}

// DiskStatus describes the disk that holds a member's data directory.
type DiskStatus struct {
	Dir     string
	Trouble string // the current disk problem, or empty if the disk is healthy
	Free    uint64 // free bytes at the last measurement, or 0 if unknown
	// Reserve is the free space in bytes that the member keeps for itself. If it is not 0, Free has
	// been measured.
	Reserve uint64
	Fsync   Measure
}

// FsyncLatency returns a moving average of the latest Raft log fsyncs, and a histogram of all since
// the start: cumulative counts by upper bound in seconds. The histogram is nil on an agent.
func (n *Node) FsyncLatency() (recent time.Duration, histogram map[float64]uint64) {
	if m := memberOf(n); m != nil {
		return m.strong.FsyncLatency()
	}
	return 0, nil
}

// Disk returns the status of the member's disk without waiting for pending writes. On an agent, it
// returns the zero value.
func (n *Node) Disk() DiskStatus {
	return fromMember(n, func(m *member) DiskStatus {
		d := DiskStatus{Dir: m.cfg.Dir, Fsync: m.strong.Metrics().Fsync}
		d.Free, d.Reserve = m.strong.DiskSpace()
		if err := m.strong.DiskErr(); err != nil {
			d.Trouble = err.Error()
		}
		return d
	})
}
