package coord

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

// openAgent starts agent number i and connects it to the members of c.
func openAgent(t *testing.T, c *testCluster, i int, files agent.TLS) *agent.Agent {
	t.Helper()
	return openAgentAt(t, c, i, files, c.addresses())
}

// openAgentAt is like openAgent, but connects to the given addresses.
func openAgentAt(t *testing.T, c *testCluster, i int, files agent.TLS,
	addrs []string) *agent.Agent {
	t.Helper()
	a, err := agent.Open(t.Context(), agent.Config{
		Members: addrs, Network: c.net.Host(fmt.Sprintf("10.0.1.%d", i+1)), TLS: files,
		Logger: testLogger(fmt.Sprint("agent", i)),
	})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestAgentsConformToTierContracts(t *testing.T) {
	longtest.Require(t)
	for _, base := range []string{"", "/config", "/services"} {
		t.Run("at "+base, func(t *testing.T) {
			t.Parallel()
			tiertest.Run(t, tiertest.Harness{
				Members: 3, Base: base, SessionTimeout: 4 * time.Second, Bubble: faketime.Test,
				Histories: base == "/config",
				New: func(t *testing.T, n int) *tiertest.Cluster {
					c := newTestCluster(t, 1, n, nil)
					// Agents reconnect when the cluster first commits its settings, so wait for
					// that.
					for _, m := range c.members {
						for m.current().Settings().Revision == 0 {
							<-time.After(10 * time.Millisecond)
						}
					}
					if base == "/config" {
						do(t, c.members[0].current().Tier(), 0, create(base, tiers.Persistent))
					}
					x := new(tiertest.Cluster)
					var agents []*agent.Agent
					for i := range n {
						a := openAgent(t, c, i, agent.TLS{})
						agents = append(agents, a)
						x.Members = append(x.Members,
							tiertest.Member{Tier: a.Tier(), Sessions: a.Sessions()})
					}
					t.Cleanup(func() {
						for _, a := range agents {
							if err := a.Close(); err != nil {
								t.Error(err)
							}
						}
						c.close()
					})
					return x
				},
			})
		})
	}
}

// credentials issues the certificates and tokens of a cluster with TLS. Create it inside the
// synctest bubble, so that validity periods use fake time.
type credentials struct {
	t  *testing.T
	ca *certs.Authority
}

// members returns an option for newTestCluster that enables TLS. The members accept "token of NAME"
// as the token of agent NAME.
func (x *credentials) members() func(*Config) {
	key, files := keyFile(x.t, NewKey()), make(map[string]TLS)
	for _, name := range []string{"m1", "m2", "m3"} {
		files[name] = tlsFiles(x.t, x.ca, certs.Holder{Name: name, Member: true}, year)
	}
	return func(c *Config) {
		c.KeyFile, c.TLS = key, files[c.Name]
		c.AgentByToken = func(token string) (string, bool) { return strings.CutPrefix(token, "token of ") }
	}
}

func (x *credentials) certificate(name string, lifetime time.Duration) agent.TLS {
	f := tlsFiles(x.t, x.ca, certs.Holder{Name: name}, lifetime)
	return agent.TLS{Cert: f.Cert, Key: f.Key, CA: f.CA}
}

func (x *credentials) token(name string) agent.TLS {
	f := x.certificate(name, year)
	if err := os.WriteFile(f.Key, []byte("token of "+name+"\n"), 0o600); err != nil {
		x.t.Fatal(err)
	}
	return agent.TLS{Token: f.Key, CA: f.CA}
}

// Members derive an agent's identity from its certificate or token, and ignore identities that it
// claims. A renewed certificate takes effect without a restart.
func TestAgentsAreAuthorizedByCertificateOrToken(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x := &credentials{t, newCA(t)}
		c := newTestCluster(t, 1, 3, x.members())
		defer c.close()
		lifetime := longtest.PickQuick(10*time.Second, time.Minute)
		files := x.certificate("web", lifetime)
		web, db := openAgent(t, c, 0, files), openAgent(t, c, 1, x.token("db"))
		defer web.Close()
		defer db.Close()
		private := create("/private", tiers.Persistent)
		private.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "auth"}}}
		do(t, web.Tier(), 0, private)
		private.Path = "/private-too"
		do(t, db.Tier(), 0, private)
		super := []tiers.Identity{{Scheme: "super"}, {Scheme: "x509", ID: "CN=web"},
			{Scheme: "x509", ID: "CN=db"}}
		for path, allowed := range map[string]*agent.Agent{"/private": web, "/private-too": db} {
			for _, a := range []*agent.Agent{web, db} {
				_, err := a.Tier().Read(t.Context(),
					tiers.Query{Path: path, Want: tiers.WantData, Caller: super})
				if a == allowed && err != nil || a != allowed && !errors.Is(err, tiers.ErrNoAuth) {
					t.Errorf("Read(%s) by non-owner=%v: %v, want ErrNoAuth only for a non-owner",
						path, a != allowed, err)
				}
				feed, err := a.Tier().(tiers.Feeder).Feed(tiers.FeedQuery{Path: path, Caller: super})
				if err != nil {
					t.Fatal(err)
				}
				received := 0
				for complete := false; !complete; {
					b, err := feed.Next(t.Context())
					if err != nil {
						t.Fatal(err)
					}
					received, complete = received+len(b.Changes), b.Complete
				}
				if feed.Close(); received > 0 != (a == allowed) {
					t.Errorf("feed of %s for non-owner=%v has %d znodes, want none only for a non-owner",
						path, a != allowed, received)
				}
			}
		}

		<-time.After(2 * lifetime)
		renewed := x.certificate("web", time.Minute)
		for from, to := range map[string]string{renewed.Key: files.Key, renewed.Cert: files.Cert} {
			if err := os.Rename(from, to); err != nil {
				t.Fatal(err)
			}
		}
		before := web.Member()
		c.Kill(before, 0)
		c.starts.Wait()
		_, err := web.Tier().Read(t.Context(), tiers.Query{Path: "/private", Want: tiers.WantData})
		if err != nil || web.Member() == before {
			t.Errorf("Read at %s after %s crashed = %v, want success at another member",
				web.Member(), before, err)
		}
	})
}

