package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/buildinfo"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

// agentNode is an *agent.Agent, or a coord.Node with the role Agent or Auto, and its connection.
type agentNode struct {
	agentOwner
	conn *agentconn.Conn
}

// agentOwner is the part of an agentNode that belongs to the application's handle.
type agentOwner interface {
	discoveryhttp.Node
	Done() <-chan struct{}
}

// agentBackend implements the admin API and the ZooKeeper callbacks for an agentNode.
type agentBackend struct {
	srv     *Server
	members []string // the configured addresses to which the agent connects

	node       atomic.Pointer[agentNode] // nil until the agent is open
	openErr    atomic.Pointer[error]     // the last error of agent.Open
	znodeCount atomic.Int64              // the last result of countZnodes
	offline    *offlineSessions          // nil until the agent is open; guarded by srv.lifecycle
}

func (v *agentBackend) open(a *agentNode) {
	v.offline = newOfflineSessions(a)
	v.node.Store(a)
}

func (v *agentBackend) close() {
	if v.offline != nil {
		v.offline.close()
	}
}

// current returns the agent, or nil if it is not open yet.
func (v *agentBackend) current() *agentNode { return v.node.Load() }

// zkConfig returns the agent's part of the ZooKeeper server configuration.
func (v *agentBackend) zkConfig(a *agentNode, dir string) zkcompat.Config {
	cert, ca := a.conn.CertificateExpiry()
	return zkcompat.Config{
		Tier: agentChain(a, v.offline), Sessions: v.offline, Login: a.conn.Client.Login,
		SessionsWait: true, AllowX509ACLs: !cert.IsZero() || !ca.IsZero(),
		OwnershipFile: ownershipFile(dir), WatchesOf: a.conn.WatchesOf,
		EachDataWatch: a.conn.Tier.EachDataWatch,
		Applied:       a.conn.Client.Zxid, ReadOnly: a.conn.Client.Alone,
		Alone:      func() bool { return a.conn.Client.Member() == "" },
		LocalPaths: a.localPaths,
		// Curator would leave the agent and connect to the members.
		RedactConfig: redactClientAddresses,
	}
}

// localPaths implements zkcompat.Config.LocalPaths.
func (a *agentNode) localPaths() []string {
	prefixes := slices.DeleteFunc(a.conn.Client.Prefixes(), func(prefix string) bool {
		return a.conn.Client.Contract(prefix).Linearizable
	})
	return append(prefixes, a.conn.Tier.Roots()...)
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
		return a.conn.Client.ReadyErr()
	case openErr != nil:
		return *openErr
	}
	return fmt.Errorf("connecting to %s", cmp.Or(strings.Join(v.members, ","), "the cluster"))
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
	s.Member, s.Zxid = a.conn.Client.Member(), a.conn.Client.Zxid().String()
	if relay, ok := a.agentOwner.(*agent.Agent); ok {
		s.Agents = relay.Agents()
	}
	cert, ca := a.conn.CertificateExpiry()
	s.ReadOnly, s.Certificates = a.conn.Client.Alone(), v.srv.certificates("agent", cert, ca)
	if err := a.conn.ReloadErr(); err != nil {
		s.Unfinished = []string{err.Error()}
	}
	if age, known := a.conn.Tier.Staleness(); known {
		s.StalenessMS = new(age.Milliseconds())
	}
	return s
}

// clusterAddresses returns admin.Status.ClusterAddresses.
func (v *agentBackend) clusterAddresses() []string {
	all := slices.Clone(v.members)
	if a := v.current(); a != nil {
		_, reported := a.conn.Client.Whereabouts()
		all = append(all, reported...)
		if relay, ok := a.agentOwner.(*agent.Agent); ok && relay.Addr() != nil {
			all = append(all, relay.Addr().String())
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// serverInfo adds the agent's state to i. To ZooKeeper tools, an agent is an observer.
func (v *agentBackend) serverInfo(i zkcompat.ServerInfo) zkcompat.ServerInfo {
	if v.readyErr() == nil {
		i.Mode, i.Zxid, i.Znodes = "observer", v.current().conn.Client.Zxid(), v.countZnodes()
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
	return a.conn.ReadErr(ctx)
}

// znodeCountTimeout bounds how long an agent waits for its member's znode count when it answers a
// four-letter word such as "mntr".
const znodeCountTimeout = 250 * time.Millisecond

// countZnodes returns the number of znodes in the cluster, or the last known number if the member
// does not provide it in time.
func (v *agentBackend) countZnodes() int {
	ctx, cancel := context.WithTimeout(context.Background(), znodeCountTimeout)
	defer cancel()
	root, err := v.current().conn.Tier.Read(ctx, tiers.Query{
		Path: "/", Want: tiers.WantDescendants, Prefix: true,
		Caller: []tiers.Identity{{Scheme: "super"}},
	})
	if err == nil {
		v.znodeCount.Store(int64(root.Count) + 1)
	}
	return int(v.znodeCount.Load())
}
