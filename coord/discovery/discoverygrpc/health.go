package discoverygrpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/resolver"
)

// Health returns a check that passes if the instance reports SERVING through the gRPC health
// protocol. service is the gRPC service name to query, or empty for the whole server. Each probe
// opens a new connection to the instance's address. Without opts, the connection is not encrypted.
func Health(service string, every time.Duration, opts ...grpc.DialOption) discovery.Check {
	if len(opts) == 0 {
		opts = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	}
	return discovery.Check{Every: every, Ask: func(ctx context.Context, addr string) error {
		if err := checkHealth(ctx, addr, service, opts); err != nil {
			return fmt.Errorf("gRPC health check of %s: %w",
				strings.TrimSpace(addr+" "+service), err)
		}
		return nil
	}}
}

func checkHealth(ctx context.Context, addr, service string, opts []grpc.DialOption) (err error) {
	// Connect as the other checks do: without a proxy, and on the network that ctx selects. gRPC
	// dials with a context of its own.
	dial := func(dialing context.Context, addr string) (net.Conn, error) {
		probing, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(dialing, cancel)()
		return new(resolver.Dialer).DialContext(probing, "tcp", addr)
	}
	opts = append([]grpc.DialOption{grpc.WithNoProxy(), grpc.WithContextDialer(dial)}, opts...)
	conn, err := grpc.NewClient("passthrough:///"+addr, opts...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	answer, err := grpc_health_v1.NewHealthClient(conn).Check(ctx,
		&grpc_health_v1.HealthCheckRequest{Service: service})
	if err != nil {
		return err
	}
	if s := answer.GetStatus(); s != grpc_health_v1.HealthCheckResponse_SERVING {
		return fmt.Errorf("the gRPC health service reports status %v", s)
	}
	return nil
}