// Locks stay exclusive and registrations stay visible while members crash in turn. With relays, the
// relays restart too.
func TestAgentsKeepLocksAndRegistrationsAcrossMemberCrashes(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for name, c := range map[string]struct{ secured, relayed bool }{
		"plain": {}, "TLS": {secured: true}, "relays": {secured: true, relayed: true},
	} {
		t.Run(name, func(t *testing.T) { agentsOutliveMembers(t, c.secured, c.relayed) })
	}
}

func agentsOutliveMembers(t *testing.T, secured, relayed bool) {
	faketime.Test(t, func(t *testing.T) {
		var tune func(*Config)
		files := make([]agent.TLS, 4)
		x := &credentials{t, newCA(t)}
		if secured {
			tune = x.members()
			files = []agent.TLS{x.certificate("a", year), x.token("b"), x.certificate("c", year),
				x.token("d")}
		}
		c := newTestCluster(t, 1, 3, tune)
		defer c.close()
		at := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		var relays []*agent.Agent
		if relayed {
			relays = []*agent.Agent{x.relay(c, 0), x.relay(c, 1)}
			at = []string{relays[0].Addr().String(), relays[1].Addr().String()}
			defer func() {
				for _, r := range relays {
					r.Close()
				}
			}()
		}
		var agents []*agent.Agent
		for i := range 4 {
			a := openAgentAt(t, c, i, files[i], at)
			defer a.Close()
			agents = append(agents, a)
			r, err := discovery.Register(t.Context(), a, "/services/api",
				discovery.Instance{ID: fmt.Sprint("i", i)})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
		}
		seen, err := discovery.Watch(t.Context(), agents[0], "/services/api")
		if err != nil {
			t.Fatal(err)
		}
		defer seen.Close()
		until(t, "all instances are registered", func() bool { return len(seen.Instances()) == 4 })
		// Wait for gossip. A registration that only the crashed member has must be created again,
		// which takes longer.
		for _, m := range c.members {
			until(t, m.name+" lists all instances", func() bool {
				v, err := m.current().Tier().Read(t.Context(),
					tiers.Query{Path: "/services/api", Want: tiers.WantChildren})
				return err == nil && len(v.Children) == 4
			})
		}
		ctx, cancel := context.WithCancel(t.Context())
		var holders, grants int
		var mu sync.Mutex
		var last int64
		var work sync.WaitGroup
		for _, a := range agents {
			work.Go(func() {
				for ctx.Err() == nil {
					held, err := lock.New(a, "/locks/one").Acquire(ctx)
					if err != nil {
						if ctx.Err() == nil {
							t.Errorf("acquire: %v", err)
						}
						return
					}
					mu.Lock()
					holders++
					grants++
					if holders > 1 || held.Token() <= last {
						t.Errorf("%d holders, token %d after %d, want one holder and increasing tokens",
							holders, held.Token(), last)
					}
					last = held.Token()
					mu.Unlock()
					select {
					case <-time.After(50 * time.Millisecond):
					case <-held.Context().Done():
						t.Errorf("lock lost with cause %v, want it held",
							context.Cause(held.Context()))
					}
					mu.Lock()
					holders--
					mu.Unlock()
					if err := held.Release(context.Background()); err != nil {
						t.Errorf("release: %v", err)
					}
				}
			})
		}
		for round := range 6 {
			m := c.members[round%3]
			c.Kill(m.name, 0)
			if relayed {
				relays[round%2].Close()
				relays[round%2] = x.relay(c, round%2)
			}
			<-time.After(3 * time.Second)
			if n := len(seen.Instances()); n != 4 {
				t.Errorf("%d instances while %s is down, want 4", n, m.name)
			}
			if err := c.Start(m.name); err != nil {
				t.Fatal(err)
			}
			c.starts.Wait()
			ready(t, m.current())
		}
		cancel()
		work.Wait()
		// The bound is low because gossip may need the whole downtime to detect a crash.
		if grants < 30 {
			t.Errorf("%d grants in 20 seconds, want at least 30", grants)
		}
	})
}

func TestAutoNonVoterRedirectsAgentWithToken(t *testing.T) {
	t.Parallel()
	withFleet(t, 1, 1, func(t *testing.T, s *testFleet) {
		x := &credentials{t, newCA(t)}
		withTLS := x.members()
		s.tune = func(i int, c *Config) {
			c.Name, c.Voters = fmt.Sprint("m", i+1), 1
			withTLS(c)
		}
		s.start(0)
		ready(t, s.node(0))
		s.start(1)
		ready(t, s.node(1))

		cfg := agent.Config{
			Members: []string{fleetHost(1) + ":7400"}, Network: s.net.Host("10.0.1.2"),
			TLS: x.token("web"),
		}
		a, err := agent.Open(t.Context(), cfg)
		failOnError(t, err)
		defer a.Close()
		failOnError(t, second(a.Put(t.Context(), "/a", nil)))

		failOnError(t, os.WriteFile(cfg.TLS.Token, []byte("an unknown token\n"), 0o600))
		if other, err := agent.Open(t.Context(), cfg); err == nil {
			other.Close()
			t.Error("Open with an unknown token succeeded, want an error")
		}
	})
}
