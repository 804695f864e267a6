package shardgrpc_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/coord/shard/shardgrpc"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type service struct {
	health.UnimplementedHealthServer
	calls atomic.Int32
}

func (s *service) Check(
	ctx context.Context, r *health.HealthCheckRequest,
) (*health.HealthCheckResponse, error) {
	s.calls.Add(1)
	if _, ok := shard.FromContext(ctx); !ok || r.Service == "fail" {
		return nil, status.Error(codes.Unavailable, "failed after executing")
	}
	return &health.HealthCheckResponse{}, nil
}

func (s *service) Watch(_ *health.HealthCheckRequest, stream health.Health_WatchServer) error {
	if _, ok := shard.FromContext(stream.Context()); !ok {
		return status.Error(codes.Internal, "no grant")
	}
	return stream.Send(&health.HealthCheckResponse{})
}

func TestCallsAreRetriedUntilExecutedOnce(t *testing.T) {
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, c *clustertest.Cluster) {
		ctx, node := t.Context(), c.NewNode()
		defer node.Leave()
		node.Backend = struct {
			tiers.Tier
			tiers.Feeder
		}{node.Backend, c.Tier}
		// The first dial fails, and the primary then rejects calls for ten seconds.
		instance, err := shard.Join(ctx, node, "/users", shard.Config{
			Spec: shard.Spec{Shards: 1}, Addr: "a:1",
			Primary: func(ctx context.Context, _ int, _ int64, ready func()) {
				defer time.AfterFunc(10*time.Second, ready).Stop()
				<-ctx.Done()
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer instance.Close()
		key := func(context.Context, string, any) (string, bool) { return "key", true }
		listener, handler := bufconn.Listen(1<<16), &service{}
		server := grpc.NewServer(
			grpc.UnaryInterceptor(shardgrpc.UnaryServerInterceptor(instance, key)),
			grpc.StreamInterceptor(shardgrpc.StreamServerInterceptor(instance, key)))
		health.RegisterHealthServer(server, handler)
		go server.Serve(listener)
		defer server.Stop()

		router, err := shard.Follow(ctx, node, "/users")
		if err != nil {
			t.Fatal(err)
		}
		defer router.Close()
		var dials atomic.Int32
		conn := shardgrpc.NewConn(router, key,
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				if dials.Add(1) == 1 {
					return nil, net.ErrClosed
				}
				return listener.DialContext(ctx)
			}))
		defer conn.Close()
		client := health.NewHealthClient(conn)
		if _, err := client.Check(ctx, &health.HealthCheckRequest{}); err != nil {
			t.Fatal(err)
		}
		_, err = client.Check(ctx, &health.HealthCheckRequest{Service: "fail"})
		if status.Code(err) != codes.Unavailable || handler.calls.Load() != 2 {
			t.Errorf("two calls were executed %d times, with error %v, want 2 and Unavailable",
				handler.calls.Load(), err)
		}
		stream, err := client.Watch(ctx, &health.HealthCheckRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		if err != nil {
			t.Errorf("stream: %v", err)
		}
	})
}

// silent is a service whose calls hang. Its streams hang after their first message.
type silent struct {
	health.UnimplementedHealthServer
}

func (silent) Check(
	ctx context.Context, _ *health.HealthCheckRequest,
) (*health.HealthCheckResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (silent) Watch(_ *health.HealthCheckRequest, stream health.Health_WatchServer) error {
	err := stream.Send(&health.HealthCheckResponse{})
	<-stream.Context().Done()
	return err
}

func TestCallsAbandonUnresponsivePrimary(t *testing.T) {
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, c *clustertest.Cluster) {
		ctx, node := t.Context(), c.NewNode()
		defer node.Leave()
		node.Backend = struct {
			tiers.Tier
			tiers.Feeder
		}{node.Backend, c.Tier}
		join := func(addr string) *shard.Instance {
			instance, err := shard.Join(ctx, node, "/users",
				shard.Config{Spec: shard.Spec{Shards: 1}, Addr: addr})
			if err != nil {
				t.Fatal(err)
			}
			clustertest.Advance(5 * time.Second)
			return instance
		}
		a, b := join("a:1"), join("b:1")
		defer a.Close()
		defer b.Close()
		key := func(context.Context, string, any) (string, bool) { return "key", true }
		listeners := make(map[string]*bufconn.Listener)
		handlers := map[string]health.HealthServer{"a:1": silent{}, "b:1": &service{}}
		for addr, handler := range handlers {
			var options []grpc.ServerOption
			if addr == "b:1" {
				options = append(options,
					grpc.UnaryInterceptor(shardgrpc.UnaryServerInterceptor(b, key)))
			}
			server := grpc.NewServer(options...)
			health.RegisterHealthServer(server, handler)
			listeners[addr] = bufconn.Listen(1 << 16)
			go server.Serve(listeners[addr])
			defer server.Stop()
		}
		router, err := shard.Follow(ctx, node, "/users")
		if err != nil {
			t.Fatal(err)
		}
		defer router.Close()
		connect := func(reachable bool) *shardgrpc.Conn {
			return shardgrpc.NewConn(router, key,
				grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
					if addr == "a:1" && !reachable {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return listeners[addr].DialContext(ctx)
				}))
		}
		warm, cold := connect(true), connect(false)
		defer warm.Close()
		defer cold.Close()
		check := func(conn *shardgrpc.Conn, want codes.Code, within time.Duration) {
			start := time.Now()
			_, err := health.NewHealthClient(conn).Check(ctx, &health.HealthCheckRequest{})
			if status.Code(err) != want || time.Since(start) > within {
				t.Errorf("after %v: %v, want %v", time.Since(start), err, want)
			}
		}
		stream, err := health.NewHealthClient(warm).Watch(ctx, &health.HealthCheckRequest{})
		if err != nil {
			t.Fatal(err)
		}
		check(warm, codes.DeadlineExceeded, 30*time.Second)

		var calls sync.WaitGroup
		calls.Go(func() { check(warm, codes.Unavailable, 5*time.Second) })
		calls.Go(func() { check(cold, codes.OK, 5*time.Second) })
		clustertest.Advance(time.Second)
		a.Close()
		calls.Wait()
		if _, err := stream.Recv(); err != nil {
			t.Errorf("message that arrived before the move: %v", err)
		}
		if _, err := stream.Recv(); status.Code(err) != codes.Unavailable {
			t.Errorf("Recv from the old primary = %v, want Unavailable", err)
		}
	})
}
