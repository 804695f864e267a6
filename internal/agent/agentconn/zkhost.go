package agentconn

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
)

// HostedSessions is like [Conn.Sessions], and the result is also the given zkhost.Source.
func (c *Conn) HostedSessions(source zkhost.SourceFunc) tiers.SafeSessions {
	table := c.Sessions()
	return &hostedSessions{table, table.(tiers.SeenSessions), source}
}

type hostedSessions struct {
	tiers.SafeSessions
	tiers.SeenSessions
	zkhost.Source
}

// NewHost describes the agent with this connection to a ZooKeeper listener.
func (c *Conn) NewHost(node tiers.Provider) *zkhost.Host {
	cert, ca := c.CertificateExpiry()
	info, inheritance := &observerInfo{conn: c}, &aclInheritance{node: node}
	return &zkhost.Host{
		Provider: node, Sessions: c.Sessions(), Turns: apptier.EntryOf(node.Tier()).Turns,
		Agent: true, ServeOffline: c.serveOffline, Dir: c.dir, Ledgers: &c.ledgers,
		Login: c.Client.Login, Zxid: c.Client.Zxid, ReadOnly: c.Client.Alone,
		Alone:      func() bool { return c.Client.Member() == "" },
		Tasks:      []zkhost.Task{inheritance.follow},
		LocalPaths: c.localPaths, InheritsACLs: inheritance.enabled,
		HasCertificates: !cert.IsZero() || !ca.IsZero(),
		// Curator would leave the agent and connect to the members.
		HidesClientAddresses: true,
		Info:                 info.get, EachDataWatch: c.Tier.EachDataWatch, WatchesOf: c.WatchesOf,
	}
}

// localPaths implements zkhost.Host.LocalPaths.
func (c *Conn) localPaths() []string {
	prefixes := slices.DeleteFunc(c.Client.Prefixes(), func(prefix string) bool {
		return c.Client.Contract(prefix).Linearizable
	})
	return append(prefixes, c.Tier.Roots()...)
}

// aclInheritance is an agent's view of the setting of package aclinherit.
type aclInheritance struct {
	node tiers.Provider
	off  atomic.Bool
}

// enabled reports true until the setting is known, so that the first clients of a restarted agent
// are not denied.
func (a *aclInheritance) enabled() bool { return !a.off.Load() }

// follow tracks the setting until ctx is canceled.
func (a *aclInheritance) follow(ctx context.Context, _ func(string)) {
	a.watch(ctx)
	for retry.Sleep(ctx, time.Second) == nil {
		a.watch(ctx)
	}
}

// watch tracks the setting until the watch fails.
func (a *aclInheritance) watch(ctx context.Context) {
	present := false
	for e, err := range data.Watch(ctx, a.node, aclinherit.Path) {
		if err != nil {
			return
		}
		if e.Kind != data.Complete && e.Path == aclinherit.Path {
			present = e.Kind == data.Present
		}
		a.off.Store(!present)
	}
}

// observerInfo describes an agent to ZooKeeper's tools, to which it is an observer.
type observerInfo struct {
	conn   *Conn
	znodes atomic.Int64 // the last result of countZnodes
}

func (v *observerInfo) get() zkhost.Info {
	if v.conn.Client.ReadyErr() != nil {
		return zkhost.Info{}
	}
	return zkhost.Info{Mode: "observer", Zxid: v.conn.Client.Zxid(), Znodes: v.countZnodes()}
}

// znodeCountTimeout bounds how long an agent waits for its member's znode count when it answers a
// four-letter word such as "mntr".
const znodeCountTimeout = 250 * time.Millisecond

// countZnodes returns the number of znodes in the cluster, or the last known number if the member
// does not provide it in time.
func (v *observerInfo) countZnodes() int {
	ctx, cancel := context.WithTimeout(context.Background(), znodeCountTimeout)
	defer cancel()
	root, err := v.conn.Tier.Read(ctx, tiers.Query{
		Path: "/", Want: tiers.WantDescendants, Prefix: true,
		Caller: []tiers.Identity{{Scheme: "super"}},
	})
	if err == nil {
		v.znodes.Store(int64(root.Count) + 1)
	}
	return int(v.znodes.Load())
}
