package server

// minReservedFiles is the minimum number of file descriptors that are reserved for the Raft log,
// snapshots, peers and the admin API. An eighth of the open file limit is reserved if that is more.
const minReservedFiles = 160

// maxClientsFor returns the number of client connections that fit into an open file limit. It
// leaves room for one client in eight to be slow, which costs a second file descriptor.
func maxClientsFor(files uint64) int {
	files = min(files, 1<<30)
	kept := max(files/8, min(minReservedFiles, files/2))
	return int(max((files-kept)*8/9, 1))
}

// maxAgentsFor returns a member's agent limit: half of the reserved file descriptors.
func maxAgentsFor(files uint64) int { return int(min(max(files/16, 1), 10_000)) }

// adminConnections returns the connection limit of the admin listener. It grows with the open file
// limit, because clients hold long polls there.
func adminConnections() int {
	files, _ := openFiles()
	return int(min(max(files/64, 256), 1024))
}

// maxWaiting returns the limit of long polls and event streams. It leaves half of the admin
// connections for other requests.
func maxWaiting() int { return adminConnections() / 2 }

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
