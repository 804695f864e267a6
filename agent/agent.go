// Package agent connects a program to a cluster without making it a member of it: there is no port
// to open, no data directory, no vote, and no limit to their number. Recipes take an [Agent] as
// they take a coord.Node:
//
//	c, err := agent.Open(ctx, agent.Config{Members: []string{"10.0.0.1:7400", "10.0.0.2:7400"}})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	held, err := lock.New(c, "/locks/db").Acquire(ctx)
//
// What a program reads or watches on readonly and eventual routes is kept in memory: see
// Config.Mirror. Reads there take no longer than at a member, and go on without one, with their age
// in tiers.View.Staleness.
//
// An agent has one connection, to one member. When that is gone, it goes on at another one within a
// fraction of a second: with its sessions, what they own, its watches, and its unanswered writes.
// Callers only notice a pause. While it reads large values, it has a second connection for these.
//
// An agent pins the cluster that it first connects to and rejects peers of any other. It adopts a
// rebuilt cluster only after that has taken over most of the previous cluster's addresses. Its
// sessions then expire and its caches are reset. With Config.Dir, the pin survives restarts.
//
// # Relays
//
// An agent with Config.Listen serves others. A change reaches any number of programs through these
// relays, and members tell it to the relays alone.
//
// A relay needs little trust, as it has two parts. It passes on the connection of each agent to a
// member, unopened: so the member sees the agent's own certificate or token, and writes, sessions
// and strong reads are nobody else's business. And it feeds agents from its memory, on a second
// connection. That costs members a connection for each agent, but no agent has to speak for
// another, and there is nothing that a relay would have to be allowed beyond its own rights.
package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/strata-coord/strata/internal/agentconn"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/tally"
)

// Config says which cluster an agent uses. Members is required.
type Config struct {
	// Members are the addresses of members, "host:port": those that they give each other, which are
	// the --bind of strata serve. Some suffice: the others are learnt. Or they are those of agents
	// that serve others; members are then asked only while none of these can be reached.
	Members []string
	// TLS proves who the agent is, and encrypts all that it says. Empty is for members that other
	// machines can't reach: they have neither keys nor certificates.
	TLS TLS
	// SessionTimeout is that of Session. Default 10s.
	SessionTimeout time.Duration
	// Patience is how long requests wait while no member can be reached; later ones fail at once,
	// with tiers.ErrUnavailable, until one can. Default 10s.
	Patience time.Duration
	// Mirror are paths whose znodes, with all below them, are kept in memory from the start.
	// Without any, the agent keeps what is used: the directory or the value below a readonly or
	// eventual route that is watched, or read twice. Reads of strong routes go to a member.
	Mirror []string
	// MirrorBytes bounds the memory for what is kept because it is used. What is too large for it
	// is read at a member. Default 64 MiB; negative: nothing is kept but for Mirror.
	MirrorBytes int64
	// Listen is where other agents connect, "host:port", which have it in their Members; port 0
	// takes a free one. Empty: nowhere. If other machines can reach it, it needs a TLS.Cert, which
	// is good for the host that they connect to: "strata ca --agent NAME=HOST" makes one.
	Listen string
	// Dir keeps what is in memory for the next start. If no member can be reached then, Open
	// returns after a second at most, and the agent serves what Dir has, with its age. Then all
	// that is read once is kept, as the next start may need it. It is made if missing; each program
	// needs one of its own. Empty: nothing is kept.
	Dir string
	// Tag says what this program is for: shop-frontend. Tables of traffic, logs and the versions of
	// values have it. traffic.WithTag gives another one to single requests.
	Tag string
	// Traffic is told what the program asks, also where the answer comes from memory. Nil: nobody
	// is. The member that serves the agent counts what it is asked itself.
	Traffic traffic.Sink
	// Tracer takes requests into traces. Package trafficotel has one. Nil: there are no traces, and
	// nothing is spent on them.
	Tracer traffic.Tracer
	Logger *slog.Logger
	// Network replaces the operating system's, for tests.
	Network peernet.Network
}

const (
	defaultSessionTimeout = 10 * time.Second
	// closeTimeout bounds how long Close tries to end the sessions in the cluster.
	closeTimeout = 2 * time.Second
)

// ErrNotServing matches an error of [Open] if a member responded but declined to serve the agent
// for now, for example because its cluster is still forming. The error text has the reason.
var ErrNotServing = remote.ErrNotServing

// Agent is a program's connection to a cluster. Its methods may be called concurrently.
type Agent struct {
	cfg   Config
	certs *certs.Source // nil without TLS
	conn  *agentconn.Conn
	meter *tally.Meter
	front tiers.Tier // conn.Tier wrapped by meter, for the application
	own   *session.Keeper
	relay *relay // nil without Config.Listen
}

