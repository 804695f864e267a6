package coord

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
	"github.com/strata-coord/strata/traffic"
)

// Role is what a node does in its cluster.
type Role string

const (
	// Voter keeps the tree, and counts towards majorities.
	Voter Role = "voter"
	// Replica keeps the tree and serves clients, without a vote.
	Replica Role = "replica"
	// Agent uses the cluster over one connection to a member, as package agent does. It needs
	// nothing but Join, and no port; and where the members have a key or certificates, KeyFile or
	// TLS.
	Agent Role = "agent"
	// Auto is for a service of which many instances run alike, with the same Config: see Voters.
	Auto Role = "auto"
)

const (
	defaultVoters       = 3
	maxVoters           = 9
	defaultReplaceAfter = 30 * time.Second
)

// Config says what a Node is. A member needs Name, Dir and Bind; an agent needs Join.
type Config struct {
	// Name of the member: unique in the cluster, the same at every start.
	Name string
	// Dir keeps the log, snapshots and identity of this member. It is made if missing; it is
	// refused if it holds anything else. An agent needs none; if it has one, it keeps there what
	// its program reads, as agent.Config.Dir says.
	Dir string
	// Bind is where the other members reach this one, TCP and UDP, "host:port"; port 0 takes a free
	// one.
	Bind string
	// Advertise is the address that the other members are told, if it is not Bind's.
	Advertise string
	// ClientAddress is where this member's listener for ZooKeeper clients is, "host:port"; empty:
	// it has none. Clients learn it from the znode /zookeeper/config, so they must reach it. A host
	// that stands for all addresses is replaced by one of this machine's.
	ClientAddress string
	// Join lists addresses of members, and may include this one. One reachable address suffices to
	// join an existing cluster. A new cluster is bootstrapped only when every address responds.
	Join []string
	// BootstrapExpect counts at the first start only: the cluster is formed when so many voters are
	// there. With 0 or 1, a member that has nobody to join forms a cluster of its own, and one that
	// has never does: it waits to be added.
	BootstrapExpect int
	// Role of this node; default Voter.
	Role Role
	// Voters is for Role Auto: how many of the instances have a vote, 3 by default. The others are
	// agents, and take over a vote when the leader asks them to. Each instance makes up its Name,
	// which begins with this one's if there is any, and keeps it in Dir. Its Bind is open all the
	// time, so that it can be asked.
	//
	// Join is the same for all, and has the addresses of some instances, or of all. More than half
	// of them must be there, with their directories, to make the first cluster, so there is never
	// a second one. Where a name in it stands for many instances, BootstrapExpect says how many
	// there are at least at first. Every name must resolve before a cluster is bootstrapped.
	Voters int
	// Zone is where an instance with Role Auto runs: votes are spread over the zones. Empty: all
	// are in one.
	Zone string
	// ReplaceAfter is how long a voter with Role Auto may be away before its vote goes to another
	// instance. It can be short: who comes back without a vote is an agent. Default 30s, at least
	// 1s. It is the leader's that counts.
	ReplaceAfter time.Duration
	// Routes of the cluster; none: whatever it has. A member whose routes would show other znodes
	// than the cluster's does not start. "/" is strong unless a route says otherwise.
	Routes []Route
	// Tiers are the program's own, by the names that Routes call them. All members need the tiers
	// that the cluster's routes name: Open refuses a member that lacks one, with ErrNoTier. What
	// they keep is theirs: backups leave it out, and only they carry it from member to member.
	//
	// A tier is given whole paths, and shows a znode at its prefix. Sessions own ephemerals in it
	// if its Contract of "/" says so: then it is told of their heartbeats and ends, and ends those
	// itself that it has not heard of for their timeout, as members may die. The program closes it,
	// after the Node.
	Tiers map[string]tiers.Tier
	// InitialRoutes are those of a cluster that this member forms, if no member of it has Routes.
	// Default: DefaultRoutes.
	InitialRoutes []Route

	// Tick is the unit of session timeouts. Default 2s. Tick and the timeouts are the cluster's,
	// too: those that it has count, until all members are told the same new ones.
	Tick time.Duration
	// MinSessionTimeout and MaxSessionTimeout clamp what clients ask for. Default 2 and 20 ticks.
	MinSessionTimeout, MaxSessionTimeout time.Duration

	// Heartbeat sets the pace at which a leader that hangs is noticed: it is replaced after 3/2 of
	// it, or after 4 round trips where those take longer, up to MaxHeartbeat. A leader whose
	// process has ended is replaced at once. Shorter tolerates less: scheduling pauses must not
	// exceed it. Default 200ms, and ten Heartbeats. Give all members the same.
	Heartbeat, MaxHeartbeat time.Duration

	// DiskDeadline is how long a write to the log may take before a leader lets another member
	// lead. Default 5/2 of Heartbeat; at least Heartbeat.
	DiskDeadline time.Duration
	// DiskReserve is how much of the disk under Dir is kept back, in bytes: while the disks of a
	// majority have less room, writes fail with tiers.ErrNoSpace, but for deletes and the ends of
	// sessions. Default 64 MiB, down to 40 on a small disk. An eighth of the tree is kept back
	// besides.
	DiskReserve uint64

	// ContainerCheckInterval is how often the leader looks for containers without children and TTL
	// znodes whose time is over, down to tens of milliseconds. Default 60s. It is the leader's that
	// counts: give all members the same.
	ContainerCheckInterval time.Duration

	// EnforceQuota: writes beyond a hard limit of a quota in /zookeeper/quota are refused. Else
	// they are only logged, as all are beyond soft limits. It is the leader's that counts: give all
	// members the same.
	EnforceQuota bool

	// CheckValues are the program's own checks of values, by the prefix that they are for: a member
	// refuses a txn with a value for which one returns an error, with a tiers.ValueError. They see
	// what is written by way of this member alone, so give all members the same; rules that the
	// cluster keeps (package coord/config/rules) hold at every member. They run while the writer
	// waits, one or more at a time, and must not use the Node.
	CheckValues map[string]func(path string, value []byte) error

	// MaxTxn bounds a replicated txn, encoded, in bytes. Default, and least, 4 MiB; at most 63 MiB,
	// which is what the log can hold: more counts as that, with a warning in the log.
	MaxTxn int

	// MaxAgents bounds the programs that are connected to this member by package agent. Each takes
	// a file descriptor. Default 10,000.
	MaxAgents int

	// AutoUpgrade: the cluster's level is raised by itself as soon as all members can follow, as
	// Node.Upgrade does; then none of them can go back to an earlier release. It is the leader's
	// that counts: give all members the same.
	AutoUpgrade bool

	// KeyFile has the cluster's keys, one a line in base64, as NewKey makes them. The first is sent
	// with, all are taken, so that a cluster changes its key by three rounds of restarts: add the
	// new one below, swap the two, drop the old one. Empty: members believe everybody who reaches
	// Bind, so Open refuses a Bind that other machines can reach.
	KeyFile string
	// InsecureMembers allows such a Bind without KeyFile, in a network where nobody else is.
	InsecureMembers bool
	// AgentByToken, if set, tells the name of the agent that has a token, or false. So agents
	// without certificates can prove who they are: in ACLs, that is the identity x509:CN=NAME, as
	// for one with a certificate. It needs TLS, and may be called concurrently.
	//
	// It is called again every second for each open connection, so it must not block. The
	// connection is closed if the token is no longer valid or maps to another name.
	AgentByToken func(token string) (name string, ok bool)
	// TLS encrypts the streams between members, and lets agents in where there are keys. Packets of
	// gossip are encrypted by the key. Empty: streams are plain.
	TLS TLS

	// Tag says what this program is for: shop-frontend. Tables of traffic, logs and the versions of
	// values have it. traffic.WithTag gives another one to single requests.
	Tag string
	// Traffic is told what this program asks through Node.Tier, and what agents ask of this member.
	// Nil: nobody is.
	Traffic traffic.Sink
	// Tracer takes requests into traces: what this program asks, what agents ask of this member,
	// and what the leader and its disk take for writes, while this member leads. Package
	// trafficotel has one. Nil: there are no traces, and nothing is spent on them.
	Tracer traffic.Tracer
	// Limits hold back what agents ask of this member: see limits.Follow. Nil: nothing does.
	Limits *limits.Gate

	Logger *slog.Logger
	// Network replaces the operating system's, for tests.
	Network peernet.Network
	// strongParts, gossipParts and sessionParts replace what those parts are made of: for tests.
	strongParts  func(*strong.Config)
	gossipParts  func(*eventual.Config)
	sessionParts func(*sessions.Config)
	// fleet is set for the member of an instance with Role Auto.
	fleet *fleet.MemberConfig
	// pretended is told to the others in the place of this program's release: for tests.
	pretended *membership.Release
}

