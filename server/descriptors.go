package server

import "github.com/strata-coord/strata/internal/api/longpoll"

// The open file limit is divided as follows. The example has 16,384 files.
//
//	ZooKeeper connections and waiting HTTP connections, in one budget   12,743
//	  of which the waiting ones may take                                 10,000
//	Second descriptors of slow ZooKeeper clients                          1,592
//	Agents                                                                1,024
//	Slots of the admin listener, as for probes and renewals                 256
//	The Raft log, snapshots and peers                                       769
//
// ZooKeeper connections may take the whole budget. Waiting connections then use up to half of the
// slots. Below 4,096 files, the parts exceed the limit, because the number of slots has a minimum.

const (
	// minReservedFiles is the minimum number of file descriptors that are reserved for the Raft log,
	// snapshots, peers and the admin API. An eighth of the open file limit is reserved if that is
	// more.
	minReservedFiles = 160
	// assumedFiles sizes the admin listener on platforms without an open file limit.
	assumedFiles = 16_384
	// An open file limit of at least manyFiles allows at least manyWaiters waiting connections.
	manyFiles, manyWaiters = 16_000, 10_000
)

// maxClientsFor returns the number of client connections that fit into an open file limit. It
// leaves room for one client in eight to be slow, which costs a second file descriptor.
func maxClientsFor(files uint64) int {
	files = min(files, 1<<30)
	kept := max(files/8, min(minReservedFiles, files/2))
	return int(max((files-kept)*8/9, 1))
}

// maxWaitingFor returns the part of maxClientsFor that waiting HTTP connections may take.
func maxWaitingFor(files uint64) int {
	half := maxClientsFor(files) / 2
	if files < manyFiles {
		return half
	}
	return min(max(half, manyWaiters), longpoll.DefaultLimit)
}

// maxAgentsFor returns a member's agent limit: half of the reserved file descriptors.
func maxAgentsFor(files uint64) int { return int(min(max(files/16, 1), 10_000)) }

// adminConnectionsFor returns the number of the admin listener's slots.
func adminConnectionsFor(files uint64) int { return int(min(max(files/64, 256), 1024)) }

func adminConnections() int {
	files, _ := openFiles()
	return adminConnectionsFor(files)
}

// maxConnections returns the limit of ZooKeeper connections, or 0 for none.
func (s *Server) maxConnections() int {
	files, known := openFiles()
	if !known {
		return s.cfg.ZK.MaxConnections
	}
	limit := maxClientsFor(files)
	switch wanted := s.cfg.ZK.MaxConnections; {
	case wanted > limit:
		s.log.Warn("--max-connections exceeds what the open file limit allows: raise the limit (ulimit -n, or LimitNOFILE in systemd)",
			"max_connections", wanted, "open_files", files, "clients_taken", limit)
		return limit
	case wanted > 0:
		return wanted
	}
	return limit
}
