package settings

import (
	"fmt"
	"math"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/bytesize"
	"github.com/strata-coord/strata/internal/netlisten"
	"github.com/strata-coord/strata/internal/routespec"
	"github.com/strata-coord/strata/internal/validation"
	"github.com/strata-coord/strata/server"
)

// Member holds the settings of "strata serve". Each has one flag, whose name is also its key in the
// configuration file.
type Member struct {
	Common

	Name            string
	DataDir         string
	Bind            string
	join            []string
	bootstrapExpect int
	role            string
	keyFile         string
	insecureMembers bool
	memberTLS       coord.TLS
	AgentTokens     string
	zkAdvertise     string
	backup, restore bool
	routes          []string
	routesGiven     bool // else the cluster's routes are taken
	timeoutsGiven   bool // likewise, tick included
	tick            time.Duration
	minSession      time.Duration // 0: two ticks
	maxSession      time.Duration // 0: twenty ticks
	heartbeat       time.Duration
	maxHeartbeat    time.Duration // 0: ten heartbeats
	diskDeadline    time.Duration // 0: 5/2 heartbeats
	diskReserve     int64         // bytes; 0: the default
	containerCheck  time.Duration
	enforceQuota    bool
	autoUpgrade     bool
	ConfigFile      string
	Notes           []string // warnings about the --config file
}

var defaultRoutes = []string{"/=strong", "/locks=strong", "/services=eventual",
	"/config=readonly,history=100,history-age=90d", "/configs=readonly,history=100,history-age=90d"}

func (s *Member) Register(f *pflag.FlagSet) {
	f.SortFlags = false
	f.StringVar(&s.Name, "name", "", "this member's `NAME`: unique in the cluster, the same at "+
		"every start\n(default: host name; without --join, the name in an existing --data-dir)")
	f.StringVar(&s.DataDir, "data-dir", "strata-data", "the `DIR` for the log, snapshots and "+
		"identity of this member; made if missing")
	f.StringVar(&s.Bind, "bind", "127.0.0.1:7400", "where the other members reach this one, TCP "+
		"and UDP: `HOST:PORT`")
	f.StringSliceVar(&s.join, "join", nil, "other members, `HOST:PORT,...`; this one may be "+
		"among them")
	f.IntVar(&s.bootstrapExpect, "bootstrap-expect", 1, "first start only: form the cluster when "+
		"`N` voters are there")
	f.StringVar(&s.role, "role", string(coord.Voter), "`ROLE`: voter, or replica: keeps the tree and serves "+
		"clients without a vote")
	f.StringVar(&s.keyFile, "key-file", "", "the cluster's key, a `FILE` that \"strata key\" "+
		"makes, the same on all members; without it, only members on\nthis machine can be reached")
	f.BoolVar(&s.insecureMembers, "insecure-members", false, "let other machines reach --bind "+
		"without --key-file: members then believe whoever speaks to it")
	registerMemberTLS(&s.memberTLS, f)
	f.StringVar(&s.AgentTokens, "agent-tokens", "", "agents that have a token in place of a "+
		"certificate, a YAML `FILE` of lines NAME: TOKEN;\n"+
		"a changed file is taken over without a restart")
	s.registerListeners(f)
	s.registerSync(f)
	s.registerBackups(f)
	f.StringVar(&s.zkAdvertise, "zk-advertise", "", "where clients are told, in "+
		"/zookeeper/config, that this member's --zk-listen is, `HOST:PORT`\n"+
		"(default: that address, with one of this host's for all addresses)")
	f.StringArrayVar(&s.routes, "route", defaultRoutes, "the tier of a prefix, `PREFIX=TIER`, "+
		"repeatable; the longest prefix wins.\n"+
		"Tiers: strong, eventual, readonly[,max-staleness=DURATION]. Strong and readonly ones may\n"+
		"keep former versions: /config=readonly,history=100,history-age=90d. Given once, they\n"+
		"replace the default routes; / is strong unless a route says otherwise")
	f.DurationVar(&s.tick, "tick", 2*time.Second, "ZooKeeper's tickTime, a `DURATION`: session "+
		"timeouts are clamped to 2..20 ticks")
	f.DurationVar(&s.minSession, "min-session-timeout", 0, "shortest session timeout that a "+
		"client may negotiate, a `DURATION` (default: 2 ticks)")
	f.DurationVar(&s.maxSession, "max-session-timeout", 0, "longest session timeout that a client "+
		"may negotiate, a `DURATION` (default: 20 ticks)")
	f.DurationVar(&s.heartbeat, "heartbeat", 200*time.Millisecond,
		"a leader that hangs is replaced after 3/2 of this `DURATION`, one that has ended at once")
	f.DurationVar(&s.maxHeartbeat, "max-heartbeat", 0, "to what long round trips between members "+
		"may stretch that, a `DURATION` (default: 10 heartbeats)")
	f.DurationVar(&s.diskDeadline, "disk-deadline", 0, "a leader whose write to the log takes "+
		"longer than this `DURATION` lets another member lead (default: 5/2 heartbeats)")
	f.Var(bytesize.Flag{Value: &s.diskReserve, Max: math.MaxInt64}, "disk-reserve",
		"how much of the disk is kept back, `BYTES`: with less room on a majority, clients' "+
			"writes are refused\n(default: 64 MiB, down to 40 on a small disk)")
	f.DurationVar(&s.containerCheck, "container-check-interval", time.Minute,
		"how often containers without children and TTL znodes whose time is over are deleted, a "+
			"`DURATION`")
	f.BoolVar(&s.enforceQuota, "enforce-quota", false, "refuse writes beyond the hard limits of "+
		"quotas; without it they are logged, as beyond soft limits")
	f.BoolVar(&s.autoUpgrade, "auto-upgrade", false, "raise the cluster's level as soon as all "+
		"members can follow, as \"strata upgrade\" does; no member can go back then")
	s.registerLimits(f)
	f.BoolVar(&s.listeners.ZK.Reconfig, "reconfig-enabled", false, "let clients that may write "+
		"/zookeeper/config, at first super alone, change the members (reconfigEnabled)")
	f.StringVar(&s.ConfigFile, "config", "", "a YAML `FILE` with the same keys, or a zoo.cfg; "+
		"flags win")
	s.registerLog(f)
}

