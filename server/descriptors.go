package server

// The open file limit is divided as follows. The example has 16,384 files.
//
//	ZooKeeper connections and waiting HTTP connections, in one budget   13,539
//	  of which ZooKeeper's may take                                      12,743
//	  and the waiting ones                                               11,151
//	Second descriptors of slow ZooKeeper clients, beyond that budget        796
//	Agents                                                                1,024
//	Other HTTP connections, such as probes and renewals                     256
//	The Raft log, snapshots and peers                                       769
//
// Neither kind of client may take the whole budget, so the remainder is the other kind's reserve.

const (
	// minReservedFiles is the minimum number of file descriptors that are reserved for the Raft log,
	// snapshots, peers and the admin API. An eighth of the open file limit is reserved if that is
	// more.
	minReservedFiles = 160
	// assumedFiles sizes the admin listener on platforms without an open file limit.
	assumedFiles = 16_384
)

// maxClientsFor returns the number of client connections that fit into an open file limit. It
// leaves room for one client in eight to be slow, which costs a second file descriptor.
func maxClientsFor(files uint64) int {
	files = min(files, 1<<30)
	kept := max(files/8, min(minReservedFiles, files/2))
	return int(max((files-kept)*8/9, 1))
}

// sharedFilesFor returns the budget that ZooKeeper connections share with waiting HTTP connections.
// It includes half of the descriptors for slow clients; see zkcompat.Config.Descriptors.
func sharedFilesFor(files uint64) int {
	clients := maxClientsFor(files)
	return clients + clients/16
}

// maxWaitingFor returns the part of the shared budget that waiting HTTP connections may take.
func maxWaitingFor(files uint64) int {
	clients := maxClientsFor(files)
	return clients - clients/8
}

// maxAgentsFor returns a member's agent limit: half of the reserved file descriptors.
func maxAgentsFor(files uint64) int { return int(min(max(files/16, 1), 10_000)) }

// adminConnectionsFor returns the limit of the admin listener's connections that have never waited.
func adminConnectionsFor(files uint64) int {
	return int(max(min(max(files/64, 256), files/16, 1024), 16))
}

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
