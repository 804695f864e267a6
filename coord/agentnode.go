package coord

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// agentNode implements a node with Role Agent. It holds no replica, and sends its requests over a
// connection to a member.
type agentNode struct {
	cfg    *Config
	dialer *peernet.Port
	conn   *agentconn.Conn // nil until connect has succeeded

	cancel context.CancelFunc // cancels the wait for the first connection to a member
	work   sync.WaitGroup

	served        atomic.Bool // a member, a relay or the disk cache has served the node
	reachedQuorum atomic.Bool // a member with a quorum has served the node
}

var _ backend = (*agentNode)(nil)

// openAgentNode applies defaults to cfg and starts connecting. The caller must call shutdown on the
// result even if there is an error.
func openAgentNode(cfg *Config) (*agentNode, error) {
	a := &agentNode{cfg: cfg}
	if err := cfg.complete(); err != nil {
		return a, err
	}
	cfg.Name = cmp.Or(cfg.Name, string(Agent))
	dialer, identity, err := cfg.dialer()
	if err != nil {
		return a, err
	}
	return a, a.connect(dialer, agentconn.Config{Identity: identity})
}

// connect completes the connection settings in c from the node's Config, and starts connecting to a
// member in the background.
func (a *agentNode) connect(dialer *peernet.Port, c agentconn.Config) (err error) {
	c.Members, c.Dir, c.Network, c.Logger = a.cfg.Join, a.cfg.Dir, a.cfg.Network, a.cfg.Logger
	c.Release = membership.CurrentRelease().VersionString()
	c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return dialer.Dial(ctx, peernet.Agents, addr)
	}
	c.DialRelay, c.Certificates, a.dialer = dialer.DialRelay, dialer.Certificates(), dialer
	if a.conn, err = agentconn.Open(c); err != nil {
		return fmt.Errorf("coord: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	a.work.Go(func() { a.trackStart(ctx) })
	return nil
}

// dialer returns a peernet.Port for outgoing connections, which presents the configured cluster key
// or certificate, and a function that returns the identity under which members know this node. It
// returns ErrKeyFile or ErrCertificateFile for unusable files.
func (c *Config) dialer() (d *peernet.Port, who func() string, err error) {
	o := peernet.Options{Mixed: c.TLS.Optional, Logger: c.Logger}
	role := certs.Agent
	if c.Role == Auto {
		role |= certs.Member
	}
	if o.Certificates, err = c.TLS.open(role, c.Logger); err != nil {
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

func (a *agentNode) access() (tiers.Tier, tiers.SafeSessions) {
	return a.conn.Tier, a.conn.Sessions()
}

func (a *agentNode) agentConn() *agentconn.Conn { return a.conn }

func (a *agentNode) addr() net.Addr { return nil }

func (a *agentNode) zxid() tiers.Zxid { return a.conn.Client.Zxid() }

func (a *agentNode) quorumLost() bool { return a.conn.Client.Alone() }

func (a *agentNode) ready(ctx context.Context) error {
	if err := a.conn.Client.Ready(ctx); err != nil {
		return fmt.Errorf("coord: %s is not ready: %w", a.cfg.Name, err)
	}
	return nil
}

func (a *agentNode) readyErr() error { return a.conn.Client.ReadyErr() }

// settings returns the cluster's routes and the agent's own session timeout settings, which the
// member that opens a session may override. The routes lack their version history options, because
// members do not send those to agents.
func (a *agentNode) settings() ClusterSettings {
	s := ClusterSettings{
		Tick: a.cfg.Tick, MinSessionTimeout: a.cfg.MinSessionTimeout,
		MaxSessionTimeout: a.cfg.MaxSessionTimeout,
	}
	for _, prefix := range a.conn.Client.Prefixes() {
		if prefix == tiers.OwnPath { // this route is implicit, so it is not listed
			continue
		}
		c := a.conn.Client.Contract(prefix)
		r := Route{Prefix: prefix, Tier: c.Tier}
		if r.Tier == TierReadonly {
			r.MaxStaleness = c.MaxStaleness
		}
		s.Routes = append(s.Routes, r)
	}
	slices.SortFunc(s.Routes, func(a, b Route) int { return strings.Compare(a.Prefix, b.Prefix) })
	return s
}

// configReadTimeout limits the read of /zookeeper/config, whose callers provide no context.
const configReadTimeout = 2 * time.Second

func (a *agentNode) configuration() string {
	ctx, cancel := context.WithTimeout(context.Background(), configReadTimeout)
	defer cancel()
	v, err := a.conn.Client.Read(ctx, tiers.Query{Path: configNodePath, Want: tiers.WantData})
	if err != nil {
		return "" // the configuration is unknown
	}
	return string(v.Data)
}

func (a *agentNode) outcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
	sent time.Time, settle bool) (tiers.Outcome, error) {
	return a.conn.Client.OutcomeOf(ctx, session, request, sent, settle)
}

func (a *agentNode) status() Status {
	s := Status{
		Member: a.cfg.Name, Role: Agent, Ready: true, Zxid: int64(a.zxid()),
		Routes: a.settings().Routes,
	}
	s.CertificateExpiry, s.CAExpiry = a.conn.CertificateExpiry()
	if err := a.conn.ReloadErr(); err != nil {
		s.Unfinished = []string{err.Error()}
	}
	if err := a.readyErr(); err != nil {
		s.Ready, s.Reason = false, err.Error()
	}
	return s
}

func (a *agentNode) addStats(s *Stats) { a.conn.AddStats(s) }

func (a *agentNode) shutdown(_ context.Context, s *shutdownSteps, _ bool) error {
	a.disconnect(s)
	return s.wait()
}

// disconnect closes the agent's connection to its member, if there is one, as one step of the
// shutdown.
func (a *agentNode) disconnect(s *shutdownSteps) {
	if a.conn == nil {
		return
	}
	s.run("the connection to the cluster to close", func() error {
		a.cancel()
		a.work.Wait()
		return a.conn.Close()
	})
}