// recordGiven records which cluster-wide settings were set by a flag or the file.
func (s *Member) recordGiven(flags *pflag.FlagSet) {
	told := func(name string) bool { return cli.FlagGiven(flags.Lookup(name)) }
	s.routesGiven = told("route")
	s.timeoutsGiven = told("tick") || told("min-session-timeout") || told("max-session-timeout")
}

// complete fills in derived values and validates the settings.
func (s *Member) complete() error {
	if s.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("the host has no name (%w): give the member one with --name", err)
		}
		s.Name = host
	}
	var wrong validation.Errors
	wrong.AddIf(strings.ContainsAny(s.Name, " \t\r\n/=,"), "--name %q: a member's name can't "+
		"contain spaces, slashes, commas or equals signs", s.Name)
	wrong.AddIf(s.DataDir == "", "--data-dir is empty: say where this member keeps its data")
	if s.minSession == 0 {
		s.minSession = 2 * s.tick
	}
	if s.maxSession == 0 {
		s.maxSession = 20 * s.tick
	}
	if join, err := coord.ParseAddresses(s.join); err != nil {
		wrong.AddIf(true, "--join %w", err)
	} else {
		s.join = join
		wrong.AddIf(s.role == string(coord.Replica) && len(s.others()) == 0,
			"--role replica needs --join: a "+
				"replica follows voters and can't be alone")
		wrong.AddIf(s.bootstrapExpect > 1 && len(s.others()) == 0, "--bootstrap-expect %d needs "+
			"--join: say where the other voters are", s.bootstrapExpect)
	}
	wrong.AddIf(s.role != string(coord.Voter) && s.role != string(coord.Replica),
		"--role %q: a member is a voter or "+
			"a replica", s.role)
	wrong.AddIf(s.bootstrapExpect < 1, "--bootstrap-expect %d: a cluster has at least one voter",
		s.bootstrapExpect)
	wrong.AddIf(s.tick <= 0, "--tick %v: must be positive", s.tick)
	wrong.AddIf(s.heartbeat < 20*time.Millisecond, "--heartbeat %v: want at least 20ms, which the "+
		"scheduler of a busy machine can keep", s.heartbeat)
	wrong.AddIf(s.maxHeartbeat != 0 && s.maxHeartbeat < s.heartbeat, "--max-heartbeat %v: want at "+
		"least --heartbeat, %v", s.maxHeartbeat, s.heartbeat)
	wrong.AddIf(s.diskDeadline != 0 && s.diskDeadline < s.heartbeat, "--disk-deadline %v: want at "+
		"least --heartbeat, %v", s.diskDeadline, s.heartbeat)
	wrong.AddIf(s.diskReserve < 0, "--disk-reserve %d: want a number of bytes, 0 for the default",
		s.diskReserve)
	wrong.AddIf(s.containerCheck <= 0, "--container-check-interval %v: must be positive",
		s.containerCheck)
	wrong.AddIf(s.tick > 0 && (s.minSession < 0 || s.minSession > s.maxSession),
		"--min-session-timeout %v and --max-session-timeout %v: the shortest must be positive and "+
			"not above the longest", s.minSession, s.maxSession)
	wrong.Add(s.Common.complete())
	wrong.Add(completeMemberTLS(&s.memberTLS))
	wrong.AddIf(s.AgentTokens != "" && s.memberTLS.Cert == "", "--agent-tokens needs "+
		"--member-tls-cert: tokens are taken over TLS only")
	wrong.Add(s.checkAddresses())
	return wrong.Err()
}

