package server

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// servedCluster is a simulated cluster whose servers have opened their own nodes. Node i is named
// "m" followed by i, and runs on host 10.0.0.i+1.
type servedCluster struct {
	t       *testing.T
	net     *simnet.Net
	configs []coord.Config
	servers []*Server
	nodes   []*coord.Node
}

func newServedCluster(t *testing.T, size int, configure func(*coord.Config)) *servedCluster {
	c := &servedCluster{t: t, net: simnet.New(1)}
	// A probe of memberlist outlives its member until it times out.
	t.Cleanup(func() { <-time.After(time.Minute) })
	for i := range size {
		host := fmt.Sprint("10.0.0.", i+1)
		cfg := coord.Config{
			Name: fmt.Sprint("m", i), Dir: t.TempDir(), Bind: host + ":7000", Network: c.net.Host(host),
			Join: []string{"10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"}[:size],

			BootstrapExpect: size,
		}
		configure(&cfg)
		c.configs = append(c.configs, cfg)
		srv, node := c.open(i)
		c.servers, c.nodes = append(c.servers, srv), append(c.nodes, node)
	}
	for _, node := range c.nodes {
		polltest.UntilNoError(t, node.Name(), 100*time.Millisecond, time.Minute, node.ReadyErr)
	}
	return c
}

// open starts a server for node i, with the data that the node has stored so far.
func (c *servedCluster) open(i int) (*Server, *coord.Node) {
	srv := c.listen()
	node, err := srv.OpenNode(c.t.Context(), c.configs[i])
	if err != nil {
		c.t.Fatal(err)
	}
	return srv, node
}

func (c *servedCluster) listen() *Server {
	srv, err := Listen(Config{Admin: AdminConfig{Loopback: "all"}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { srv.Close() })
	return srv
}

// addAgent starts an agent or relay on host 10.0.1.n, which connects to upstream.
func (c *servedCluster) addAgent(n int, upstream string) (*Server, *agent.Agent) {
	srv, host := c.listen(), fmt.Sprint("10.0.1.", n)
	a, err := srv.OpenAgent(c.t.Context(), agent.Config{
		Members: []string{upstream}, Network: c.net.Host(host), Listen: host + ":7000",
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return srv, a
}

// poll reads a missing znode n times.
func (c *servedCluster) poll(node Node, path string, n int) {
	for range n {
		// Only the request matters.
		_, _ = node.Tier().Read(c.t.Context(), tiers.Query{Path: path, Want: tiers.WantData, Waits: true})
	}
}

// clusterResponse has the fields of the cluster-wide reports on traffic and on limits.
type clusterResponse struct {
	book.Report
	Coverage clusterquery.Coverage
	Notes    []string
	Advice   []struct {
		Path, Member string
		Who          []advice.Who
	}
	AgentClients map[string]string `json:"agent_clients"`
	Limits       []struct {
		api.LimitUsage
		Cluster api.ClusterLimitUsage
	}
}

func (c *servedCluster) request(srv *Server, request string, into any) {
	c.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	ctx := context.WithValue(c.t.Context(), http.LocalAddrContextKey, new(net.UnixAddr))
	w := httptest.NewRecorder()
	srv.AdminHandler().ServeHTTP(w,
		httptest.NewRequestWithContext(ctx, method, "http://localhost"+target, nil))
	if err := json.Unmarshal(w.Body.Bytes(), into); err != nil || w.Code != http.StatusOK {
		c.t.Errorf("%s = %d %s (%v), want 200 with JSON", request, w.Code, w.Body, err)
	}
}

func (c *servedCluster) get(srv *Server, target string) (r clusterResponse) {
	c.t.Helper()
	c.request(srv, "GET "+target, &r)
	return r
}

// wantPath checks the requests of a path, and returns the members and agents that received them.
func (r *clusterResponse) wantPath(t *testing.T, path string, requests int64) book.Via {
	t.Helper()
	i := slices.IndexFunc(r.Paths, func(row book.Row) bool { return row.Name == path })
	if i < 0 || r.Paths[i].Requests != requests {
		t.Fatalf("paths = %+v, want %s with %d requests", r.Paths, path, requests)
	}
	if r.Paths[i].Via == nil {
		return book.Via{}
	}
	return *r.Paths[i].Via
}

func TestTrafficReportCoversAllMembersAndNamesAgents(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newServedCluster(t, 3, func(*coord.Config) {})
		relayServer, relay := c.addAgent(1, "10.0.0.2:7000")
		_, relayed := c.addAgent(2, "10.0.1.1:7000")
		c.poll(c.nodes[0], "/app/spread", 5)
		c.poll(c.nodes[2], "/app/spread", 30)
		c.poll(relay, "/app/direct", 7)
		c.poll(relayed, "/app/relayed", 9)

		r := c.get(c.servers[0], "/v1/traffic/cluster")
		if !r.Coverage.Complete() || len(r.Coverage.Members) != 3 {
			t.Errorf("coverage = %+v, want all three members", r.Coverage)
		}
		if via := r.wantPath(t, "/app/spread", 35); !slices.Equal(via.Members, []string{"m2", "m0"}) {
			t.Errorf("via of /app/spread = %+v, want m2 and m0", via)
		}
		if via := r.wantPath(t, "/app/direct", 7); !slices.Equal(via.Agents, []string{"agent at 10.0.1.1"}) {
			t.Errorf("via of /app/direct = %+v, want the agent at 10.0.1.1", via)
		}
		via := r.wantPath(t, "/app/relayed", 9)
		if len(via.Agents) != 1 || !strings.Contains(via.Agents[0], "via relay 10.0.1.1") {
			t.Errorf("via of /app/relayed = %+v, want an agent of the relay 10.0.1.1", via)
		}
		if len(r.Advice) != 1 || r.Advice[0].Member != "m2" {
			t.Errorf("advice = %+v, want one finding of m2", r.Advice)
		}
		r = c.get(c.servers[0], "/v1/traffic")
		r.wantPath(t, "/app/spread", 5)
		r = c.get(relayServer, "/v1/traffic/cluster")
		r.wantPath(t, "/app/direct", 7)
		if r.Coverage.Scope != clusterquery.ScopeLocal {
			t.Errorf("coverage at an agent = %+v, want only the agent", r.Coverage)
		}

		c.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.2", "10.0.0.3"})
		<-time.After(10 * time.Second)
		r = c.get(c.servers[0], "/v1/traffic/cluster")
		r.wantPath(t, "/app/spread", 5)
		if m := r.Coverage.Missing; len(m) != 2 || m[0].Member != "m1" || m[1].Member != "m2" {
			t.Errorf("coverage without a quorum = %+v, want m1 and m2 to be missing", r.Coverage)
		}
		c.net.Heal()
	})
}

func TestTrafficReportNamesClientOfAgent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newServedCluster(t, 2, func(*coord.Config) {})
		_, a := c.addAgent(1, "10.0.0.2:7000")
		const address = "127.0.0.1:4711"
		client := sessioninfo.NewRecord(sessioninfo.Description{Client: address}, nil)
		lease, err := a.Sessions().Open(sessioninfo.WithRecord(t.Context(), client), 10*time.Second,
			func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		for range 30 {
			q := tiers.Query{Path: "/", Want: tiers.WantData, Session: lease.ID}
			if _, err := a.Tier().Read(t.Context(), q); err != nil {
				t.Fatal(err)
			}
		}

		r, session := c.get(c.servers[0], "/v1/traffic/cluster"), lease.ID.String()
		if got := r.AgentClients[session]; got != address {
			t.Errorf("agent_clients = %v, want %s for session %s", r.AgentClients, address, session)
		}
		want := []advice.Who{{Client: "10.0.1.1", Agent: "agent at 10.0.1.1", Session: session}}
		if len(r.Advice) != 1 || !slices.Equal(r.Advice[0].Who, want) {
			t.Errorf("advice = %+v, want one finding for %+v", r.Advice, want)
		}
	})
}

