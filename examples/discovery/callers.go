package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
)

// confirm makes callers probe instances over TCP, so that they detect a killed instance before its
// session expires.
var confirm = discovery.Confirm(discovery.TCP("", 200*time.Millisecond))

// byHTTP returns a call that uses an HTTP client with discovery-based load balancing.
func byHTTP(api *discovery.Watcher) call {
	client := &http.Client{Transport: &discovery.Transport{Service: api}}
	return func(ctx context.Context) (string, error) { return get(ctx, client, "http://api/") }
}

// byGRPC returns a call that uses Strata's gRPC resolver, with one connection per instance.
func byGRPC(node *coord.Node) (call, *grpc.ClientConn, error) {
	conn, err := grpc.NewClient("strata://"+service,
		grpc.WithResolvers(&discoverygrpc.Builder{Node: node, Port: "grpc"}),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, nil, err
	}
	client := grpc_health_v1.NewHealthClient(conn)
	return withRetries(func(ctx context.Context) (string, error) {
		var head metadata.MD
		_, err := client.Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.Header(&head))
		if err != nil {
			return "", err
		}
		return head.Get("name")[0], nil
	}), conn, nil
}

// byDNS returns a call that needs no Strata library: it looks up SRV records, and uses the first
// instance that accepts a connection.
func byDNS(server string) call {
	names := &net.Resolver{PreferGo: true, Dial: func(
		ctx context.Context, network, _ string,
	) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server)
	}}
	dialer := &net.Dialer{Resolver: names}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(
		ctx context.Context, network, _ string,
	) (net.Conn, error) {
		_, found, err := names.LookupSRV(ctx, "api", "tcp", "services.strata.")
		for _, at := range found {
			var conn net.Conn
			conn, err = dialer.DialContext(ctx, network,
				net.JoinHostPort(at.Target, strconv.Itoa(int(at.Port))))
			if err == nil {
				return conn, nil
			}
		}
		return nil, err
	}}}
	return withRetries(func(ctx context.Context) (string, error) {
		return get(ctx, client, "http://api.services.strata/")
	})
}

// call sends one request to the service, and returns the name of the instance that responded.
type call func(context.Context) (string, error)

func get(ctx context.Context, client *http.Client, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	name, err := io.ReadAll(response.Body)
	return string(name), err
}

// withRetries retries c after a failure or timeout, doubling the timeout each time. HTTP calls do
// not need it, because discovery.Transport retries them.
func withRetries(c call) call {
	return func(ctx context.Context) (who string, err error) {
		for timeout := 250 * time.Millisecond; timeout < 10*time.Second; timeout *= 2 {
			try, cancel := context.WithTimeout(ctx, timeout)
			who, err = c(try)
			cancel()
			if err == nil || pause(ctx, timeout/10) != nil {
				break
			}
		}
		return who, err
	}
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// callers generates continuous requests to the service over HTTP, gRPC and DNS.
type callers struct {
	stop  context.CancelFunc
	work  sync.WaitGroup
	close []func() error

	mu       sync.Mutex
	answered map[string]map[string]int // responses by protocol and instance; guarded by mu
	all      int                       // total responses; guarded by mu
	failed   error                     // the first error; guarded by mu
}

// protocols lists the ways of calling the service, in display order.
var protocols = []string{"HTTP", "gRPC", "DNS"}

func startCallers(ctx context.Context, node *coord.Node, api *discovery.Watcher) (*callers, error) {
	c := new(callers)
	c.resetCounts()
	ctx, c.stop = context.WithCancel(ctx)
	grpcCall, conn, err := byGRPC(node)
	if err != nil {
		return nil, err
	}
	c.close = append(c.close, conn.Close)
	known, err := catalog.Open(catalog.Config{Node: node,
		Options: []discovery.Option{confirm}})
	if err != nil {
		return nil, errors.Join(err, c.shutdown())
	}
	c.close = append(c.close, func() error { known.Close(); return nil })
	server, err := discoverydns.Listen("127.0.0.1:0", discoverydns.Config{Services: known})
	if err != nil {
		return nil, errors.Join(err, c.shutdown())
	}
	c.close = append(c.close, server.Close)
	for n, f := range []call{byHTTP(api), grpcCall, byDNS(server.Addr().String())} {
		for range 2 {
			c.work.Go(func() { c.run(ctx, protocols[n], f) })
		}
	}
	return c, nil
}

// run calls f repeatedly until ctx is canceled, and counts the responses of each instance.
func (c *callers) run(ctx context.Context, way string, f call) {
	for pause(ctx, 5*time.Millisecond) == nil {
		who, err := f(ctx)
		c.mu.Lock()
		switch {
		case err == nil:
			c.answered[way][who]++
			c.all++
		case ctx.Err() == nil && c.failed == nil:
			c.failed = fmt.Errorf("%s call failed: %w", way, err)
		}
		c.mu.Unlock()
	}
}

// resetCounts clears the per-instance response counts.
func (c *callers) resetCounts() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answered = make(map[string]map[string]int)
	for _, way := range protocols {
		c.answered[way] = make(map[string]int)
	}
}

// shutdown stops the callers, waits for in-flight calls, and closes the clients.
func (c *callers) shutdown() (err error) {
	c.stop()
	c.work.Wait()
	for n := range c.close {
		err = errors.Join(err, c.close[len(c.close)-1-n]())
	}
	return err
}
