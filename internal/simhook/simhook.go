// Package simhook lets a simulated machine inject faults into a node or an agent. The simulator is
// passed as Config.Network and detected by its methods, so applications never link it.
package simhook

import (
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

// Interceptor is implemented by a network that also intercepts the application's requests.
type Interceptor interface {
	InterceptTier(tiers.Tier) tiers.Tier
	InterceptSessions(tiers.SafeSessions) tiers.SafeSessions
}

// Tier returns t wrapped for fault injection if the given network is an Interceptor, and otherwise
// t itself.
func Tier(network any, t tiers.Tier) tiers.Tier {
	if i, ok := network.(Interceptor); ok {
		return i.InterceptTier(t)
	}
	return t
}

// Sessions returns the session table wrapped for fault injection if the given network is an
// Interceptor, and otherwise the table itself.
func Sessions(network any, table tiers.SafeSessions) tiers.SafeSessions {
	if i, ok := network.(Interceptor); ok {
		return i.InterceptSessions(table)
	}
	return table
}

// LogSizer is implemented by a simulated network that selects the size of the Raft log's segments.
type LogSizer interface {
	SimulatedLogSegmentSize() int
}

// LogSegmentSize returns the size in bytes that a simulated network selects for the segments of the
// Raft log, or 0 for the default.
func LogSegmentSize(network any) int {
	if n, ok := network.(LogSizer); ok {
		return n.SimulatedLogSegmentSize()
	}
	return 0
}

// Disk is implemented by a simulated network that selects how its host writes files. The result's
// type is internal, so an application cannot implement Disk and lose durability.
type Disk interface {
	SimulatedFiles() atomicfile.FS
}

// Files returns the file operations of a host on the given network. Unless the network is a Disk,
// they are durable.
func Files(network any) atomicfile.FS {
	if d, ok := network.(Disk); ok {
		return d.SimulatedFiles()
	}
	return atomicfile.FS{}
}
