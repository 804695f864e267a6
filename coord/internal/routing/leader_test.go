package routing

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// testLeader is the leader of a cluster of two members, with real tiers. The follower replicates
// the Raft log without a vote, but the test scripts its replies to a route change. A test can
// therefore act at each step of the change. Rerouter.Run does not run.
type testLeader struct {
	*Rerouter
	t        *testing.T
	net      *simnet.Net
	follower *strong.Tier
	// onMove and onSurvey produce the follower's replies, while the leader waits for them. They do
	// not run on the test's goroutine. If they are nil, the follower agrees with the leader.
	onMove   func(*moveRequest, *moveReply) error
	onSurvey func(*surveyRequest) ([]Effect, error)
}

// sessionlessTree supports a session table that hosts no sessions, and therefore writes nothing.
type sessionlessTree struct{ sessions.Replicated }

func (sessionlessTree) ReadOnly() bool                     { return true }
func (sessionlessTree) ReadOnlyChanged() <-chan struct{}   { return nil }
func (sessionlessTree) OnSessionEnd(func(tiers.SessionID)) {}
func (sessionlessTree) OnSessionMove(func(sessions.Move))  {}

var followerServer = strong.Server{Name: "follower", Address: "10.0.0.2:7400"}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withLeader runs f on fake time. The root is on a strong route, and /services on an eventual one.
func withLeader(t *testing.T, f func(t *testing.T, l *testLeader)) {
	faketime.Test(t, func(t *testing.T) { f(t, newTestLeader(t)) })
}

func testSettings(revision uint64, routes ...Route) Settings {
	return Settings{
		Routes: append([]Route{{Prefix: "/", Tier: TierStrong}}, routes...), Revision: revision,
		Tick: time.Second, MinSessionTimeout: time.Second, MaxSessionTimeout: time.Minute,
	}
}

func newTestAgreement(t *testing.T, c AgreementConfig) *Agreement {
	t.Helper()
	c.Name, c.Logger = "leader", slog.New(slog.DiscardHandler)
	a, err := NewAgreement(c)
	mustSucceed(t, err)
	return a
}

func openStrongTier(
	t *testing.T, network peernet.Network, s strong.Server, onSettings func([]byte),
) (*strong.Tier, *peernet.Port) {
	t.Helper()
	port, err := peernet.Open(network, s.Address, peernet.Options{})
	mustSucceed(t, err)
	t.Cleanup(func() { port.Close() })
	log := raft.NewInmemStore()
	stores := &strong.Stores{
		Log: log, Stable: log, Snapshots: raft.NewInmemSnapshotStore(), Incarnation: 1,
	}
	tier, err := strong.Open(strong.Config{
		Name: s.Name, Identity: [16]byte{s.Name[0]}, Port: port, Advertise: s.Address,
		Logger: slog.New(slog.DiscardHandler), OnSettings: onSettings,
		Stores: func() (*strong.Stores, error) { return stores, nil },
	})
	mustSucceed(t, err)
	t.Cleanup(func() { tier.Close() })
	return tier, port
}

func newTestLeader(t *testing.T) *testLeader {
	l := &testLeader{t: t, net: simnet.New(1)}
	s := testSettings(0, Route{Prefix: "/services", Tier: TierEventual})
	a := newTestAgreement(t, AgreementConfig{Initial: s, Peers: l, Cluster: l})
	self := strong.Server{Name: a.self, Address: "10.0.0.1:7400", Voter: true}
	tree, port := openStrongTier(t, l.net.Host("10.0.0.1"), self, func(b []byte) {
		a.OnCommit(b)
		a.SetPersisted(a.Current().Revision)
	})
	l.follower, _ = openStrongTier(t, l.net.Host("10.0.0.2"), followerServer, nil)
	tree.BeginAt(strong.NewestLevel, nil)
	mustSucceed(t, tree.Bootstrap([]strong.Server{self}))
	l.awaitLeader(tree)
	mustSucceed(t, tree.Wait(t.Context()))
	mustSucceed(t, tree.Add(t.Context(), followerServer))

	gossip, err := eventual.Open(eventual.Config{
		Name: a.self, Port: port, Mounts: EventualMounts(s.Routes),
	})
	mustSucceed(t, err)
	t.Cleanup(func() { gossip.Close() })
	table, err := NewTable(
		TableConfig{Strong: tree, Eventual: gossip, Zxid: func() tiers.Zxid { return 1 }}, &s)
	mustSucceed(t, err)
	hosted := sessions.New(sessions.Config{Replicated: sessionlessTree{}, Tick: time.Hour})
	t.Cleanup(hosted.Stop)
	table.SetSessions(hosted)
	mustSucceed(t, a.Activate(table.Apply, table.RejectAll))
	c := LeaderConfig{
		Agreement: a, Table: table, Raft: tree, Logger: a.log,
		Resolve: func(string) (string, bool) { return followerServer.Address, true },
	}
	l.Rerouter = NewRerouter(c)
	s.Revision++
	mustSucceed(t, l.Commit(&s))
	return l
}

