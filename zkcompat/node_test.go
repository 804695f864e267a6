package zkcompat_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
)

// These tests call Listen as an application does, with little more than a node's tier and session
// table. The tests of package server cover the derived behavior in more detail.

type (
	applicationTier     struct{ tiers.Tier }
	applicationSessions struct{ tiers.SafeSessions }
)

// wrappings are the ways in which an application can hide its node from the listener.
var wrappings = map[string]func(*zkcompat.Config, tiers.Provider){
	"nothing wrapped": func(*zkcompat.Config, tiers.Provider) {},
	"explicit readiness": func(c *zkcompat.Config, node tiers.Provider) {
		if member, ok := node.(*coord.Node); ok && member.Status().Role == coord.Voter {
			c.Ready = member.ReadyErr
		}
	},
	"tier wrapped": func(c *zkcompat.Config, _ tiers.Provider) { c.Tier = applicationTier{c.Tier} },
	"sessions wrapped": func(c *zkcompat.Config, _ tiers.Provider) {
		c.Sessions = applicationSessions{c.Sessions.(tiers.SafeSessions)}
	},
	"both wrapped": func(c *zkcompat.Config, node tiers.Provider) {
		c.Tier, c.Sessions = applicationTier{c.Tier}, applicationSessions{c.Sessions.(tiers.SafeSessions)}
		c.Node = node
	},
}

// directListener is a listener on one node of a simulated cluster.
type directListener struct {
	t       *testing.T
	network coordtest.Network
	addr    string
}

func listenAt(
	t *testing.T, c *coordtest.Cluster, i int, node tiers.Provider, wrap func(*zkcompat.Config, tiers.Provider),
) directListener {
	t.Helper()
	l, err := c.Network(i).Listen(c.Host(i) + ":2181")
	if err != nil {
		t.Fatal(err)
	}
	cfg := zkcompat.Config{Listen: l, Tier: node.Tier(), Logger: slog.New(slog.DiscardHandler)}
	switch node := node.(type) {
	case *coord.Node:
		cfg.Sessions = node.Sessions()
	case *agent.Agent:
		cfg.Sessions = node.Sessions()
	}
	if wrap != nil {
		wrap(&cfg, node)
	}
	s, err := zkcompat.Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close(context.Background()) })
	return directListener{t, c.Network(i), l.Addr().String()}
}

func (l directListener) dial(session zkclient.Session) (*zkclient.Conn, error) {
	session.Timeout = 40 * time.Second
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return l.network.Dial(ctx, addr) }
	conn, err := zkclient.Dial(l.t.Context(), dial, l.addr, session)
	if err == nil {
		l.t.Cleanup(conn.Close)
	}
	return conn, err
}

func (l directListener) connect(when string, session zkclient.Session) *zkclient.Conn {
	l.t.Helper()
	conn, err := l.dial(session)
	if err != nil {
		l.t.Fatalf("connect %s: %v", when, err)
	}
	return conn
}

func (l directListener) get(when string, conn *zkclient.Conn, path string) []byte {
	l.t.Helper()
	r := conn.Do(l.t.Context(), jute.NodeOp{Op: jute.OpGetData, Path: path})
	if !r.OK() {
		l.t.Fatalf("getData %s %s = %v, want success", path, when, &r)
	}
	return r.Body
}

func (l directListener) wantWord(word, want string) {
	l.t.Helper()
	nc, err := l.network.Dial(l.t.Context(), l.addr)
	if err != nil {
		l.t.Fatal(err)
	}
	defer nc.Close()
	if _, err := io.WriteString(nc, word); err != nil {
		l.t.Fatal(err)
	}
	if got, err := io.ReadAll(nc); !strings.Contains(string(got), want) {
		l.t.Errorf("%s = %q, %v, want it to contain %q", word, got, err, want)
	}
}

func putAtMember(t *testing.T, c *coordtest.Cluster, path string) {
	t.Helper()
	if _, err := c.Node(0).Put(t.Context(), path, nil); err != nil {
		t.Fatal(err)
	}
}

func TestListenerOfMemberFollowsOutage(t *testing.T) {
	t.Parallel()
	for name, wrap := range wrappings {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
					cfg.Tick = 3 * time.Second
				}))
				putAtMember(t, c, "/config/a")
				l := listenAt(t, c, 0, c.Node(0), wrap)
				l.wantWord("conf", "tickTime=3000\n")
				l.wantWord("conf", "dataDir="+c.Node(0).Disk().Dir+"\n")
				first := l.connect("with a quorum", zkclient.Session{})
				l.get("with a quorum", first, "/config/a")

				c.Crash(1)
				c.Crash(2)
				<-time.After(10 * time.Second)
				if first.Lost() == nil {
					t.Error("the client is still connected, want it to look for a member with a quorum")
				}
				l.wantWord("isro", "ro")
				l.get("without a quorum", l.connect("without a quorum", first.Session()), "/config/a")
				if !l.connect("in read-only mode", zkclient.Session{AllowReadOnly: true}).ReadOnly() {
					t.Error("the connection is writable, want read-only mode")
				}
			})
		})
	}
}

