package roundtrip_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"github.com/strata-coord/strata/internal/roundtrip"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// instances is one simulated server that accepts the connections to every address.
type instances struct {
	t           *testing.T
	standard    *http.Transport // the test's http.DefaultTransport
	pools       roundtrip.Pools
	dials, open atomic.Int32
}

func withInstances(t *testing.T, test func(*testing.T, *instances)) {
	original := http.DefaultTransport
	defer func() { http.DefaultTransport = original }()
	faketime.Test(t, func(t *testing.T) {
		const addr = "10.0.0.1:80"
		network := simnet.New(1)
		listener, err := network.Host("10.0.0.1").Listen(addr)
		if err != nil {
			t.Fatal(err)
		}
		x := &instances{t: t, standard: original.(*http.Transport).Clone()}
		server := &http.Server{
			Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
			ConnState: func(_ net.Conn, state http.ConnState) {
				x.open.Add(map[http.ConnState]int32{http.StateNew: 1, http.StateClosed: -1}[state])
			},
		}
		go server.Serve(listener)
		defer server.Close()
		x.standard.Proxy = nil
		x.standard.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			x.dials.Add(1)
			return network.Host("10.0.0.9").Dial(ctx, addr)
		}
		http.DefaultTransport = x.standard
		defer x.standard.CloseIdleConnections()
		defer x.pools.CloseIdleConnections()
		test(t, x)
	})
}

func (x *instances) send(base http.RoundTripper, target string, instance int) error {
	return sendTo(&x.pools, base, target, instance)
}

func sendTo(pools *roundtrip.Pools, base http.RoundTripper, target string, instance int) error {
	r, _ := http.NewRequest(http.MethodGet, target, nil)
	call := roundtrip.NewCall(base, r)
	defer call.Close()
	response, err := call.Send(roundtrip.Attempt{
		Addr: fmt.Sprint("10.0.0.2:", 1+instance), Pools: pools, VerifyName: true,
	})
	if err == nil {
		response.Body.Close()
	}
	return err
}

// dialsOfRound calls each of n instances, and returns the number of new connections.
func (x *instances) dialsOfRound(base http.RoundTripper, n int) int {
	for i := range n {
		if err := x.send(base, "http://api/", i); err != nil {
			x.t.Fatal(err)
		}
		synctest.Wait()
	}
	return int(x.dials.Swap(0))
}

func TestDefaultBaseKeepsConnectionsToManyInstancesUntilTheyExpire(t *testing.T) {
	withInstances(t, func(t *testing.T, x *instances) {
		x.dialsOfRound(nil, 1000)
		if got := x.dialsOfRound(nil, 1000); got != 0 {
			t.Errorf("new connections in the second round = %d, want 0", got)
		}
		time.Sleep(x.standard.IdleConnTimeout + time.Second)
		if got := x.open.Load(); got != 0 {
			t.Errorf("open connections after IdleConnTimeout = %d, want 0", got)
		}
	})
}

func TestSmallServicesThatExceedDefaultTransportTogetherKeepConnections(t *testing.T) {
	withInstances(t, func(t *testing.T, x *instances) {
		services := make([]roundtrip.Pools, 10)
		for range 2 {
			x.dials.Store(0)
			for i := range 500 {
				if err := sendTo(&services[i%10], nil, "http://api/", i); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
		}
		if got := x.dials.Load(); got != 0 {
			t.Errorf("new connections in the second round = %d, want 0", got)
		}
	})
}

func TestApplicationKeepsItsLimitOnIdleConnections(t *testing.T) {
	for name, configure := range map[string]func(*http.Transport) (base http.RoundTripper){
		"explicit base":    func(t *http.Transport) http.RoundTripper { return t },
		"edited limit":     func(t *http.Transport) http.RoundTripper { t.MaxIdleConns = 101; return nil },
		"connection limit": func(t *http.Transport) http.RoundTripper { t.MaxConnsPerHost = 4; return nil },
		"wrapper": func(t *http.Transport) http.RoundTripper {
			http.DefaultTransport = transportFunc(t.RoundTrip)
			return nil
		},
		"own HTTP/2": func(t *http.Transport) http.RoundTripper { http2.ConfigureTransports(t); return nil }, //nolint:staticcheck // applications still call it
	} {
		t.Run(name, func(t *testing.T) {
			withInstances(t, func(t *testing.T, x *instances) {
				const n = 110
				base := configure(x.standard)
				x.dialsOfRound(base, n)
				if got := x.dialsOfRound(base, n); got != n {
					t.Errorf("new connections in the second round = %d, want %d", got, n)
				}
			})
		})
	}
}

func TestDefaultBaseKeepsRegisteredProtocols(t *testing.T) {
	withInstances(t, func(t *testing.T, x *instances) {
		x.standard.RegisterProtocol("own", transportFunc(func(*http.Request) (*http.Response, error) {
			return &http.Response{Body: http.NoBody}, nil
		}))
		if err := x.send(nil, "own://api/", 0); err != nil {
			t.Errorf("request with a registered scheme = %v, want a response", err)
		}
	})
}

func TestDefaultBaseMayUseProxyOverTLS(t *testing.T) {
	withInstances(t, func(t *testing.T, x *instances) {
		x.standard.Proxy = http.ProxyURL(&url.URL{Scheme: "https", Host: "proxy"})
		x.standard.DialTLSContext = x.standard.DialContext
		if err := x.send(nil, "http://api/", 0); err != nil {
			t.Errorf("request through the proxy = %v, want a response", err)
		}
	})
}

func TestForwardWithoutBaseUsesDefaultTransport(t *testing.T) {
	withInstances(t, func(t *testing.T, x *instances) {
		r, _ := http.NewRequest(http.MethodGet, "http://other/", nil)
		if _, err := roundtrip.Forward(nil, r); err != nil {
			t.Errorf("Forward = %v, want a response", err)
		}
	})
}
