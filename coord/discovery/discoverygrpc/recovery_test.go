package discoverygrpc_test

import (
	"context"
	"errors"
	"net"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// The tests in this file run on fake time. synctest fails them if a goroutine outlives the channel.

const idleTimeout = time.Hour

// fixture is a registered instance on an in-memory network, and a channel to its service.
type fixture struct {
	t *testing.T
	tree
	instance *server
	conn     *grpc.ClientConn

	denied  atomic.Bool  // reads of the tree are refused
	silent  atomic.Bool  // dials hang
	latency atomic.Int64 // of a dial, as a time.Duration
	dials   atomic.Int32

	mu       sync.Mutex
	listener *bufconn.Listener // guarded by mu
}

func withFixture(t *testing.T, config string, f func(*testing.T, *fixture)) {
	t.Helper()
	faketime.TestWithin(t, 24*time.Hour, func(t *testing.T) {
		x := &fixture{t: t, tree: newTree(t), instance: &server{addr: "a:1"}}
		x.start()
		x.put(t, x.instance, "")
		var err error
		x.conn, err = grpc.NewClient("strata://"+dir,
			grpc.WithResolvers(&discoverygrpc.Builder{Node: x, ServiceConfig: config}),
			grpc.WithContextDialer(x.dial), grpc.WithIdleTimeout(idleTimeout),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer x.conn.Close()
		f(t, x)
		x.conn.Close()
		if _, _, watches := x.tier.WatchStats(); watches != 0 {
			t.Errorf("%d watches outlived the channel", watches)
		}
	})
}

// guardedTier refuses reads as an ACL does.
type guardedTier struct {
	tiers.Tier
	denied *atomic.Bool
}

func (g guardedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if g.denied.Load() {
		return tiers.View{}, tiers.ErrNoAuth
	}
	return g.Tier.Read(ctx, q)
}

func (x *fixture) Tier() tiers.Tier { return guardedTier{x.tier, &x.denied} }

// start starts the instance's server.
func (x *fixture) start() {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.instance
	x.listener, s.grpc, s.health = bufconn.Listen(1<<16), grpc.NewServer(), health.NewServer()
	grpc_health_v1.RegisterHealthServer(s.grpc, s.health)
	go s.grpc.Serve(x.listener)
	x.t.Cleanup(s.grpc.Stop)
}

func (x *fixture) dial(ctx context.Context, _ string) (net.Conn, error) {
	x.dials.Add(1)
	latency := time.Duration(x.latency.Load())
	if x.silent.Load() {
		latency = time.Hour
	}
	select {
	case <-time.After(latency):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	x.mu.Lock()
	l := x.listener
	x.mu.Unlock()
	conn, err := l.DialContext(ctx)
	if err != nil {
		return nil, errors.New("connection refused")
	}
	return conn, nil
}

func (x *fixture) unregister() {
	x.t.Helper()
	if _, err := tiers.Do(x.t.Context(), x.tier, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete,
		Path: dir + "/" + x.instance.addr, Version: tiers.AnyVersion}}}); err != nil {
		x.t.Fatal(err)
	}
	synctest.Wait()
}

func (x *fixture) call(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(x.t.Context(), timeout)
	defer cancel()
	_, err := grpc_health_v1.NewHealthClient(x.conn).Check(ctx,
		&grpc_health_v1.HealthCheckRequest{})
	return err
}

func (x *fixture) wantSuccess(timeout time.Duration) {
	x.t.Helper()
	if err := x.call(timeout); err != nil {
		x.t.Fatal(err)
	}
}

func (x *fixture) wantUnavailable(text string) {
	x.t.Helper()
	err := x.call(2 * time.Second)
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), text) {
		x.t.Fatalf("got %v, want Unavailable with %q", err, text)
	}
}

func (x *fixture) enterIdle() {
	x.t.Helper()
	advance(2 * idleTimeout)
	if state := x.conn.GetState(); state != connectivity.Idle {
		x.t.Fatalf("the channel is %v, want it idle", state)
	}
}

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestReturningInstanceGetsCallsPromptly(t *testing.T) {
	t.Parallel()
	for _, outage := range []string{"restart", "register again", "dropped packets"} {
		t.Run(outage, func(t *testing.T) {
			withFixture(t, "", func(t *testing.T, x *fixture) {
				x.wantSuccess(time.Second)
				x.silent.Store(outage == "dropped packets")
				x.instance.grpc.Stop()
				if outage == "register again" {
					x.unregister()
				}
				advance(5 * time.Minute)
				x.wantUnavailable("")
				if n := x.dials.Load(); n > 2*5*60 {
					t.Errorf("dials in five minutes = %d, want at most 600", n)
				}
				x.start()
				x.silent.Store(false)
				x.put(t, x.instance, "")
				advance(1500 * time.Millisecond)
				x.wantSuccess(time.Millisecond)
			})
		})
	}
}

func TestSlowConnectionAttemptIsNotAbortedByRedial(t *testing.T) {
	t.Parallel()
	withFixture(t, "", func(t *testing.T, x *fixture) {
		x.latency.Store(int64(5 * time.Second))
		x.wantSuccess(6 * time.Second)
		dials := x.dials.Load()
		advance(time.Minute)
		if x.dials.Load() != dials {
			t.Error("a connected instance was dialed again")
		}
	})
}

