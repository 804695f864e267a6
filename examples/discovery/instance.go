package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
)

// serve runs one service instance. It registers itself, serves HTTP and gRPC on separate ports, and
// drains on SIGTERM.
func serve(ctx context.Context, name, member string, orders io.Reader) error {
	cluster, err := agent.Open(ctx, agent.Config{Members: []string{member}})
	if err != nil {
		return err
	}
	defer cluster.Close()

	i := &instance{name: name}
	web := &http.Server{Handler: i, ReadHeaderTimeout: time.Second}
	rpc := grpc.NewServer(grpc.UnaryInterceptor(i.intercept))
	grpc_health_v1.RegisterHealthServer(rpc, health.NewServer())
	webPort, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	rpcPort, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return errors.Join(err, webPort.Close())
	}
	var work sync.WaitGroup
	work.Go(func() { _ = web.Serve(webPort) }) // the health check detects a failure
	work.Go(func() { _ = rpc.Serve(rpcPort) })
	defer work.Wait()
	defer web.Close()
	defer rpc.Stop()

	check := discovery.HTTP("/healthz", 200*time.Millisecond)
	check.Timeout = time.Second // detects the demo's hang quickly; the default tolerates a busy instance
	registration, err := discovery.Register(ctx, cluster, service, discovery.Instance{
		ID: name, Addr: webPort.Addr().String(),
		Ports: map[string]int{"grpc": rpcPort.Addr().(*net.TCPAddr).Port},
		Check: check,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go i.followCommands(orders, cancel)
	return registration.DrainAtSignal(ctx, 10*time.Second, func(ctx context.Context) error {
		rpc.GracefulStop()
		return web.Shutdown(ctx)
	})
}

// instance responds to every request with its name.
type instance struct {
	name string
	hang sync.RWMutex // write-locked to simulate a hang
}

func (i *instance) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	i.hang.RLock()
	defer i.hang.RUnlock()
	fmt.Fprint(w, i.name)
}

func (i *instance) intercept(
	ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	i.hang.RLock()
	defer i.hang.RUnlock()
	if err := grpc.SetHeader(ctx, metadata.Pairs("name", i.name)); err != nil {
		return nil, err
	}
	return next(ctx, request)
}

// followCommands starts or ends a simulated hang for each line that the parent process sends. It
// calls end when the parent closes the pipe.
func (i *instance) followCommands(orders io.Reader, end func()) {
	defer end()
	for lines := bufio.NewScanner(orders); lines.Scan(); {
		i.hang.Lock()
		lines.Scan()
		i.hang.Unlock()
	}
}
