package coord

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/mirror"
	"github.com/strata-coord/strata/tiers/mirror/disk"
	"github.com/strata-coord/strata/tiers/remote"
)

// guest is a node that is no member: it uses the cluster over a connection to one.
type guest struct {
	cfg    *Config
	dialer *peernet.Port
	client *remote.Client
	tier   *mirror.Tier // in front of client

	look context.CancelFunc // ends the first look for a member; nil: there is none
	work sync.WaitGroup
}

var _ part = (*guest)(nil)

// openGuest completes cfg, and begins to connect. With an error, what it returns is to be shut.
func openGuest(cfg *Config) (*guest, error) {
	g := &guest{cfg: cfg}
	if err := cfg.complete(); err != nil {
		return g, err
	}
	if cfg.Name == "" {
		cfg.Name = string(Agent)
	}
	dialer, who, err := cfg.dialer()
	if err != nil {
		return g, err
	}
	kept, err := cfg.memory(who, nil)
	if err != nil {
		return g, err
	}
	return connect(cfg, dialer, nil, kept, kept)
}

// memory opens what Dir has of the last start; nil: there is no Dir. who tells as whom members know
// this program, and members are more of their addresses than Join.
func (c *Config) memory(who func() string, members []string) (*disk.Disk, error) {
	if c.Dir == "" {
		return nil, nil
	}
	kept, err := disk.Open(disk.Config{
		Dir: c.Dir, Who: who, Members: slices.Concat(c.Join, members), Logger: c.Logger,
	})
	if err != nil {
		return nil, fmt.Errorf("coord: Config.Dir: %w", err)
	}
	return kept, nil
}

// firstLook is how long an agent looks for a member before what it has on disk counts.
const firstLook = time.Second

// connect begins to connect to a member at cfg.Join, or where find, if any, says. kept has what the
// last start knew, or is nil.
func connect(
	cfg *Config, dialer *peernet.Port, find func() []string, kept *disk.Disk, pins remote.PinStore,
) (g *guest, err error) {
	g = &guest{cfg: cfg, dialer: dialer}
	contracts := kept.Contracts()
	g.client, err = remote.Open(remote.Config{
		Members: cfg.Join, Find: find, Release: membership.CurrentRelease().VersionString(), Contracts: contracts,
		Logger: cfg.Logger, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return dialer.Dial(ctx, peernet.Agents, addr)
		},
		DialRelay: dialer.DialRelay, CutOff: peernet.ErrNoWayUp, Pins: pins,
	})
	if err != nil {
		return g, errors.Join(fmt.Errorf("coord: %w", err), kept.Close())
	}
	g.tier = mirror.Over(g.client, mirror.Options{Disk: kept, Logger: cfg.Logger})
	look, stop := context.WithCancel(context.Background())
	g.work.Go(func() { g.lookAround(look, len(contracts) > 0) })
	g.look = stop
	return g, nil
}

// instancePins pins the connection of a Role: Auto instance to the cluster that the instance has
// founded or joined, unless the connection has saved a pin of its own.
type instancePins struct {
	*disk.Disk

	dir *instanceDir
}

func (p instancePins) LoadPin() (cluster string, members []string) {
	cluster, members = p.Disk.LoadPin()
	// A voter must use the cluster of its own member.
	if s := p.dir.get(); s.Cluster != "" && (cluster == "" || s.Votes && cluster != s.Cluster) {
		return s.Cluster, s.Members
	}
	return cluster, members
}

// lookAround waits for a member until ctx ends. If none can be reached, but there is a relay or a
// disk to read from, what needs a member fails at once until one can.
func (g *guest) lookAround(ctx context.Context, disk bool) {
	if !disk {
		_ = g.client.Served(ctx) // or ctx has ended
		return
	}
	first, cancel := context.WithTimeout(ctx, firstLook)
	defer cancel()
	if err := g.client.Try(first); err != nil && ctx.Err() == nil {
		g.cfg.Logger.Warn("no member can be reached: until one can, reads are answered from what "+
			"was kept on disk", "dir", g.cfg.Dir, "err", err)
	}
}