// Open connects to a cluster. It returns when a member serves the agent; or if none can be reached,
// when a relay does so from its memory, or Config.Dir. Errors: tiers.ErrBadArguments for a bad
// Config; ErrCertificateFile; ErrListen; ErrRefused; the system's if it can't listen, or make
// Config.Dir; ctx's, with the reasons why no member can be reached.
func Open(ctx context.Context, cfg Config) (*Agent, error) {
	for _, addr := range cfg.Members {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return nil, fmt.Errorf("agent: Config.Members: %w: %q: want HOST:PORT",
				tiers.ErrBadArguments, addr)
		}
	}
	if len(cfg.Members) == 0 {
		return nil, fmt.Errorf("agent: Config.Members is empty: %w: give the address of a member",
			tiers.ErrBadArguments)
	}
	if len(cfg.Tag) > traffic.MaxTag {
		return nil, fmt.Errorf("agent: Config.Tag: %w: it has %d bytes, and may have %d",
			tiers.ErrBadArguments, len(cfg.Tag), traffic.MaxTag)
	}
	for _, path := range cfg.Mirror {
		if !tiers.ValidPath(path) {
			return nil, fmt.Errorf("agent: Config.Mirror: %w: %q: want a path like /config",
				tiers.ErrBadArguments, path)
		}
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.SessionTimeout == 0 {
		cfg.SessionTimeout = defaultSessionTimeout
	}
	if cfg.Network == nil {
		cfg.Network = peernet.System()
	}
	own, err := cfg.TLS.open(cfg.Logger)
	if err != nil {
		return nil, err
	}
	if err := cfg.checkListen(own); err != nil {
		return nil, err
	}
	waiting, abort := context.WithCancel(ctx)
	defer abort()
	d := &memberDialer{
		network: cfg.Network, own: own, log: cfg.Logger, members: make(map[string]struct{}),
		refusals: make(map[string]error), onAllRefused: abort,
	}
	for _, addr := range cfg.Members {
		d.members[addr] = struct{}{}
	}
	conn, err := agentconn.Open(agentconn.Config{
		Members: cfg.Members, Dial: d.dial, DialRelay: d.dialRelay(&cfg.TLS), Timeout: cfg.Patience,
		Mirror: cfg.Mirror, MirrorBytes: cfg.MirrorBytes, OwnIdentity: own != nil,
		Relay: cfg.Listen != "", Dir: cfg.Dir, Identity: d.identity, Logger: cfg.Logger,
	})
	if err != nil {
		return nil, fmt.Errorf("agent: %w", err)
	}
	a := &Agent{cfg: cfg, certs: own, conn: conn}
	a.meter = tally.New(tally.Config{Tag: cfg.Tag, Sink: cfg.Traffic, Sums: true,
		Tracer: cfg.Tracer, Kind: traffic.Asks})
	a.front = a.meter.Over(a.conn.Tier)
	a.own = session.NewKeeper("agent", a.front, a.Sessions(), cfg.Logger)
	if cfg.Listen != "" {
		if err := a.serve(); err != nil {
			return nil, errors.Join(err, a.disconnect())
		}
	}
	err = conn.Await(waiting)
	if refused := d.refused(); err != nil && refused != nil {
		err = refused
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("agent: %w", err), a.disconnect())
	}
	return a, nil
}

// Tier is the cluster's whole tree.
func (a *Agent) Tier() tiers.Tier { return a.front }

// Sessions is the cluster's session table, as listeners need it.
func (a *Agent) Sessions() tiers.SafeSessions { return a.conn.Sessions() }

// Session is the agent's own session, for recipes. It is opened at first use, and again when it was
// lost.
func (a *Agent) Session(ctx context.Context) (*session.Session, error) {
	return a.own.Shared(ctx, a.cfg.SessionTimeout)
}

// NewSession opens another session of this program. It ends with its Close, or with the agent's.
func (a *Agent) NewSession(
	ctx context.Context, timeout time.Duration,
) (*session.Session, error) {
	return a.own.Open(ctx, timeout)
}

// Member is the name of the member that serves the agent; empty while none does.
func (a *Agent) Member() string { return a.conn.Client.Member() }

// From returns the address by which members know the agent, as in "strata top": that of its host,
// or of the relay that it uses. It is invalid while no member has told it.
func (a *Agent) From() netip.Addr { return remote.HostOf(a.conn.Client) }

// Ready returns when a member serves the agent. Error: ctx's, with why none does.
func (a *Agent) Ready(ctx context.Context) error { return a.conn.Client.Ready(ctx) }

// ReadyErr returns nil if a member serves the agent. Otherwise it returns an error that matches
// tiers.ErrUnavailable and gives the cause, such as a cluster ID mismatch. It does not block.
func (a *Agent) ReadyErr() error { return a.conn.Client.ReadyErr() }

// Alone tells that the member that serves the agent has no majority in reach: it may not know how
// the others are, nor what is registered there. Without any member, it is as that one has said
// last.
func (a *Agent) Alone() bool { return a.conn.Client.Alone() }

// Staleness is how old what is in memory may be now; known is false if there is nothing.
func (a *Agent) Staleness() (age time.Duration, known bool) { return a.conn.Tier.Staleness() }

// Stats tells what this program has asked since Open, and has now.
func (a *Agent) Stats() tally.Stats {
	s := a.meter.Stats()
	s.Sessions, s.Locks = a.own.Count()
	a.conn.AddStats(&s)
	return s
}

// WatchesOf counts the watches that w has, in memory and at the member.
func (a *Agent) WatchesOf(w tiers.Watcher) int {
	return a.conn.Tier.WatchesOf(w) + remote.WatchesOf(a.conn.Client, w)
}

// EachDataWatch calls f for every watch of this agent that sees changes of a znode's data. f must
// be quick and must not call the agent.
func (a *Agent) EachDataWatch(f func(w tiers.Watcher, path string)) {
	a.conn.Tier.EachDataWatch(f)
}

// Zxid is the latest state of the replicated tree that the agent has seen.
func (a *Agent) Zxid() tiers.Zxid { return a.conn.Client.Zxid() }

// Close ends the sessions of this program and the connection. It takes two seconds at most, and
// what Config.Dir takes to store the last changes.
func (a *Agent) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	a.own.Close(ctx, true)
	return a.disconnect()
}

func (a *Agent) disconnect() error {
	return errors.Join(a.conn.Close(), a.relay.close())
}