// A Go client sends ordinary writes in an internal session, which is the one that reports show.
func TestLimitOnBusiestSessionThrottlesOnlyThatGoClient(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newServedCluster(t, 1, func(*coord.Config) {})
		_, flooder := c.addAgent(1, "10.0.0.1:7000")
		_, other := c.addAgent(2, "10.0.0.1:7000")
		write := func(a *agent.Agent) time.Duration {
			start := time.Now()
			for i := range 20 {
				if _, err := a.Put(t.Context(), "/x", []byte{byte(i)}); err != nil {
					t.Fatal(err)
				}
			}
			return time.Since(start)
		}
		write(flooder)
		sessions := c.get(c.servers[0], "/v1/traffic/cluster").Sessions
		if len(sessions) == 0 {
			t.Fatal("the report lists no sessions, want that of the writes")
		}
		c.request(c.servers[0], "PUT /v1/limits?rate=2&session="+sessions[0].Name, new(traffic.Limit))
		<-time.After(time.Second)
		if took := write(flooder); took < 9*time.Second {
			t.Errorf("20 writes at 2 per second took %v, want at least 9s", took)
		}
		if took := write(other); took > 5*time.Second {
			t.Errorf("20 writes of another client took %v, want no throttling", took)
		}
	})
}

func TestDryRunAndLimitListCoverAllMembers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newServedCluster(t, 3, func(*coord.Config) {})
		_, a := c.addAgent(1, "10.0.0.3:7000")
		var trial struct {
			Coverage clusterquery.Coverage
			Clients  []gate.Victim
		}
		var work sync.WaitGroup
		work.Go(func() { // lasts longer than the timeout of other queries
			c.request(c.servers[0], "GET /v1/limits/cluster/trial?path=/app&rate=1&during=20s", &trial)
		})
		<-time.After(time.Second)
		c.poll(a, "/app/x", 20)
		work.Wait()
		if !trial.Coverage.Complete() || len(trial.Clients) != 1 {
			t.Fatalf("dry run = %+v, want all members and one client", trial)
		}
		if v := trial.Clients[0]; v.Member != "m2" || v.Agent != "agent at 10.0.1.1" || v.Held == 0 {
			t.Errorf("client = %+v, want throttled requests of the agent at 10.0.1.1 at m2", v)
		}

		c.request(c.servers[0], "PUT /v1/limits?path=/app&rate=5", new(traffic.Limit))
		<-time.After(time.Second)
		c.poll(a, "/app/x", 20)
		r := c.get(c.servers[0], "/v1/limits/cluster")
		if len(r.Limits) != 1 || r.Limits[0].Held != 0 {
			t.Fatalf("limits = %+v, want one that has throttled nothing at m0", r.Limits)
		}
		usage := r.Limits[0].Cluster
		if m := usage.Members[0]; usage.Held == 0 || m.Member != "m2" || m.Held != usage.Held {
			t.Errorf("usage = %+v, want throttled requests only at m2", usage)
		}
	})
}

