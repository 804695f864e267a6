package zkcompat

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// commands maps the canonical names of the AdminServer commands that cannot fail to their
// implementations. Server.Command has the others.
var commands = map[string]func(*console) Fields{
	"configuration":         (*console).confFields,
	"connection_stat_reset": func(o *console) Fields { o.crst(nil); return nil },
	"connections":           (*console).connectionFields,
	"dirs":                  (*console).dirFields,
	"dump":                  (*console).dumpFields,
	"environment":           (*console).environment,
	"get_trace_mask":        func(o *console) Fields { return Fields{{"tracemask", o.trace.Load()}} },
	"hash":                  func(*console) Fields { return Fields{{"digests", []any{}}} },
	// Do not report the configuration, because it may contain secrets.
	"initial_configuration": func(*console) Fields { return Fields{{"initial_configuration", nil}} },
	"is_read_only":          func(o *console) Fields { return Fields{{"read_only", o.srv.host.ReadOnly()}} },
	"last_snapshot":         (*console).lastSnapshot,
	"monitor":               (*console).monitor,
	// Members keep no connection statistics about observers, so there is nothing to reset.
	"observer_connection_stat_reset": func(*console) Fields { return nil },

	"observers":         (*console).observers,
	"ruok":              func(*console) Fields { return nil },
	"server_stats":      (*console).serverStats,
	"stat_reset":        func(o *console) Fields { o.srst(nil); return nil },
	"stats":             func(o *console) Fields { return append(o.serverStats(), o.connectionFields()...) },
	"system_properties": systemProperties,
	"voting_view":       (*console).votingView,
	"watch_summary":     (*console).watchSummary,
	"watches":           (*console).pathsBySession,
	"watches_by_path":   (*console).sessionsByPath,
	"zabstate":          (*console).zabState,
}

// Command runs the ZooKeeper AdminServer command with the given canonical name. The arg function
// returns the value of a named argument, or "" if it is missing. Command returns an error if the
// command is unsupported or its arguments are invalid. It is safe for concurrent use.
func (s *Server) Command(name string, arg func(string) string) (Fields, error) {
	switch name {
	case "leader":
		return s.console.leader()
	case "set_trace_mask":
		return s.console.traceMaskCommand(arg("traceMask"))
	case "restore":
		return nil, errors.New("POST the backup, with Content-Type: application/octet-stream, or use strata restore")
	case "snapshot":
		return nil, errors.New("backups can only be streamed to the caller: omit streaming=false, or use strata backup")
	}
	if command := commands[name]; command != nil {
		return command(&s.console), nil
	}
	return nil, fmt.Errorf("the command %s is not supported", name)
}

func (o *console) confFields() Fields {
	i := o.srv.info()
	fs := Fields{{"client_port", portOf(o.srv.cfg.Listen)}}
	if o.srv.cfg.TLS != nil && o.srv.cfg.TLS.Listen != nil {
		fs.add("secure_client_port", portOf(o.srv.cfg.TLS.Listen))
	}
	fs.add("data_dir", i.DataDir)
	fs.add("data_log_dir", i.DataDir)
	fs.add("tick_time", ms(o.srv.cfg.Tick))
	fs.add("max_client_cnxns", o.srv.cfg.MaxPerAddress)
	fs.add("min_session_timeout", ms(o.srv.cfg.MinTimeout))
	fs.add("max_session_timeout", ms(o.srv.cfg.MaxTimeout))
	fs.add("server_id", i.ID)
	fs.add("client_port_listen_backlog", -1)
	return fs
}

func (o *console) dirFields() Fields {
	i := o.srv.info()
	return Fields{{"datadir_size", i.DataDirSize}, {"logdir_size", i.DataDirSize}}
}

func (o *console) connectionFields() Fields {
	plain, secure := []Fields{}, []Fields{}
	for _, c := range o.srv.clients.all() {
		if f := connectionOf(c); c.encrypted.Load() {
			secure = append(secure, f)
		} else {
			plain = append(plain, f)
		}
	}
	return Fields{{"connections", plain}, {"secure_connections", secure}}
}