func TestFailingGRPCHealthCheckDoesNotCauseRedial(t *testing.T) {
	t.Parallel()
	withFixture(t, `{"healthCheckConfig":{"serviceName":""}}`, func(t *testing.T, x *fixture) {
		x.wantSuccess(time.Second)
		x.instance.health.Shutdown()
		advance(time.Minute)
		x.wantUnavailable("NOT_SERVING")
		x.instance.health.Resume()
		advance(time.Millisecond)
		x.wantSuccess(time.Millisecond)
		if n := x.dials.Load(); n != 1 {
			t.Errorf("%d dials, want 1", n)
		}
	})
}

func TestResolverRetriesRefusedRead(t *testing.T) {
	t.Parallel()
	withFixture(t, "", func(_ *testing.T, x *fixture) {
		x.denied.Store(true)
		x.wantUnavailable(tiers.ErrNoAuth.Error())
		advance(time.Minute)
		x.denied.Store(false)
		advance(1500 * time.Millisecond)
		x.wantSuccess(time.Millisecond)
	})
}

func TestIdleChannelResumesWithLastKnownInstancesDuringOutage(t *testing.T) {
	t.Parallel()
	withFixture(t, "", func(_ *testing.T, x *fixture) {
		x.wantSuccess(time.Second)
		x.enterIdle()
		x.denied.Store(true)
		x.wantSuccess(time.Millisecond)
		x.denied.Store(false)
		x.tier.SetUnavailable(tiers.ErrUnavailable)
		for range 2 {
			x.enterIdle()
			x.wantSuccess(1500 * time.Millisecond)
		}
		x.tier.SetUnavailable(nil)
		advance(2 * time.Second)
		x.unregister()
		x.wantUnavailable(dir)
	})
}

// The only instance loses its session, and is retained as a fallback. It must still receive calls
// after the gRPC channel has been idle.
func TestRetainedInstanceSurvivesIdleMode(t *testing.T) {
	t.Parallel()
	withFixture(t, "", func(t *testing.T, x *fixture) {
		x.unregister()
		for _, op := range []tiers.Op{
			{Kind: tiers.OpOpenSession, Path: dir, Timeout: 10 * time.Second},
			{Kind: tiers.OpCreate, Path: dir + "/a:1", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
		} {
			txn := tiers.Txn{Session: 1, Ops: []tiers.Op{op}}
			if _, err := tiers.Do(t.Context(), x.tier, txn); err != nil {
				t.Fatal(err)
			}
		}
		x.wantSuccess(time.Second)
		advance(time.Minute)
		_, err := x.tier.Read(t.Context(), tiers.Query{Path: dir + "/a:1", Want: tiers.WantStat})
		if !errors.Is(err, tiers.ErrNoNode) {
			t.Fatalf("the session has not expired: %v", err)
		}
		x.wantSuccess(time.Second)
		x.enterIdle()
		x.wantSuccess(time.Second)
	})
}

// With the fail-closed policy, the resolver does not fall back to the last known instances.
func TestCallsToFailClosedServiceFailDuringOutage(t *testing.T) {
	t.Parallel()
	withFixture(t, "", func(t *testing.T, x *fixture) {
		settings := tiers.OwnPath + "/services/" + url.PathEscape(dir)
		for _, p := range []string{"/zookeeper", tiers.OwnPath, path.Dir(settings), settings} {
			op := tiers.Op{Kind: tiers.OpCreate, Path: p, ACL: tiers.OpenACL}
			if p == settings {
				op.Data = []byte(`{"fail_closed":true}`)
			}
			_, err := tiers.Do(t.Context(), x.tier, tiers.Txn{Ops: []tiers.Op{op}})
			if err != nil && !errors.Is(err, tiers.ErrNodeExists) {
				t.Fatal(err)
			}
		}
		x.wantSuccess(time.Second)
		x.tier.SetUnavailable(tiers.ErrUnavailable)
		advance(10 * time.Second)
		x.wantUnavailable(dir)
		x.tier.SetUnavailable(nil)
		advance(10 * time.Second)
		x.wantSuccess(time.Second)

		x.enterIdle()
		x.tier.SetUnavailable(tiers.ErrUnavailable)
		x.wantUnavailable(dir)
	})
}

func TestCallsFailAfterLastInstanceDrainsOrUnregisters(t *testing.T) {
	t.Parallel()
	for _, config := range []string{"", `{"loadBalancingConfig":[{"round_robin":{}}]}`} {
		withFixture(t, config, func(t *testing.T, x *fixture) {
			x.wantSuccess(time.Second)
			x.put(t, x.instance, `,"state":"draining"`)
			advance(time.Second)
			x.wantUnavailable(dir)
			x.unregister()

			// The empty set is the last known one.
			x.enterIdle()
			x.tier.SetUnavailable(tiers.ErrUnavailable)
			x.wantUnavailable(dir)
			x.tier.SetUnavailable(nil)
			x.put(t, x.instance, "")
			advance(2 * time.Second)
			x.wantSuccess(time.Second)

			// A removal during idle mode applies to the first call.
			x.enterIdle()
			x.unregister()
			x.wantUnavailable(dir)
		})
	}
}

func TestWaitForReadyConfigAppliesToServiceWithoutInstances(t *testing.T) {
	t.Parallel()
	config := `{"methodConfig":[{"name":[{}],"waitForReady":true}]}`
	withFixture(t, config, func(t *testing.T, x *fixture) {
		x.unregister()
		result := make(chan error)
		go func() { result <- x.call(time.Minute) }()
		advance(time.Second)
		x.put(t, x.instance, "")
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
