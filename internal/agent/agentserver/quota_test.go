package agentserver

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// startServer starts a server, and returns a function that connects an untrusted agent to it.
func startServer(t *testing.T) (*Server, func(subject string) *agentclient.Client) {
	const addr = "10.0.0.1:7400"
	network, tree := simnet.New(1), memtier.New(memtier.Options{})
	sessions := memtier.NewSessions(tree, time.Second, time.Minute)
	l, err := network.Host("10.0.0.1").Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	var next Agent
	s := Serve(l, Config{
		Member: "m1", Tier: sessions.Tier(), Sessions: sessions,
		Routes: func() []string { return []string{"/"} },
		Ready:  func() error { return nil },
		Who:    func(net.Conn) (Agent, error) { return next, nil },
	})
	t.Cleanup(func() {
		s.Close()
		sessions.Stop()
		tree.Close()
	})
	return s, func(subject string) *agentclient.Client {
		next = Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: subject}}}
		c := agentclient.Open(agentclient.Config{
			Members: []string{addr}, Dial: network.Host("10.0.1.1").Dial,
		})
		t.Cleanup(func() { c.Close() })
		if err := c.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		return c
	}
}

type idleWatcher struct{}

func (idleWatcher) Notify(tiers.Event) {}

func TestQuotaLimitsOnlyItsAgent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s, connect := startServer(t)
		greedy := connect("CN=web")
		s.quotas.mu.Lock()
		var a *quota
		for _, a = range s.quotas.byAgent {
		}
		s.quotas.mu.Unlock()
		set := func(counter *int, n int) {
			a.mu.Lock()
			*counter += n
			a.mu.Unlock()
		}
		other := connect("CN=db")
		watch := func(c *agentclient.Client, path string) error {
			_, err := c.Read(t.Context(), tiers.Query{Path: path, Watch: &tiers.WatchSpec{
				Watcher: idleWatcher{}, Scope: tiers.ScopeData,
			}})
			if errors.Is(err, tiers.ErrNoNode) {
				return nil
			}
			return err
		}
		open := func(c *agentclient.Client) (tiers.Lease, error) {
			return c.Sessions().Open(t.Context(), time.Minute, func(error) {})
		}

		set(&a.watches, maxWatches-1)
		if err := errors.Join(watch(greedy, "/a"), watch(other, "/a")); err != nil {
			t.Error(err)
		}
		if err := watch(greedy, "/b"); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("watch above the quota = %v, want ErrUnavailable", err)
		}
		if err := greedy.AddWatch("/", tiers.ScopeRecursive, idleWatcher{}); !errors.Is(err,
			tiers.ErrUnavailable) {
			t.Errorf("persistent watch above the quota = %v, want ErrUnavailable", err)
		}
		set(&a.watches, -1)
		if err := errors.Join(watch(greedy, "/b"), watch(other, "/b")); err != nil {
			t.Error(err)
		}

		set(&a.sessions, maxSessions-2) // the agent's own session counts too
		l, err := open(greedy)
		if err != nil {
			t.Fatal(err)
		}
		greedy.Sessions().Detach(l)
		if _, err := open(greedy); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Open() while a detached session fills the quota = %v, want ErrUnavailable", err)
		}
		if _, err := open(other); err != nil {
			t.Error(err)
		}
		l, err = greedy.Sessions().Attach(t.Context(), l.ID, l.Password[:], time.Minute,
			func(error) {})
		if err != nil {
			t.Fatalf("Attach() to the agent's detached session = %v, want nil", err)
		}
		greedy.Sessions().Detach(l)
		<-time.After(2 * time.Minute)
		if _, err := open(greedy); err != nil {
			t.Errorf("Open() after the detached session expired = %v, want nil", err)
		}

		set(&a.conns, maxConns-1)
		for identity, want := range map[string]error{"CN=web": tiers.ErrUnavailable, "CN=db": nil} {
			if _, err := s.quotas.addConn(&Agent{Identities: []tiers.Identity{{Scheme: "x509",
				ID: identity}}}); !errors.Is(err, want) {
				t.Errorf("addConn(%s) = %v, want %v", identity, err, want)
			}
		}
	})
}

// Requests wait while the quota is exhausted, but a sole request is always admitted.
func TestRequestsWaitForQuota(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		a, done := new(quota), make(chan struct{})
		if !a.acquire(2*maxRequestBytes, done) {
			t.Fatal("a sole oversize request was not admitted")
		}
		admitted := make(chan bool, 2)
		go func() { admitted <- a.acquire(1, done) }()
		synctest.Wait()
		if len(admitted) != 0 {
			t.Error("the second request did not wait for quota")
		}
		a.release(2 * maxRequestBytes)
		if !<-admitted {
			t.Error("the second request was not admitted after the release")
		}
		for range maxRequests - 1 {
			a.acquire(0, done)
		}
		go func() { admitted <- a.acquire(0, done) }()
		synctest.Wait()
		close(done)
		if <-admitted {
			t.Error("a request above maxRequests was admitted")
		}
	})
}
