//go:build integration || long

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/miekg/dns"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/strata-coord/strata/agent"
	services "github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// backend is a gRPC server that a ZooKeeper client registers.
type backend struct {
	addr             string
	session          *client // nil while it is not registered
	failing, drained bool
	crashed          bool // it may be a last resort
}

func (b *backend) healthy() bool { return b.session != nil && !b.failing && !b.drained }

// surface returns the addresses to which one kind of caller sends requests.
type surface func() ([]string, error)

// Every kind of caller sees the same instances after each of a random sequence of events.
func TestAllDiscoveryInterfacesReturnSameInstances(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t, "--tick", "1s")
	dnsAddr := freePort(t)
	hostAgent := startAgent(t, c, "--dns-listen", dnsAddr)
	backends := startBackends(t, 5)
	node, err := agent.Open(t.Context(), agent.Config{Members: []string{c[1].Bind}})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	surfaces := map[string]surface{
		"Go": goSurface(t, node), "gRPC": grpcSurface(t, node), "DNS": dnsSurface(dnsAddr),
		"HTTP at a member": httpSurface(c[2]), "console at an agent": httpSurface(hostAgent),
		"CLI": cliSurface(c[0]),
	}
	observer := connect(t, 20*time.Second, c[0])
	random := rand.New(rand.NewPCG(1, 1))
	events := []string{"register", "register", "crash", "delete", "close", "fail", "drain"}
	for step := range 16 {
		event, chosen := events[random.IntN(len(events))], random.Perm(5)[:3+random.IntN(3)]
		if step < 2 { // begin with the crash of all but one
			event, chosen = []string{"register", "crash"}[step], []int{0, 1, 2, 3, 4}[step:]
		}
		for _, n := range chosen {
			backends[n].apply(t, c[0], event)
		}
		for _, b := range backends {
			if b.session == nil {
				until(t, "its registration disappears",
					observer.checkExists("/services/api/"+b.addr, false))
			}
		}
		until(t, fmt.Sprintf("callers agree after step %d, %s of %v", step, event, chosen),
			func() error {
				want, err := surfaces["Go"]()
				for name, read := range surfaces {
					if got, readErr := read(); readErr != nil || !sameAddrs(got, want) {
						return fmt.Errorf("%s has %v (%v), and Go has %v (%v)", name, got, readErr,
							want, err)
					}
				}
				lastResort := !slices.ContainsFunc(backends, (*backend).healthy)
				for _, b := range backends {
					undecided := lastResort && b.crashed && !b.drained
					if !undecided && slices.Contains(want, b.addr) != b.healthy() {
						return fmt.Errorf("callers use %v, but the backend is %+v", want, b)
					}
				}
				return nil
			})
	}
}

func sameAddrs(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func startBackends(t *testing.T, n int) (backends []*backend) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer()
		grpc_health_v1.RegisterHealthServer(server, health.NewServer())
		go server.Serve(l)
		t.Cleanup(server.Stop)
		backends = append(backends, &backend{addr: l.Addr().String()})
	}
	return backends
}

// apply performs an event. It ignores one that does not fit the backend's state.
func (b *backend) apply(t *testing.T, m *member, event string) {
	t.Helper()
	path := "/services/api/" + b.addr
	var err error
	switch {
	case event == "drain":
		flag := map[bool]string{false: "--force", true: "--undo"}[b.drained]
		cmd := exec.Command(binary, "services", "drain", "api", b.addr, flag, "--members", m.Bind)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		b.drained = !b.drained
	case (b.session == nil) != (event == "register"):
	case event == "register":
		b.session, b.failing, b.crashed = connect(t, 4*time.Second, m), false, false
		b.session.makePath(t, "/services/api")
		_, err = b.session.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	case event == "fail":
		b.failing = true
		_, err = b.session.Set(path, fmt.Appendf(nil, `{"addr":%q,"state":"critical"}`, b.addr), -1)
	case event == "crash":
		b.session.kill()
		b.session, b.crashed = nil, !b.failing
	default:
		if event == "delete" {
			err = b.session.Delete(path, -1)
		}
		b.session.Close()
		b.session = nil
	}
	if err != nil {
		t.Fatalf("%s %s: %v", event, b.addr, err)
	}
}

func goSurface(t *testing.T, node *agent.Agent) surface {
	w, err := services.Follow(t.Context(), node, "/services/api")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	return func() (addrs []string, err error) {
		for i := range w.Set().Ready() {
			addrs = append(addrs, i.Addr)
		}
		return addrs, w.Err()
	}
}

func grpcSurface(t *testing.T, node *agent.Agent) surface {
	conn, err := grpc.NewClient("strata:///services/api",
		grpc.WithResolvers(&discoverygrpc.Builder{Node: node}),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return func() (addrs []string, _ error) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for range 20 {
			var p peer.Peer
			_, err := grpc_health_v1.NewHealthClient(conn).Check(ctx,
				&grpc_health_v1.HealthCheckRequest{}, grpc.Peer(&p))
			if err == nil && !slices.Contains(addrs, p.Addr.String()) {
				addrs = append(addrs, p.Addr.String())
			}
		}
		return addrs, ctx.Err()
	}
}

func dnsSurface(server string) surface {
	return func() (addrs []string, _ error) {
		query := new(dns.Msg).SetQuestion("api.services.strata.", dns.TypeSRV)
		response, _, err := (&dns.Client{Net: "tcp"}).Exchange(query, server)
		if err != nil {
			return nil, err
		}
		for _, rr := range response.Answer {
			addrs = append(addrs, "127.0.0.1:"+strconv.Itoa(int(rr.(*dns.SRV).Port)))
		}
		return addrs, nil
	}
}

// httpSurface makes the two requests from which the console renders a service.
func httpSurface(m *member) surface {
	return func() ([]string, error) {
		var list struct {
			Counts []struct {
				Service, Rule, Error string
				Instances, Ready     int
			}
		}
		body, err := m.Get("/v1/services?counts=true")
		if err == nil {
			err = json.Unmarshal([]byte(body), &list)
		}
		if err == nil {
			body, err = m.Get("/v1/services/api")
		}
		if err != nil {
			return nil, err
		}
		addrs, err := readyAddrs(body)
		healthy := len(addrs) - strings.Count(body, `"retained":true`)
		if len(list.Counts) != 1 || list.Counts[0].Ready != healthy {
			return addrs, fmt.Errorf("the counts are %+v", list.Counts)
		}
		return addrs, err
	}
}

func cliSurface(m *member) surface {
	return func() ([]string, error) {
		cmd := exec.Command(binary, "services", "api", "-o", "json", "--members", m.Bind)
		out, _ := cmd.CombinedOutput()
		if strings.Contains(string(out), "has no instances") {
			return nil, nil
		}
		return readyAddrs(string(out))
	}
}

func readyAddrs(body string) (addrs []string, err error) {
	var s servicejson.Service
	err = json.Unmarshal([]byte(body), &s)
	for _, i := range s.Instances {
		if i.Ready {
			addrs = append(addrs, i.Address)
		}
	}
	return addrs, err
}
