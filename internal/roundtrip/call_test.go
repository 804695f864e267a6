package roundtrip_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/roundtrip"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestRetryCountDependsOnMethodAndFailure(t *testing.T) {
	const unlimited = 10
	for _, tc := range []struct {
		name, method, op string
		redialed         bool // the failure follows the loss of a reused connection
		streamed         bool
		want             int
	}{
		{name: "refused POST", method: "POST", op: "dial", want: unlimited},
		{name: "refused GET", method: "GET", op: "dial", want: unlimited},
		{name: "proxy down", method: "POST", op: "proxyconnect", want: unlimited},
		{name: "broken POST", method: "POST", op: "read", want: 1},
		{name: "broken GET", method: "GET", op: "read", want: 2},
		{name: "redialed POST", method: "POST", op: "dial", redialed: true, want: unlimited},
		{name: "redialed GET", method: "GET", op: "dial", redialed: true, want: 2},
		{name: "streamed body", method: "GET", op: "dial", streamed: true, want: 1},
	} {
		r, _ := http.NewRequest(tc.method, "http://users/", strings.NewReader("body"))
		if tc.streamed {
			r.GetBody = nil
		}
		call := roundtrip.NewCall(transportFunc(func(r *http.Request) (*http.Response, error) {
			if body, _ := io.ReadAll(r.Body); string(body) != "body" {
				t.Errorf("%s: body = %q, want the original", tc.name, body)
			}
			if trace := httptrace.ContextClientTrace(r.Context()); tc.redialed {
				trace.GotConn(httptrace.GotConnInfo{})
				trace.GetConn("")
			}
			return nil, &net.OpError{Op: tc.op, Err: io.ErrUnexpectedEOF}
		}), r)
		attempts := 0
		for ; attempts == 0 || attempts < unlimited && call.CanRetry(); attempts++ {
			call.Send(roundtrip.Attempt{})
		}
		if attempts != tc.want {
			t.Errorf("%s: %d attempts, want %d", tc.name, attempts, tc.want)
		}
	}
}

func TestHostHeaderChangesOnlyForForwardProxy(t *testing.T) {
	for _, tc := range []struct{ scheme, proxy, want string }{
		{"http", "http", "a:1"}, {"http", "https", "a:1"},
		{"http", "socks5", "users"}, {"https", "http", "users"},
	} {
		var got string
		calls := 0
		base := &http.Transport{Proxy: func(r *http.Request) (*url.URL, error) {
			if calls++; calls == 1 {
				return &url.URL{Scheme: tc.proxy, Host: "proxy:1"}, nil
			}
			got = r.Host // net/http is about to connect
			return nil, errors.ErrUnsupported
		}}
		if tc.scheme == "https" {
			calls++ // a tunnel needs no check
		}
		r, _ := http.NewRequest(http.MethodGet, tc.scheme+"://users/", nil)
		roundtrip.NewCall(base, r).Send(roundtrip.Attempt{Addr: "a:1"})
		if got != tc.want {
			t.Errorf("%s through a %s proxy: Host = %q, want %q", tc.scheme, tc.proxy, got, tc.want)
		}
	}
}

func TestRedirectedAwayDetectsAnotherHost(t *testing.T) {
	first, _ := http.NewRequest(http.MethodGet, "http://users/", nil)
	first.Host = "users.example"
	for location, want := range map[string]bool{
		"http://USERS:80/": false, "https://users/": false, "http://users.example/": false,
		"http://users:81/": true, "http://other/": true,
	} {
		r, _ := http.NewRequest(http.MethodGet, location, nil)
		r.Response = &http.Response{Request: first}
		if got := roundtrip.RedirectedAway(r); got != want {
			t.Errorf("RedirectedAway(%s) = %v, want %v", location, got, want)
		}
	}
}

func TestNestedRetryingTransportsDoNotMultiplyAttempts(t *testing.T) {
	retrying := func(base http.RoundTripper) http.RoundTripper {
		return transportFunc(func(r *http.Request) (*http.Response, error) {
			call := roundtrip.NewCall(base, r)
			for {
				if response, err := call.Send(roundtrip.Attempt{}); err == nil || !call.CanRetry() {
					return response, err
				}
			}
		})
	}
	deliveries := 0
	r, _ := http.NewRequest(http.MethodGet, "http://users/", nil)
	retrying(retrying(transportFunc(func(*http.Request) (*http.Response, error) {
		deliveries++
		return nil, io.ErrUnexpectedEOF
	}))).RoundTrip(r)
	if deliveries != 2 {
		t.Errorf("%d deliveries, want 2", deliveries)
	}
}

func TestRedirectThroughProxyKeepsServiceName(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "http://"+r.Host+"/next?a=1", http.StatusFound)
	}))
	defer proxy.Close()
	proxyURL, _ := url.Parse(proxy.URL)
	base := &http.Transport{Proxy: http.ProxyURL(proxyURL)}
	defer base.CloseIdleConnections()
	forwarder := transportFunc(func(r *http.Request) (*http.Response, error) {
		return roundtrip.Forward(base, r)
	})
	for _, next := range []http.RoundTripper{base, forwarder} {
		r, _ := http.NewRequest(http.MethodGet, "http://users/", nil)
		response, err := roundtrip.NewCall(next, r).Send(roundtrip.Attempt{Addr: "instance:1"})
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if got, want := response.Header.Get("Location"), "http://users/next?a=1"; got != want {
			t.Errorf("Location through %T = %q, want %q", next, got, want)
		}
	}
}
