package coord

import (
	"time"

	"github.com/strata-coord/strata/tiers/strong"
)

// Hang is a part of a member that does not get on.
type Hang = strong.Hang

// Hangs tells what does not get on in this member now: its state machine, or its disk. Other than
// Status, it waits for nothing that may hang.
func (n *Node) Hangs() []Hang {
	return of(n, func(m *member) []Hang { return strong.HangsOf(m.strong) })
}

// DiskStatus is what a member knows of its disk.
type DiskStatus struct {
	Dir     string
	Trouble string // what is wrong with it; empty: nothing
	Free    uint64 // bytes, a moment ago; 0: not known
	// Reserve is the free space in bytes that the member keeps for itself. If it is not 0, Free has
	// been measured.
	Reserve uint64
	Fsync   Measure
}

// FsyncLatency returns a moving average of the latest Raft log fsyncs, and a histogram of all since
// the start: cumulative counts by upper bound in seconds. The histogram is nil on an agent.
func (n *Node) FsyncLatency() (recent time.Duration, histogram map[float64]uint64) {
	if m := n.member(); m != nil {
		return strong.FsyncLatency(m.strong)
	}
	return 0, nil
}

// Disk tells of the member's disk. It waits for no write. A node that is no member has none.
func (n *Node) Disk() DiskStatus {
	return of(n, func(m *member) DiskStatus {
		d := DiskStatus{
			Dir: m.cfg.Dir, Free: strong.DiskRoom(m.strong), Fsync: m.strong.Metrics().Fsync,
			Reserve: strong.DiskReserve(m.strong),
		}
		if err := m.strong.DiskErr(); err != nil {
			d.Trouble = err.Error()
		}
		return d
	})
}