// minHeartbeat leaves room for Go's scheduler.
const minHeartbeat = 20 * time.Millisecond

// complete fills in what is left out, and tells what is wrong.
func (c *Config) complete() error {
	if c.Role == "" {
		c.Role = Voter
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Network == nil {
		c.Network = peernet.System()
	}
	if len(c.Tag) > traffic.MaxTag {
		return fmt.Errorf("coord: Config.Tag has %d bytes, and may have %d", len(c.Tag),
			traffic.MaxTag)
	}
	join, err := ParseAddresses(c.Join)
	if err != nil {
		return fmt.Errorf("coord: Config.Join: %w", err)
	}
	c.Join = join
	switch c.Role {
	case Voter, Replica:
		err = c.checkMember()
	case Agent:
		if len(c.Join) == 0 {
			err = errors.New("coord: Config.Join is empty: give an agent the address of a member")
		}
	case Auto:
		err = c.completeAuto()
	default:
		err = fmt.Errorf("coord: Config.Role %q: a node is a %s, a %s, an %s or %s", c.Role, Voter,
			Replica, Agent, Auto)
	}
	if err == nil {
		err = c.completeTimeouts()
	}
	if err != nil || c.Role == Agent {
		return err
	}
	c.MaxTxn = max(c.MaxTxn, 4<<20)
	return c.completeRoutes()
}

// completeAuto is for an instance of a fleet.
func (c *Config) completeAuto() error {
	c.Name = cmp.Or(c.Name, string(Auto))
	c.Voters, c.ReplaceAfter = cmp.Or(c.Voters, defaultVoters), cmp.Or(c.ReplaceAfter,
		defaultReplaceAfter)
	switch {
	case c.Voters < 1 || c.Voters > maxVoters || c.Voters%2 == 0:
		return fmt.Errorf("coord: Config.Voters is %d: want an odd number up to %d", c.Voters,
			maxVoters)
	case c.ReplaceAfter < time.Second:
		return fmt.Errorf("coord: Config.ReplaceAfter is %v: want at least 1s, or 0 for the default",
			c.ReplaceAfter)
	}
	if len(c.Join) == 1 && c.BootstrapExpect == 0 {
		host, _, _ := net.SplitHostPort(c.Join[0])
		if net.ParseIP(host) == nil && host != "localhost" {
			return fmt.Errorf("coord: Config.Join: %s may be the name of many instances: say in "+
				"BootstrapExpect how many there are at least at first; 1 if it is one host's",
				c.Join[0])
		}
	}
	return c.checkMember()
}

// checkMember tells what a member can't be.
func (c *Config) checkMember() error {
	switch {
	case c.Name == "":
		return errors.New("coord: Config.Name is empty: give the member a name that is unique in " +
			"the cluster")
	case strings.ContainsAny(c.Name, " \t\r\n/=,"):
		return fmt.Errorf("coord: Config.Name %q: a member's name can't contain spaces, slashes, "+
			"commas or equals signs", c.Name)
	case c.Dir == "":
		return errors.New("coord: Config.Dir is empty: say where this member keeps its data")
	case c.Bind == "":
		return errors.New("coord: Config.Bind is empty: say where the other members reach this one, " +
			`like "127.0.0.1:7400"`)
	case c.ClientAddress != "" && !membership.ValidClientAddress(c.ClientAddress):
		return fmt.Errorf("coord: Config.ClientAddress %q: want HOST:PORT, of at most %d bytes",
			c.ClientAddress, membership.MaxClientAddress)
	case c.BootstrapExpect < 0:
		return fmt.Errorf("coord: Config.BootstrapExpect is %d: a cluster has at least one voter",
			c.BootstrapExpect)
	case c.Heartbeat < 0 || c.Heartbeat > 0 && c.Heartbeat < minHeartbeat:
		return fmt.Errorf("coord: Config.Heartbeat is %v: want at least %v, or 0 for the default",
			c.Heartbeat, minHeartbeat)
	case c.DiskDeadline < 0 || c.DiskDeadline > 0 &&
		c.DiskDeadline < max(c.Heartbeat, minHeartbeat):
		return fmt.Errorf("coord: Config.DiskDeadline is %v: want at least Heartbeat, or 0 for "+
			"the default", c.DiskDeadline)
	case c.MaxHeartbeat < 0 || c.MaxHeartbeat > 0 && c.MaxHeartbeat < c.Heartbeat:
		return fmt.Errorf("coord: Config.MaxHeartbeat is %v: want at least Heartbeat, %v, or 0 "+
			"for the default", c.MaxHeartbeat, c.Heartbeat)
	case c.badCheck() != "":
		return fmt.Errorf("coord: Config.CheckValues[%q]: want a function, for a path like /config",
			c.badCheck())
	case c.ContainerCheckInterval < 0:
		return fmt.Errorf("coord: Config.ContainerCheckInterval %v can't be negative",
			c.ContainerCheckInterval)
	}
	return nil
}

func (c *Config) completeTimeouts() error {
	if c.Tick < 0 || c.MinSessionTimeout < 0 || c.MaxSessionTimeout < 0 {
		return errors.New("coord: Config.Tick, MinSessionTimeout and MaxSessionTimeout can't be " +
			"negative")
	}
	if c.Tick == 0 {
		c.Tick = 2 * time.Second
	}
	if c.MinSessionTimeout == 0 {
		c.MinSessionTimeout = 2 * c.Tick
	}
	if c.MaxSessionTimeout == 0 {
		c.MaxSessionTimeout = max(20*c.Tick, c.MinSessionTimeout)
	}
	if c.MinSessionTimeout > c.MaxSessionTimeout {
		return fmt.Errorf("coord: Config.MinSessionTimeout %v is above MaxSessionTimeout %v",
			c.MinSessionTimeout, c.MaxSessionTimeout)
	}
	return nil
}

func (c *Config) completeRoutes() error {
	if err := checkTiers(c.Tiers); err != nil {
		return err
	}
	if len(c.Routes) == 0 {
		c.Routes = c.InitialRoutes
	}
	routes, err := routing.Complete(internalRoutes(c.Routes))
	if err != nil {
		return err
	}
	if err := routing.CheckBounds(routes); err != nil {
		return err
	}
	c.Routes = publicRoutes(routes)
	for _, r := range c.Routes {
		if !routing.IsBuiltIn(r.Tier) && c.Tiers[r.Tier] == nil {
			return fmt.Errorf("coord: route %s: no tier is called %q: there are %s, %s, %s and "+
				"those of Config.Tiers", r.Prefix, r.Tier, TierStrong, TierReadonly, TierEventual)
		}
	}
	return nil
}