// The voter records its own application's requests twice: as an application, and as a member.
func TestFleetCountsEachRequestOnceAtAnyInstance(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newServedCluster(t, 2, func(cfg *coord.Config) {
			cfg.Role, cfg.Voters, cfg.BootstrapExpect = coord.Auto, 1, 1
			cfg.Join = cfg.Join[:1]
		})
		if role := c.nodes[1].Status().Role; role != coord.Agent {
			t.Fatalf("role of the second instance = %s, want no vote", role)
		}
		c.poll(c.nodes[0], "/app/x", 3)
		c.poll(c.nodes[1], "/app/x", 4)
		for _, srv := range c.servers {
			r := c.get(srv, "/v1/traffic/cluster")
			want := []string{"agent at 10.0.0.2", "agent at 10.0.0.1"}
			if via := r.wantPath(t, "/app/x", 7); !slices.Equal(via.Agents, want) {
				t.Errorf("via = %+v, want the agents %q", via, want)
			}
		}

		c.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.2"})
		r := c.get(c.servers[1], "/v1/traffic/cluster")
		r.wantPath(t, "/app/x", 4)
		if !strings.Contains(r.Coverage.Note, "no voter is reachable") {
			t.Errorf("coverage = %+v, want a note that no voter is reachable", r.Coverage)
		}
		c.net.Heal()
	})
}

func TestTrafficReportNamesMembersThatCountLess(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newServedCluster(t, 1, func(*coord.Config) {})
		node := openNode(t, coord.Config{
			Name: "m1", Dir: t.TempDir(), Bind: "10.0.0.2:7000", Network: c.net.Host("10.0.0.2"),
			Join: []string{"10.0.0.1:7000"}, Role: coord.Replica, Logger: slog.New(slog.DiscardHandler),
		})
		wantNoServer := func() {
			t.Helper()
			missing := c.get(c.servers[0], "/v1/traffic/cluster").Coverage.Missing
			if len(missing) != 1 || missing[0].Reason != clusterquery.NoServer {
				t.Errorf("missing members = %+v, want m1, which has no server", missing)
			}
		}
		wantNoServer()
		srv := start(t, node, Config{Admin: AdminConfig{Loopback: "all"}})
		r := c.get(c.servers[0], "/v1/traffic/cluster")
		if !r.Coverage.Complete() || len(r.Notes) == 0 || !strings.HasPrefix(r.Notes[0], "Member m1 counts only") {
			t.Errorf("coverage = %+v with the notes %q, want both members and a note on m1", r.Coverage, r.Notes)
		}
		srv.Close()
		wantNoServer()
	})
}

func TestRestartedServerLoadsLimitsWithoutBackoff(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newServedCluster(t, 3, func(*coord.Config) {})
		if err := limits.Set(t.Context(), c.nodes[0], limits.Limit{Tag: "x", Rate: 1}); err != nil {
			t.Fatal(err)
		}

		srv := c.servers[0]
		for range 5 { // a backoff has jitter, so one restart could pass by chance
			if err := srv.Close(); err != nil {
				t.Fatal(err)
			}
			c.net.Partition([]string{"10.0.0.1"}, []string{"10.0.0.2", "10.0.0.3"})
			var node *coord.Node
			srv, node = c.open(0)
			<-time.After(2 * time.Second) // too short for the member to serve its saved state
			c.net.Heal()
			if err := node.Ready(t.Context()); err != nil {
				t.Fatal(err)
			}
			polltest.Until(t, "the server loads its limits", time.Millisecond, 50*time.Millisecond,
				func() bool { return len(srv.api.limits.Gate.Counts(time.Now())) == 1 })
		}
	})
}