func (l *testLeader) awaitLeader(tier *strong.Tier) {
	l.t.Helper()
	polltest.Until(l.t, "the member leads", 10*time.Millisecond, time.Minute, tier.Leads)
}

// promoteFollower gives the follower the vote that startNewTerm requires.
func (l *testLeader) promoteFollower() {
	l.t.Helper()
	voter := followerServer
	voter.Voter = true
	mustSucceed(l.t, l.raft.Add(l.t.Context(), voter))
}

// startNewTerm passes the leadership to the follower and back.
func (l *testLeader) startNewTerm() {
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	for _, pair := range [][2]*strong.Tier{{l.raft, l.follower}, {l.follower, l.raft}} {
		err := pair[0].Handover(ctx)
		for ; !pair[1].Leads() && ctx.Err() == nil; <-time.After(10 * time.Millisecond) {
		}
		if !pair[1].Leads() {
			l.t.Errorf("Handover = %v, and the other member does not lead", err)
		}
	}
}

// AnnouncedID and HasState implement Cluster.
func (*testLeader) AnnouncedID() string { return "cluster" }
func (*testLeader) HasState() bool      { return true }

// Call implements Caller.
func (*testLeader) Call(context.Context, byte, string, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// CallMember implements Caller. The follower acts only once the leader is idle.
func (l *testLeader) CallMember(
	_ context.Context, method byte, name, _ string, body []byte,
) ([]byte, error) {
	synctest.Wait()
	var reply any
	var err error
	if method == peerrpc.MethodSurvey {
		var call surveyRequest
		if err = json.Unmarshal(body, &call); err == nil && l.onSurvey != nil {
			reply, err = l.onSurvey(&call)
		}
	} else {
		call, x := new(moveRequest), &moveReply{Member: name}
		if m := l.agreement.Current().Move; m != nil && m.Back {
			x.Checksum = l.table.importer.Checksum(m.has)
		}
		if err = json.Unmarshal(body, call); err == nil && l.onMove != nil {
			err = l.onMove(call, x)
		}
		reply = x
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(reply)
}

// change executes a route change. The leader retries failed steps for one second.
func (l *testLeader) change(c Change) error {
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Second)
	defer cancel()
	_, err := l.reroute(ctx, &Command{Change: c})
	return err
}

func (l *testLeader) paused() bool { return len(l.agreement.Current().Closed) > 0 }

// tier returns one of the leader's tiers. Requests to it bypass the routes.
func (l *testLeader) tier(name string) tiers.Tier { return l.table.treeOf(Route{Tier: name}).Tier }

var (
	testOwner = tiers.Identity{Scheme: "x509", ID: "CN=owner"}
	ownerACL  = []tiers.ACL{{Perms: tiers.PermAll, Who: testOwner}}
)

// create creates a znode that only testOwner may use, with its path as its data.
func (l *testLeader) create(tier tiers.Tier, path string) error {
	_, err := tiers.Do(l.t.Context(), tiers.As(tier, testOwner), tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: path, Data: []byte(path), ACL: ownerACL},
	}})
	return err
}

// createLock opens a session, and creates a lock znode below dir in the replicated tree.
func (l *testLeader) createLock(dir string) error {
	for _, op := range []tiers.Op{
		{Kind: tiers.OpOpenSession, Timeout: time.Minute},
		{Kind: tiers.OpCreate, Path: dir + "/lock-", Mode: tiers.EphemeralSequential, ACL: ownerACL},
	} {
		txn := tiers.Txn{Session: 7, Ops: []tiers.Op{op}}
		if _, err := tiers.Do(l.t.Context(), tiers.As(l.raft, testOwner), txn); err != nil {
			return err
		}
	}
	return nil
}

func (l *testLeader) read(tier tiers.Tier, path string, want tiers.Want) (tiers.View, error) {
	return tiers.As(tier, testOwner).Read(l.t.Context(), tiers.Query{Path: path, Want: want})
}

// expectServed checks that clients find the znode that create stored at path, in the named tier.
func (l *testLeader) expectServed(path, tier string) {
	l.t.Helper()
	router := l.table.Router
	if got := router.Contract(path).Tier; got != tier {
		l.t.Errorf("tier of %s = %s, want %s", path, got, tier)
	}
	if v, err := l.read(router, path, tiers.WantData); err != nil || string(v.Data) != path {
		l.t.Errorf("data of %s = %q, %v, want %q", path, v.Data, err, path)
	}
	if v, err := l.read(router, path, tiers.WantACL); err != nil || !slices.Equal(v.ACL, ownerACL) {
		l.t.Errorf("ACL of %s = %v, %v, want %v", path, v.ACL, err, ownerACL)
	}
}

func (l *testLeader) expectMissing(path, tier string) {
	l.t.Helper()
	if _, err := l.read(l.tier(tier), path, tiers.WantStat); !errors.Is(err, tiers.ErrNoNode) {
		l.t.Errorf("read %s in the %s tier = %v, want ErrNoNode", path, tier, err)
	}
}