// connectionOf describes one connection for the "connections" command.
func connectionOf(c *conn) Fields {
	c.out.mu.Lock()
	f, queued := c.out.metrics, len(c.out.slots)
	c.out.mu.Unlock()
	fs := Fields{
		{"remote_socket_address", c.remoteAddr()}, {"interest_ops", 1},
		{"outstanding_requests", queued},
		{"packets_received", f.received}, {"packets_sent", f.sent},
	}
	l := c.lease.Load()
	if l == nil {
		return fs
	}
	fs.add("session_id", int64(l.ID))
	fs.add("last_operation", lastOp(&f))
	fs.add("established", c.since.UnixMilli())
	fs.add("session_timeout", ms(l.Timeout))
	if f.lastXid >= 0 && f.lastOp != 0 {
		fs.add("last_cxid", f.lastXid)
	}
	fs.add("last_zxid", f.lastZxid)
	fs.add("last_response_time", f.lastReply)
	fs.add("last_latency", ms(f.latency.last))
	fs.add("min_latency", ms(f.latency.Min))
	fs.add("avg_latency", ms(f.latency.Mean()))
	fs.add("max_latency", ms(f.latency.Max))
	return fs
}

func (o *console) serverStats() Fields {
	i, st := o.srv.info(), o.srv.Stats()
	sizes := Fields{
		{"last_buffer_size", o.srv.totals.lastSize.Load()},
		{"min_buffer_size", o.srv.totals.minSize.Load()},
		{"max_buffer_size", o.srv.totals.maxSize.Load()},
	}
	return Fields{
		{"version", i.version()},
		{"read_only", o.srv.host.ReadOnly()},
		{
			"server_stats",
			Fields{
				{"packets_sent", st.Sent},
				{"packets_received", st.Received},
				{"fsync_threshold_exceed_count", 0},
				{"client_response_stats", sizes},
				{"uptime", i.uptime()},
				{"data_dir_size", i.DataDirSize},
				{"log_dir_size", i.DataDirSize},
				{"provider_null", o.srv.cfg.Ready() != nil},
				{"server_state", i.mode()},
				{"last_processed_zxid", int64(i.Zxid)},
				{"outstanding_requests", st.Outstanding},
				{"avg_latency", decimal(st.AvgLatency)},
				{"max_latency", ms(st.MaxLatency)},
				{"min_latency", ms(st.MinLatency)},
				{"num_alive_client_connections", st.Connections},
				{"auth_failed_count", o.srv.totals.authFailures.Load()},
				{"non_mtlsremote_conn_count", 0},
				{"non_mtlslocal_conn_count", 0},
			},
		},
		{"client_response", sizes},
		{"node_count", i.Znodes},
	}
}

func (o *console) lastSnapshot() Fields {
	i := o.srv.info()
	at := int64(0)
	if !i.SnapshotTime.IsZero() {
		at = i.SnapshotTime.Unix()
	}
	return Fields{{"zxid", i.SnapshotZxid.String()}, {"timestamp", at}}
}

func (o *console) leader() (Fields, error) {
	i := o.srv.info()
	if i.LeaderAddress == "" {
		return nil, errors.New("server is not initialized")
	}
	host := i.LeaderAddress
	if at := strings.LastIndexByte(host, ':'); at >= 0 {
		host = strings.Trim(host[:at], "[]")
	}
	return Fields{
		{"is_leader", i.Mode == "leader" || i.Mode == "standalone"},
		{"leader_id", i.LeaderID},
		{"leader_ip", host},
	}, nil
}

// observers implements the "observers" command. On the leader, it lists the synced non-voters.
func (o *console) observers() Fields {
	i := o.srv.info()
	list := []Fields{}
	if i.Mode == "leader" {
		for _, v := range parseServerLines(i.Membership) {
			id, _ := strconv.ParseInt(v.id, 10, 64) // no server has the ID 0
			if v.kind == "observer" && slices.Contains(i.Synced, id) {
				list = append(list, Fields{{"id", v.id}, {"address", v.peer}})
			}
		}
	}
	return Fields{{"synced_observers", i.SyncedObservers}, {"observers", list}}
}