func TestListenerOfRestartedMemberServesDiscoveryWithoutQuorum(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		putAtMember(t, c, "/services/api")
		<-time.After(5 * time.Second) // until the member has saved the znode
		for i := range 3 {
			c.Crash(i)
		}
		c.Restart(0)
		l := listenAt(t, c, 0, c.Node(0), nil)
		<-time.After(5 * time.Second)
		l.get("after the restart", l.connect("after the restart", zkclient.Session{}), "/services/api")
	})
}

func TestListenerOfMemberAppliesClusterLimits(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		putAtMember(t, c, "/hot")
		if err := limits.Set(t.Context(), c.Node(0), limits.Limit{Path: "/hot", Rate: 1}); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Second)
		l := listenAt(t, c, 0, c.Node(0), nil)
		conn, start := l.connect("with a limit", zkclient.Session{}), time.Now()
		for range 10 {
			l.get("with a limit", conn, "/hot")
		}
		if took := time.Since(start); took < 5*time.Second {
			t.Errorf("10 reads took %v, want at least 5s at one per second", took)
		}
	})
}

// agentKinds start a cluster whose node 1 reaches the only voter, node 0, as an agent.
var agentKinds = map[string]func(t *testing.T) (*coordtest.Cluster, tiers.Provider){
	"package agent": func(t *testing.T) (*coordtest.Cluster, tiers.Provider) {
		// This member trusts no agent, so it accepts a login only with its password.
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Standalone = true }))
		return c, c.Agent(c.AddAgent(func(cfg *agent.Config) { cfg.Mirror = []string{"/config"} }))
	},
	"role Auto": func(t *testing.T) (*coordtest.Cluster, tiers.Provider) {
		c := seeded.NewCluster(t, 2, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Role, cfg.Voters, cfg.BootstrapExpect = coord.Auto, 1, 1
		}))
		return c, c.Node(1)
	},
}

func TestListenerOfAgentLogsInAndServesCacheOffline(t *testing.T) {
	t.Parallel()
	for kind, start := range agentKinds {
		for name, wrap := range wrappings {
			t.Run(kind+", "+name, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					c, node := start(t)
					putAtMember(t, c, "/config/a")
					secret := tiers.Op{Kind: tiers.OpCreate, Path: "/secret", ACL: []tiers.ACL{
						{Perms: tiers.PermAll, Who: config.Digest("ann", "password")},
					}}
					if _, err := tiers.Do(t.Context(), c.Node(0).Tier(), tiers.Txn{Ops: []tiers.Op{secret}}); err != nil {
						t.Fatal(err)
					}
					l := listenAt(t, c, 1, node, wrap)

					ann := l.connect("with a member", zkclient.Session{})
					login := jute.AppendBuffer(jute.AppendString(jute.AppendInt(nil, 0), "digest"), []byte("ann:password"))
					ann.Send(jute.OpAuth, login, func(zkclient.Reply) {})
					l.get("after a login", ann, "/secret")
					l.wantWord("srvr", "Mode: observer\n")
					first := l.connect("with a member", zkclient.Session{})
					l.get("with a member", first, "/config/a")
					<-time.After(3 * time.Second)

					c.Crash(0)
					first.Close()
					<-time.After(15 * time.Second)
					l.get("as a new client", l.connect("without a member", zkclient.Session{}), "/config/a")
					l.get("after a reconnect", l.connect("again without a member", first.Session()), "/config/a")
				})
			})
		}
	}
}

func TestListenerOfAgentSavesOwnershipInItsDirectory(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		dir := t.TempDir() // removed after the agent has closed its files
		c := seeded.NewCluster(t, 1)
		i := c.AddAgent(func(cfg *agent.Config) { cfg.Dir = dir })
		listenAt(t, c, i, c.Agent(i), nil).connect("with a member", zkclient.Session{})
		<-time.After(3 * time.Second)
		if _, err := os.Stat(filepath.Join(dir, "ownership")); err != nil {
			t.Errorf("the sessions' ownership was not saved: %v", err)
		}
	})
}

