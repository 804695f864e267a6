package server

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/buildinfo"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic/tally"
	"github.com/strata-coord/strata/zkcompat"
)

// agentNode is an *agent.Agent, or a coord.Node that connects like one.
type agentNode interface {
	discoveryhttp.Node
	config.Node
	Sessions() tiers.SafeSessions
	Login(who tiers.Identity, password string) (logout func())
	Ready(context.Context) error
	ReadyErr() error
	ReadErr(context.Context) error
	Done() <-chan struct{}
	QuorumLost() bool
	Member() string
	From() netip.Addr
	Agents() int
	Zxid() tiers.Zxid
	Staleness() (age time.Duration, known bool)
	CertificateExpiry() (cert, ca time.Time)
	WatchesOf(tiers.Watcher) int
	EachDataWatch(func(w tiers.Watcher, path string))
}

// nodeAgent adapts a coord.Node with the role Agent or Auto to agentNode.
type nodeAgent struct{ *coord.Node }

// unnamedMember is the placeholder shown for the member to which a coord.Node is connected, because
// a Node does not expose that member's name.
const unnamedMember = "(unnamed)"

func (n nodeAgent) Member() string {
	if n.ReadyErr() != nil {
		return ""
	}
	return unnamedMember
}

// Sessions returns the node's session table, which for every coord.Node is a tiers.SafeSessions.
func (n nodeAgent) Sessions() tiers.SafeSessions { return n.Node.Sessions().(tiers.SafeSessions) }

func (n nodeAgent) ReadErr(context.Context) error { return n.ReadyErr() }

func (nodeAgent) From() netip.Addr { return netip.Addr{} }

func (nodeAgent) Agents() int { return 0 }

// WatchesOf counts a watcher's watches in the agent's cache. It overrides Node.WatchesOf, which
// counts those on a member.
func (n nodeAgent) WatchesOf(w tiers.Watcher) int {
	if cache, ok := tally.Below(n.Tier()).(tiers.WatchCounter); ok {
		return cache.WatchesOf(w)
	}
	return 0
}

func (n nodeAgent) Staleness() (age time.Duration, known bool) {
	s := n.Stats()
	return s.Staleness, s.StalenessKnown
}

func (n nodeAgent) CertificateExpiry() (cert, ca time.Time) {
	s := n.Status()
	return s.CertificateExpiry, s.CAExpiry
}

// agentBackend implements the admin API and the ZooKeeper callbacks for an agentNode.
type agentBackend struct {
	srv     *Server
	members string // the addresses to which the agent connects, for messages

	node       atomic.Pointer[agentNode] // nil until the agent is open
	openErr    atomic.Pointer[error]     // the last error of agent.Open
	znodeCount atomic.Int64              // the last result of countZnodes
	offline    *offlineSessions          // nil until the agent is open; guarded by srv.lifecycle
}

func (v *agentBackend) open(a agentNode) {
	v.offline = newOfflineSessions(a)
	v.node.Store(&a)
}

func (v *agentBackend) close() {
	if v.offline != nil {
		v.offline.close()
	}
}

// current returns the agent, or nil if it is not open yet.
func (v *agentBackend) current() agentNode {
	if a := v.node.Load(); a != nil {
		return *a
	}
	return nil
}

// zkConfig returns the agent's part of the ZooKeeper server configuration.
func (v *agentBackend) zkConfig(a agentNode, dir string) zkcompat.Config {
	cert, ca := a.CertificateExpiry()
	return zkcompat.Config{
		Tier: agentChain(a, v.offline), Sessions: v.offline, Login: a.Login,
		SessionsWait: true, AllowX509ACLs: !cert.IsZero() || !ca.IsZero(),
		OwnershipFile: ownershipFile(dir), WatchesOf: a.WatchesOf, EachDataWatch: a.EachDataWatch,
		Applied: a.Zxid, ReadOnly: a.QuorumLost, Alone: func() bool { return a.Member() == "" },
	}
}

// readyErr returns nil while the agent is connected to a member, and otherwise the reason.
func (v *agentBackend) readyErr() error {
	a, openErr := v.current(), v.openErr.Load()
	switch {
	case v.srv.stopping():
		return errStopping
	case v.srv.liveErr() != nil:
		return errNodeClosed
	case a != nil:
		return a.ReadyErr()
	case openErr != nil:
		return *openErr
	}
	return fmt.Errorf("connecting to %s", cmp.Or(v.members, "the cluster"))
}

// status returns the agent's status.
func (v *agentBackend) status() admin.Status {
	s := admin.Status{Version: buildinfo.Read().Version, Role: admin.RoleAgent, Ready: true}
	if err := v.readyErr(); err != nil {
		s.Ready, s.Reason = false, strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	a := v.current()
	if a == nil {
		return s
	}
	s.Member, s.Zxid, s.Agents = a.Member(), a.Zxid().String(), a.Agents()
	cert, ca := a.CertificateExpiry()
	s.ReadOnly, s.Certificates = a.QuorumLost(), v.srv.certificates("agent", cert, ca)
	if age, known := a.Staleness(); known {
		s.StalenessMS = new(age.Milliseconds())
	}
	return s
}

// serverInfo adds the agent's state to i. To ZooKeeper tools, an agent is an observer.
func (v *agentBackend) serverInfo(i zkcompat.ServerInfo) zkcompat.ServerInfo {
	if v.readyErr() == nil {
		i.Mode, i.Zxid, i.Znodes = "observer", v.current().Zxid(), v.countZnodes()
	}
	return i
}

// cacheLoadTimeout bounds how long a readiness probe waits for the disk cache.
const cacheLoadTimeout = 250 * time.Millisecond

// readErr implements /readyz?for=reads.
func (v *agentBackend) readErr() error {
	a := v.current()
	if a == nil || v.srv.stopping() {
		return v.readyErr()
	}
	ctx, cancel := context.WithTimeout(context.Background(), cacheLoadTimeout)
	defer cancel()
	return a.ReadErr(ctx)
}

// znodeCountTimeout bounds how long an agent waits for its member's znode count when it answers a
// four-letter word such as "mntr".
const znodeCountTimeout = 250 * time.Millisecond

// countZnodes returns the number of znodes in the cluster, or the last known number if the member
// does not provide it in time.
func (v *agentBackend) countZnodes() int {
	ctx, cancel := context.WithTimeout(context.Background(), znodeCountTimeout)
	defer cancel()
	root, err := tally.Below(v.current().Tier()).Read(ctx, tiers.Query{
		Path: "/", Want: tiers.WantDescendants, Prefix: true,
		Caller: []tiers.Identity{{Scheme: "super"}},
	})
	if err == nil {
		v.znodeCount.Store(int64(root.Count) + 1)
	}
	return int(v.znodeCount.Load())
}