// serverLine is a parsed "server.N=..." line of /zookeeper/config.
type serverLine struct{ id, peer, election, kind, client string }

// parseServerLines parses the contents of /zookeeper/config.
func parseServerLines(membership string) (vs []serverLine) {
	for line := range strings.Lines(membership) {
		id, rest, ok := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "server."), "=")
		if !ok || !strings.HasPrefix(line, "server.") {
			continue
		}
		servers, client, _ := strings.Cut(rest, ";")
		parts := strings.Split(servers, ":")
		if n := len(parts); n >= 4 {
			host := strings.Join(parts[:n-3], ":")
			vs = append(vs,
				serverLine{id, host + ":" + parts[n-3], host + ":" + parts[n-2], parts[n-1], client})
		}
	}
	return vs
}

func (o *console) votingView() Fields {
	current := Fields{}
	for _, v := range parseServerLines(o.srv.info().Membership) {
		if v.kind != "participant" {
			continue
		}
		current.add(v.id, Fields{
			{"server_addresses", []string{v.peer}},
			{"election_addresses", []string{v.election}},
			{"client_address", v.client},
			{"learner_type", "PARTICIPANT"},
		})
	}
	return Fields{{"current_config", current}}
}

// zabState reports Raft's state in the terms of ZooKeeper's Zab protocol. The Raft term serves as
// the epoch, and the zxid as the counter.
func (o *console) zabState() Fields {
	i := o.srv.info()
	state := ""
	if i.Mode == "leader" || i.Mode == "follower" || i.Mode == "observer" {
		state = "broadcast"
	}
	return Fields{
		{"voting", i.Mode == "leader" || i.Mode == "follower"},
		{"zabstate", state},
		{"last_zxid", i.Zxid.String()},
		{"zab_epoch", i.Term},
		{"zab_counter", int64(i.Zxid)},
	}
}

func (o *console) traceMaskCommand(text string) (Fields, error) {
	mask, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return nil, errors.New("setTraceMask requires long traceMask argument")
	}
	o.trace.Store(mask)
	return Fields{{"tracemask", mask}}, nil
}

// environment returns the same keys as ZooKeeper's "environment" command. The keys for the Java
// runtime describe the Go runtime instead.
func (o *console) environment() (fs Fields) {
	i := o.srv.info()
	host, _ := os.Hostname() // an unknown host name is reported as empty
	dir, _ := os.Getwd()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	fs.add("zookeeper.version", i.version())
	fs.add("host.name", host)
	fs.add("java.version", runtime.Version())
	fs.add("java.vendor", "Go")
	for _, key := range []string{"java.home", "java.class.path", "java.library.path"} {
		fs.add(key, "")
	}
	fs.add("java.io.tmpdir", os.TempDir())
	fs.add("java.compiler", runtime.Compiler)
	fs.add("os.name", runtime.GOOS)
	fs.add("os.arch", runtime.GOARCH)
	fs.add("os.version", "")
	fs.add("user.name", os.Getenv("USER"))
	fs.add("user.home", os.Getenv("HOME"))
	fs.add("user.dir", dir)
	fs.add("os.memory.free", strconv.FormatUint((m.HeapSys-m.HeapInuse)>>20, 10)+"MB")
	fs.add("os.memory.max", strconv.FormatUint(m.Sys>>20, 10)+"MB")
	fs.add("os.memory.total", strconv.FormatUint(m.HeapSys>>20, 10)+"MB")
	return fs
}

// systemProperties returns the Java system properties that have an equivalent in Go.
func systemProperties(*console) Fields {
	return Fields{
		{"java.version", runtime.Version()},
		{"os.name", runtime.GOOS},
		{"os.arch", runtime.GOARCH},
		{"file.separator", string(os.PathSeparator)},
		{"user.name", os.Getenv("USER")},
		{"user.home", os.Getenv("HOME")},
	}
}