// others returns the --join addresses other than --bind.
func (s *Member) others() []string {
	var o []string
	for _, a := range s.join {
		if a != s.Bind {
			o = append(o, a)
		}
	}
	return o
}

func (s *Member) checkAddresses() error {
	var wrong validation.Errors
	host, err := netlisten.HostOf(s.Bind)
	wrong.AddIf(err != nil, "--bind %q: want HOST:PORT (%w)", s.Bind, err)
	ip := net.ParseIP(host)
	wrong.AddIf(err == nil && len(s.others()) > 0 && (host == "" || ip != nil &&
		ip.IsUnspecified()),
		"--bind %q: the other members need an address under which to reach this one: bind to "+
			"that address", s.Bind)
	wrong.AddIf(s.zkAdvertise != "" && s.listeners.ZKListen == "" && s.listeners.ZKTLSListen == "",
		"--zk-advertise needs --zk-listen: without it there is nothing to connect to")
	_, err = netlisten.HostOf(s.zkAdvertise)
	wrong.AddIf(s.zkAdvertise != "" && err != nil,
		"--zk-advertise %q: want HOST:PORT, or empty for "+
			"none (%w)", s.zkAdvertise, err)
	return wrong.Err()
}

// registerBackups adds the admin flags that only members have.
func (s *Member) registerBackups(f *pflag.FlagSet) {
	f.BoolVar(&s.backup, "admin-backup", true, "offer backups on the admin listener "+
		"(admin.snapshot.enabled)")
	f.BoolVar(&s.restore, "admin-restore", true, "offer restores on the admin listener "+
		"(admin.restore.enabled)")
}

// MemberServerConfig returns the configuration of a member's listeners.
func (s *Member) MemberServerConfig() server.Config {
	c := s.ServerConfig()
	c.Admin.DisableBackup, c.Admin.DisableRestore = !s.backup, !s.restore
	c.Admin.RemoteReads = s.insecureMembers // the network is trusted
	return c
}

// NodeConfig returns the configuration of the member, with the routes that read returned.
func (s *Member) NodeConfig(routes []routespec.Route) coord.Config {
	c := coord.Config{
		Name: s.Name, Dir: s.DataDir, Bind: s.Bind, Join: s.join,
		BootstrapExpect: s.bootstrapExpect, Role: coord.Role(s.role),
		KeyFile: s.keyFile, InsecureMembers: s.insecureMembers, TLS: s.memberTLS,
		Heartbeat: s.heartbeat, MaxHeartbeat: s.maxHeartbeat, DiskDeadline: s.diskDeadline,
		DiskReserve: uint64(s.diskReserve), ContainerCheckInterval: s.containerCheck,
		EnforceQuota: s.enforceQuota, AutoUpgrade: s.autoUpgrade, ClientAddress: s.zkAdvertise,
		Tag: "strata",
	}
	if s.timeoutsGiven {
		c.Tick, c.MinSessionTimeout, c.MaxSessionTimeout = s.tick, s.minSession, s.maxSession
	}
	for _, r := range routes {
		r.History = max(0, r.History)
		c.InitialRoutes = append(c.InitialRoutes, r.ToCoord())
	}
	if s.routesGiven {
		c.Routes = c.InitialRoutes
	}
	return c
}