// dialer opens streams to members, and shows them the key or the certificate that there is. who
// tells as whom the members know this program. Errors: ErrKeyFile, ErrCertificateFile.
func (c *Config) dialer() (d *peernet.Port, who func() string, err error) {
	o := peernet.Options{Mixed: c.TLS.Optional, Logger: c.Logger}
	if o.Certificates, err = c.TLS.open(false, c.Logger); err != nil {
		return nil, nil, err
	}
	who = o.Certificates.Identity
	if c.KeyFile != "" && (c.Role != Agent || c.TLS.Cert == "") { // an agent's certificate is enough
		if o.Keys, err = c.keys(); err != nil {
			return nil, nil, err
		}
		who = func() string { return "a member's key" }
	}
	return peernet.NewDialer(c.Network, o), who, nil
}

func (g *guest) access() (tiers.Tier, tiers.SafeSessions) {
	return g.tier, g.tier.Sessions(g.client.Sessions())
}
func (g *guest) addr() net.Addr   { return nil }
func (g *guest) zxid() tiers.Zxid { return g.client.Zxid() }
func (g *guest) member() *member  { return nil }
func (g *guest) alone() bool      { return g.client.Alone() }

func (g *guest) ready(ctx context.Context) error {
	if err := g.client.Ready(ctx); err != nil {
		return fmt.Errorf("coord: %s is not ready: %w", g.cfg.Name, err)
	}
	return nil
}

func (g *guest) readyErr() error { return g.client.ReadyErr() }

// settings has what the program was told of timeouts: the member that opens a session decides. Its
// routes say nothing of histories, as members don't tell agents.
func (g *guest) settings() ClusterSettings {
	s := ClusterSettings{
		Tick: g.cfg.Tick, MinSessionTimeout: g.cfg.MinSessionTimeout,
		MaxSessionTimeout: g.cfg.MaxSessionTimeout,
	}
	for _, prefix := range g.client.Prefixes() {
		if prefix == tiers.OwnPath { // nobody has configured it
			continue
		}
		c := g.client.Contract(prefix)
		r := Route{Prefix: prefix, Tier: c.Tier}
		if r.Tier == TierReadonly {
			r.MaxStaleness = c.MaxStaleness
		}
		s.Routes = append(s.Routes, r)
	}
	slices.SortFunc(s.Routes, func(a, b Route) int { return strings.Compare(a.Prefix, b.Prefix) })
	return s
}

// lookTimeout bounds a look at the tree for callers that give no time.
const lookTimeout = 2 * time.Second

func (g *guest) configuration() string {
	ctx, cancel := context.WithTimeout(context.Background(), lookTimeout)
	defer cancel()
	v, err := g.client.Read(ctx, tiers.Query{Path: configNodePath, Want: tiers.WantData})
	if err != nil {
		return "" // nobody knows
	}
	return string(v.Data)
}

func (g *guest) outcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
	sent time.Time, settle bool) (tiers.Outcome, error) {
	return g.client.OutcomeOf(ctx, session, request, sent, settle)
}

func (g *guest) status() Status {
	s := Status{
		Member: g.cfg.Name, Role: Agent, Ready: true, Zxid: int64(g.zxid()),
		Routes: g.settings().Routes,
	}
	s.CertificateExpiry, s.CAExpiry = g.dialer.Certificates().Expiry()
	if err := g.readyErr(); err != nil {
		s.Ready, s.Reason = false, err.Error()
	}
	return s
}

func (g *guest) tell(s *Stats) {
	c := remote.StatsOf(g.client)
	s.Retries, s.Reconnects, s.Watches = c.Resent, c.Reconnects, c.Watches
	s.Staleness, s.StalenessKnown = g.tier.Staleness()
}

func (g *guest) shut(_ context.Context, s *steps, _ bool) error {
	g.disconnect(s)
	return s.wait()
}

// disconnect ends the connection, if there is one.
func (g *guest) disconnect(s *steps) {
	if g == nil || g.client == nil {
		return
	}
	s.run("the connection to the cluster", func() error {
		if g.look != nil {
			g.look()
		}
		g.work.Wait()
		err := g.client.Close()
		if g.tier != nil {
			err = errors.Join(err, g.tier.Close())
		}
		return err
	})
}