// A wrapper that embeds tiers.Sessions hides the deadlines that protect a lock holder.
func TestLockHolderCannotResumeThroughWrappedSessionsWithoutQuorum(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		l := listenAt(t, c, 0, c.Node(0), func(cfg *zkcompat.Config, _ tiers.Provider) {
			cfg.Sessions = struct{ tiers.Sessions }{cfg.Sessions}
		})
		holder := l.connect("with a quorum", zkclient.Session{})
		const ephemeral = 1
		lock := jute.NodeOp{Op: jute.OpCreate, Path: "/lock", Flags: ephemeral, ACL: []jute.ACL{
			{Perms: int32(tiers.PermAll), Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"},
		}}
		if r := holder.Do(t.Context(), lock); !r.OK() {
			t.Fatalf("create /lock = %v, want success", &r)
		}
		c.Isolate(0)
		<-time.After(25 * time.Second)
		if _, err := l.dial(holder.Session()); err == nil {
			t.Error("the holder has resumed its session, want it to be refused without a quorum")
		}
	})
}

func TestListenRejectsNodeOfAnotherType(t *testing.T) {
	_, err := zkcompat.Listen(zkcompat.Config{Node: foreignNode{}})
	if err == nil || !strings.Contains(err.Error(), "want a *coord.Node") {
		t.Errorf("Listen = %v, want an error that names the valid types", err)
	}
}

type foreignNode struct{}

func (foreignNode) Tier() tiers.Tier { return applicationTier{} }

// Both listeners save the file "ownership", so neither may overwrite the sessions of the other.
func TestListenersOfOneAgentKeepEachOthersOwnership(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		dir := t.TempDir() // removed after the agent has closed its files
		c := seeded.NewCluster(t, 1)
		putAtMember(t, c, "/config/a")
		i := c.AddAgent(func(cfg *agent.Config) { cfg.Dir, cfg.Mirror = dir, []string{"/config"} })
		addrs := []string{c.Host(i) + ":2181", c.Host(i) + ":2182"}
		var clients []*zkclient.Conn
		var servers []*zkcompat.Server
		listen := func(addr string) directListener {
			l, err := c.Network(i).Listen(addr)
			if err != nil {
				t.Fatal(err)
			}
			s, err := zkcompat.Listen(zkcompat.Config{Listen: l, Node: c.Agent(i), Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { s.Close(context.Background()) })
			servers = append(servers, s)
			return directListener{t, c.Network(i), addr}
		}
		for _, addr := range addrs {
			l := listen(addr)
			clients = append(clients, l.connect("with a member", zkclient.Session{}))
			l.get("with a member", clients[len(clients)-1], "/config/a")
		}
		<-time.After(5 * time.Second) // until the agent has saved its cache and the ownership

		c.Crash(0)
		for _, s := range servers {
			s.Close(t.Context())
		}
		c.Crash(i)
		c.Restart(i)
		<-time.After(15 * time.Second)
		for n, addr := range addrs {
			l := listen(addr)
			l.get("after the restart", l.connect("to "+addr+" after the restart", clients[n].Session()), "/config/a")
		}
	})
}

// The client restores its watch by the last zxid that it has seen, which must not be the node's.
func TestListenerOfReplacedTierReportsChangeMissedDuringReconnect(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c, tier := seeded.NewCluster(t, 1), memtier.New(memtier.Options{})
		defer tier.Close()
		for range 10 {
			putAtMember(t, c, "/ahead")
		}
		write := func(kind tiers.OpKind) {
			op := tiers.Op{Kind: kind, Path: "/a", ACL: tiers.OpenACL, Version: tiers.AnyVersion}
			if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		write(tiers.OpCreate)
		l := listenAt(t, c, 0, c.Node(0), func(cfg *zkcompat.Config, _ tiers.Provider) { cfg.Tier = tier })
		first := l.connect("before the change", zkclient.Session{})
		l.get("before the change", first, "/a")
		first.Close()
		write(tiers.OpSetData)

		session := first.Session()
		second, events := l.connect("after the change", session), make(chan jute.WatcherEvent, 1)
		second.OnEvent(func(e jute.WatcherEvent) { events <- e })
		record := jute.AppendLong(nil, session.Seen)
		for _, paths := range [][]string{{"/a"}, {}, {}} { // data, exists and child watches
			record = jute.AppendStrings(record, paths)
		}
		second.Send(jute.OpSetWatches, record, func(zkclient.Reply) {})
		select {
		case <-events:
		case <-time.After(5 * time.Second):
			t.Errorf("setWatches since zxid %d caused no event, want one for the change of /a", session.Seen)
		}
	})
}
