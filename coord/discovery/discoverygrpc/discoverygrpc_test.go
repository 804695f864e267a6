package discoverygrpc_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const dir = "/services/api"

// tree is a discovery.Reader.
type tree struct{ tier *memtier.Tier }

func (x tree) Tier() tiers.Tier { return x.tier }

func newTree(t *testing.T) tree {
	tier := memtier.New(memtier.Options{Mounts: []string{dir}})
	t.Cleanup(tier.Close)
	return tree{tier}
}

// put registers or updates an instance.
func (x tree) put(t *testing.T, s *server, more string) {
	t.Helper()
	op := tiers.Op{Kind: tiers.OpSetData, Path: dir + "/" + s.addr, Version: tiers.AnyVersion,
		Data: fmt.Appendf(nil, `{"addr":%q%s}`, s.addr, more)}
	if _, err := tiers.Do(t.Context(), x.tier, tiers.Txn{Ops: []tiers.Op{op}}); err == nil {
		return
	}
	op.Kind, op.ACL = tiers.OpCreate, tiers.OpenACL
	if _, err := tiers.Do(t.Context(), x.tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		t.Fatal(err)
	}
}

// server is an instance that counts its calls.
type server struct {
	addr   string
	health *health.Server
	grpc   *grpc.Server
	calls  atomic.Int32
}

func serve(t *testing.T) *server {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &server{addr: l.Addr().String(), health: health.NewServer()}
	s.grpc = grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, r any,
		_ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
	) (any, error) {
		s.calls.Add(1)
		return next(ctx, r)
	}))
	grpc_health_v1.RegisterHealthServer(s.grpc, s.health)
	served := make(chan error, 1)
	go func() { served <- s.grpc.Serve(l) }()
	t.Cleanup(func() {
		s.grpc.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return s
}

// client returns a health client that balances over the service.
func client(
	t *testing.T, x tree, opts ...discovery.Option,
) grpc_health_v1.HealthClient {
	t.Helper()
	return grpc_health_v1.NewHealthClient(openChannel(t, x, opts...))
}

// openChannel returns a gRPC channel that balances over the service.
func openChannel(t *testing.T, x tree, opts ...discovery.Option) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("strata://"+dir,
		grpc.WithResolvers(&discoverygrpc.Builder{Node: x, Options: opts}),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	})
	return conn
}

// call makes n calls, none of which may fail.
func call(t *testing.T, c grpc_health_v1.HealthClient, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range n {
		_, err := c.Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.WaitForReady(true))
		if err != nil {
			t.Fatal(err)
		}
	}
}

// callUntil sends calls until cond returns true.
func callUntil(t *testing.T, c grpc_health_v1.HealthClient, cond func() bool) {
	t.Helper()
	for begin := time.Now(); !cond(); call(t, c, 1) {
		if time.Since(begin) > time.Minute {
			t.Fatal("condition is still false after a minute of calls")
		}
	}
}

func TestCallsFollowWeightsDrainsAndNewInstances(t *testing.T) {
	t.Parallel()
	x, a, b := newTree(t), serve(t), serve(t)
	x.put(t, a, "")
	x.put(t, b, `,"meta":{"weight":"3"}`)
	c := client(t, x)
	callUntil(t, c, func() bool { return a.calls.Load() > 0 && b.calls.Load() > 0 })
	a.calls.Store(0)
	b.calls.Store(0)
	call(t, c, 400)
	if n := a.calls.Load(); n < 95 || n > 105 {
		t.Errorf("calls to the instance with a quarter of the weight = %d of 400, want about 100",
			n)
	}

	x.put(t, b, `,"state":"draining"`)
	quiet := func(s *server) func() bool { // s receives no more calls
		return func() bool {
			s.calls.Store(0)
			call(t, c, 20)
			return s.calls.Load() == 0
		}
	}
	callUntil(t, c, quiet(b))
	b.grpc.GracefulStop()
	call(t, c, 20)

	late := serve(t)
	x.put(t, late, "")
	callUntil(t, c, func() bool { return late.calls.Load() > 0 })
}

