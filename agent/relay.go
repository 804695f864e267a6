package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/mirror"
	"github.com/strata-coord/strata/tiers/remote"
)

// ErrListen: Config.Listen is open to other machines, and they could not know whom they talk to,
// nor keep what they say to themselves.
var ErrListen = errors.New("other machines can connect there, and it has no TLS")

// ErrCutOff is among the reasons of an Open that has found relays alone, which reach no member now,
// and know nothing that they could answer from.
var ErrCutOff = peernet.ErrNoWayUp

// maxChildren bounds the agents that are fed at once.
const maxChildren = 10_000

// relay serves other agents at Config.Listen. It feeds those who show it a certificate with what
// access control lists let them read. Where something is hidden from the relay itself, it can't
// tell what others may see: there it feeds nobody, and members do.
type relay struct {
	port  *peernet.Relay
	feeds *remote.Server
}

// checkListen refuses an address where agents can't be served with what this one has. Errors:
// ErrListen; ErrCertificateFile; tiers.ErrBadArguments.
func (cfg *Config) checkListen(own *certs.Source) error {
	if cfg.Listen == "" {
		return nil
	}
	if _, _, err := net.SplitHostPort(cfg.Listen); err != nil {
		return fmt.Errorf("agent: Config.Listen: %w: %q: want HOST:PORT", tiers.ErrBadArguments,
			cfg.Listen)
	}
	switch {
	case own != nil:
		if err := own.Serves(); err != nil {
			return fmt.Errorf("agent: Config.Listen %s: %w", cfg.Listen, err)
		}
	case peernet.Reachable(cfg.Network, cfg.Listen):
		return fmt.Errorf("agent: Config.Listen %s: %w: set Config.TLS", cfg.Listen, ErrListen)
	}
	return nil
}

var errCut = fmt.Errorf("%w: no member can be reached", tiers.ErrUnavailable)

// serve starts the relay. It feeds other agents from the cache, which uses the disk until a member
// is reachable, and forwards their other streams to members.
func (a *Agent) serve() error {
	client := a.conn.Client
	port, err := peernet.OpenRelay(a.cfg.Network, a.cfg.Listen, peernet.RelayOptions{
		Certificates: a.certs, Logger: a.cfg.Logger,
		Up: func(ctx context.Context) (net.Conn, error) {
			if client.Cut() {
				return nil, errCut
			}
			if err := client.Ready(ctx); err != nil {
				return nil, err
			}
			addr, err := client.Address()
			if err != nil {
				return nil, err
			}
			return a.cfg.Network.Dial(ctx, addr)
		},
	})
	if err != nil {
		return fmt.Errorf("agent: Config.Listen: %w", err)
	}
	a.relay = &relay{port, remote.Serve(port.Feeds(), remote.Host{
		Member: "relay", FeedsOnly: true, Feeder: copies{a.conn.Tier}, Tier: client,
		Upstream: client,
		Cluster: func() string {
			cluster, _ := client.Whereabouts()
			return cmp.Or(cluster, a.conn.Disk.Cluster())
		},
		Routes: client.Prefixes, Changed: client.Rerouted, Alone: client.Alone,
		Ready: func() error { return nil }, Who: whoIsChild, Most: maxChildren,
		Logger: a.cfg.Logger,
		Piece: func(ctx context.Context, path string) (tiers.View, error) {
			return a.conn.Tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
		},
	})}
	return nil
}

// close sends the agents elsewhere. r may be nil.
func (r *relay) close() error {
	if r == nil {
		return nil
	}
	return errors.Join(r.port.Close(), r.feeds.Close())
}

// Agents is the number of agents that are connected to this one.
func (a *Agent) Agents() int {
	if a.relay == nil {
		return 0
	}
	return a.relay.port.Passed()
}

// Addr is where this agent serves others; nil: it does not.
func (a *Agent) Addr() net.Addr {
	if a.relay == nil {
		return nil
	}
	return a.relay.port.Addr()
}

// whoIsChild finds out who has connected. Addresses prove nothing here: members would see others.
func whoIsChild(c net.Conn) (remote.Agent, error) {
	subject, anybody, err := peernet.AgentOf(c)
	if err != nil || anybody {
		return remote.Agent{Trusted: anybody}, err
	}
	a := remote.Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: subject}}}
	a.From, _, err = net.SplitHostPort(c.RemoteAddr().String())
	return a, err
}

// copies feed others from what an agent keeps in memory.
type copies struct{ t *mirror.Tier }

// firstState is how long a feed waits for the copy that it comes from.
const firstState = 2 * time.Second

var errNoCopy = fmt.Errorf("%w: this relay has no whole copy of it", tiers.ErrUnavailable)

// maxCopies bounds the copies that are made for others: a member feeds an agent 4,096.
const maxCopies = 2048

// Feed begins a feed of a copy that has everything. Error: errNoCopy.
func (x copies) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	refuse := func() (tiers.Feed, error) {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: errNoCopy}
	}
	m := x.t.Mirror()
	if !tiers.ValidPath(q.Path) || m.Find(q.Path) == nil && len(m.Copies()) >= maxCopies {
		return refuse()
	}
	ctx, cancel := context.WithTimeout(context.Background(), firstState)
	defer cancel()
	if c := x.t.Memory(q.Path); c == nil || !c.Wait(ctx) || !c.Whole() {
		return refuse()
	}
	return m.Feed(q)
}
