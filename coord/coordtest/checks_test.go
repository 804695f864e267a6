package coordtest_test

import (
	"net/http"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// serveHTTP runs a healthy HTTP server on port 80 of node i, and returns its address.
func serveHTTP(t *testing.T, c *coordtest.Cluster, i int) string {
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go server.Serve(must(c.Network(i).Listen(":80")))
	t.Cleanup(func() { server.Close() })
	return c.Host(i) + ":80"
}

// loggedIn is an application's own wrapper of a node.
type loggedIn struct{ discovery.Node }

func (n loggedIn) Tier() tiers.Tier { return tiers.As(n.Node.Tier(), tiers.Anyone) }

func TestHealthChecksUseSimulatedNetwork(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		agent := c.Agent(c.AddAgent())
		web := serveHTTP(t, c, 0)
		server := grpc.NewServer()
		grpc_health_v1.RegisterHealthServer(server, health.NewServer())
		go server.Serve(must(c.Network(0).Listen(":81")))
		defer server.Stop()

		for kind, node := range map[string]discovery.Node{
			"member": c.Node(0), "agent": agent, "session": must(agent.Session(t.Context())),
			"wrapper": loggedIn{agent},
		} {
			for name, instance := range map[string]discovery.Instance{
				"HTTP": {Addr: web, Check: discovery.HTTP("/", time.Second)},
				"URL":  {Addr: web, Check: discovery.HTTP("http://"+web, time.Second)},
				"TCP":  {Addr: web, Check: discovery.TCP("", time.Second)},
				"gRPC": {Addr: c.Host(0) + ":81", Check: discoverygrpc.Health("", time.Second)},
			} {
				r := must(discovery.Register(t.Context(), node, "/services/api", instance))
				if !r.Registered() {
					t.Errorf("first %s probe at a %s = %v, want nil", name, kind, r.Err())
				}
				time.Sleep(2 * time.Second)
				if !r.Registered() {
					t.Errorf("later %s probe at a %s = %v, want nil", name, kind, r.Err())
				}
				r.Close()
			}
		}
	})
}

func TestCallerSideChecksSeePartitions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		caller, callee := c.AddAgent(), c.AddAgent()
		addr := serveHTTP(t, c, callee)
		instance := discovery.Instance{Addr: addr}
		defer must(discovery.Register(t.Context(), c.Agent(callee), "/services/api", instance)).Close()
		services := must(catalog.Open(catalog.Config{Node: c.Agent(caller),
			Options: []discovery.Option{discovery.Confirm(discovery.HTTP("/", time.Second))}}))
		defer services.Close()
		time.Sleep(time.Second)
		api := must(services.Service(t.Context(), "api"))
		wantState := func(when string, want discovery.State) {
			t.Helper()
			time.Sleep(5 * time.Second)
			if i := api.Set().Get(addr); i == nil || i.State != want {
				t.Errorf("instance %s = %+v, want state %v", when, i, want)
			}
		}
		wantState("before the partition", discovery.Passing)
		c.Cut(caller, callee) // lasts until the test ends, so a probe must not leave its dial running
		wantState("during the partition", discovery.Unreachable)
	})
}

func TestWildcardAddressBecomesSimulatedHost(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		a := c.AddAgent()
		for i, node := range map[int]discovery.Node{0: c.Node(0), a: c.Agent(a)} {
			r := must(discovery.Register(t.Context(), node, "/services/api",
				discovery.Instance{ID: "a", Addr: ":80"}))
			got := must(discovery.Get(t.Context(), node, "/services/api", "a")).Addr
			if want := c.Host(i) + ":80"; got != want {
				t.Errorf("address at node %d = %s, want %s", i, got, want)
			}
			r.Close()
		}
	})
}