func TestCallsStayInLocalZone(t *testing.T) {
	t.Parallel()
	x, a, b := newTree(t), serve(t), serve(t)
	x.put(t, a, `,"meta":{"zone":"a"}`)
	x.put(t, b, `,"meta":{"zone":"b"}`)
	c := client(t, x, discovery.InZone("b"))
	callUntil(t, c, func() bool { return b.calls.Load() > 0 })
	a.calls.Store(0)
	call(t, c, 100)
	if n := a.calls.Load(); n > 0 {
		t.Errorf("calls to the other zone = %d, want 0", n)
	}
}

func TestCallFailsWithoutInstances(t *testing.T) {
	t.Parallel()
	c := client(t, newTree(t))
	_, err := c.Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), dir) {
		t.Errorf("Check() = %v, want Unavailable with the service's path", err)
	}
}

func TestInvalidTargetsAreRejected(t *testing.T) {
	t.Parallel()
	for target, builder := range map[string]*discoverygrpc.Builder{
		"strata:///":               {Node: newTree(t)},
		"strata://host/services/a": {Node: newTree(t)},
		"strata:///services/a":     {Node: newTree(t), ServiceConfig: "[]"},
	} {
		conn, err := grpc.NewClient(target, grpc.WithResolvers(builder),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err == nil {
			_, err = grpc_health_v1.NewHealthClient(conn).Check(t.Context(),
				&grpc_health_v1.HealthCheckRequest{})
			conn.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "resolve strata") {
			t.Errorf("call to %s = %v, want a resolver error", target, err)
		}
	}
}

func TestHealthCheckPassesOnlyWhenServing(t *testing.T) {
	t.Parallel()
	s := serve(t)
	s.health.SetServingStatus("api", grpc_health_v1.HealthCheckResponse_SERVING)
	s.health.SetServingStatus("down", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	for service, healthy := range map[string]bool{"": true, "api": true, "down": false, "x": false} {
		check := discoverygrpc.Health(service, time.Minute)
		if err := check.Ask(t.Context(), s.addr); (err == nil) != healthy {
			t.Errorf("check of %q = %v, want success: %v", service, err, healthy)
		}
	}
	s.grpc.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := discoverygrpc.Health("", time.Minute).Ask(ctx, s.addr); err == nil {
		t.Error("check of a stopped server = nil, want an error")
	}
}

func TestCallsGoOnlyToMatchingInstances(t *testing.T) {
	t.Parallel()
	x, blue, green := newTree(t), serve(t), serve(t)
	x.put(t, blue, `,"meta":{"version":"1"}`)
	x.put(t, green, `,"meta":{"version":"2"}`)
	conn := openChannel(t, x, discovery.Matching(map[string]string{"version": "2"}))
	c := grpc_health_v1.NewHealthClient(conn)
	call(t, c, 20)
	if n := blue.calls.Load(); n != 0 {
		t.Errorf("version 1 received %d calls, want none", n)
	}

	// A call in flight survives when its instance stops matching.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream, err := c.Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	x.put(t, green, `,"meta":{"version":"3"}`)
	// Send no call until the channel has dropped the instance. In gRPC 1.85, a call that picks a
	// connection just before its shutdown blocks until the streams of that connection have ended.
	if !conn.WaitForStateChange(ctx, connectivity.Ready) {
		t.Fatal("the channel is still ready, although no instance matches")
	}
	x.put(t, blue, `,"meta":{"version":"2"}`)
	callUntil(t, c, func() bool { return blue.calls.Load() > 0 })
	green.health.SetServingStatus("", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	if _, err := stream.Recv(); err != nil {
		t.Errorf("Recv() from an instance that stopped matching = %v, want a message", err)
	}
}
