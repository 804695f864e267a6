package server

// minReservedFiles is the number of files that are kept for the log, snapshots, the other members and
// operators, where the process may open that many: an eighth, but not less than this.
const minReservedFiles = 160

// maxClientsFor returns the number of clients that a process can take if it may open so many files. One
// in eight takes a second one while it is slow.
func maxClientsFor(files uint64) int {
	files = min(files, 1<<30)
	kept := max(files/8, min(minReservedFiles, files/2))
	return int(max((files-kept)*8/9, 1))
}

// maxAgentsFor returns the number of agents that a member takes: half of what is kept back from clients,
// as agents, too, speak for many.
func maxAgentsFor(files uint64) int { return int(min(max(files/16, 1), 10_000)) }

// adminConnections returns how many connections the admin listener takes of the process's files: as
// many as programs need that follow services there, where there are enough.
func adminConnections() int {
	files, _ := openFiles()
	return int(min(max(files/64, 256), 1024))
}

// maxConnections returns the limit of connected clients; 0: no limit.
func (s *Server) maxConnections() int {
	files, known := openFiles()
	if !known {
		return s.cfg.ZK.MaxConnections
	}
	most := maxClientsFor(files)
	switch wanted := s.cfg.ZK.MaxConnections; {
	case wanted > most:
		s.log.Warn("--max-connections is more than this process may open files for: raise its "+
			"limit (ulimit -n, LimitNOFILE in systemd)",
			"max_connections", wanted, "open_files", files, "clients_taken", most)
		return most
	case wanted > 0:
		return wanted
	}
	return most
}
