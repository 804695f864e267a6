package discovery_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// fakeNet is an http.RoundTripper that simulates servers and counts their requests.
type fakeNet struct {
	mu     sync.Mutex
	faults map[string]string // by address; a server without a fault responds normally
	got    map[string]int
}

func (f *fakeNet) set(addr, fault string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults[addr] = fault
}

func (f *fakeNet) count(addr string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.got[addr]
}

var errReset = errors.New("connection reset by peer")

type tls13Conn struct{ net.Conn }

func (tls13Conn) ConnectionState() tls.ConnectionState {
	return tls.ConnectionState{Version: tls.VersionTLS13}
}

func (f *fakeNet) RoundTrip(r *http.Request) (*http.Response, error) {
	f.mu.Lock()
	f.got[r.URL.Host]++
	fault := f.faults[r.URL.Host]
	f.mu.Unlock()
	body := ""
	if r.Body != nil {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		body = string(b)
		r.Body.Close()
	}
	switch fault {
	case "refuses":
		return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	case "has expired":
		return nil, &tls.CertificateVerificationError{Err: errors.New("expired")}
	case "drops uploads":
		httptrace.ContextClientTrace(r.Context()).GotConn(httptrace.GotConnInfo{Conn: tls13Conn{}})
		return nil, &net.OpError{Op: "write", Err: errReset}
	case "breaks":
		return nil, errReset
	case "hangs":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "drops":
		<-r.Context().Done()
		return nil, &net.OpError{Op: "dial", Err: r.Context().Err()}
	case "times out": // like http.Transport.ResponseHeaderTimeout
		<-time.After(time.Second)
		return nil, os.ErrDeadlineExceeded
	case "slow":
		select {
		case <-time.After(10 * time.Second):
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Request: r,
		Body: io.NopCloser(strings.NewReader(r.URL.Host + " " + r.Host + " " + body))}, nil
}

// withClient runs f with a service of two instances, and an HTTP client for that service.
func withClient(t *testing.T, f func(t *testing.T, c *cluster, n *fakeNet, h *http.Client)) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a:1", "b:1")
		w := c.watch(t)
		defer w.Close()
		n := &fakeNet{faults: make(map[string]string), got: make(map[string]int)}
		f(t, c, n, &http.Client{Transport: &discovery.Transport{Service: w, Base: n}})
	})
}

// call sends a request and returns the response body.
func call(h *http.Client, method, url, payload string) (string, error) {
	request, err := http.NewRequest(method, url, strings.NewReader(payload))
	if err != nil {
		return "", err
	}
	response, err := h.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	return string(b), err
}

func TestTransportBalancesServiceRequestsAndPassesOthersThrough(t *testing.T) {
	withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
		for range 10 {
			if body, err := call(h, "GET", "http://api/x", ""); err != nil ||
				body != "a:1 api " && body != "b:1 api " {
				t.Errorf("GET = %q, %v, want a response from a:1 or b:1", body, err)
			}
		}
		if n.count("a:1") != 5 || n.count("b:1") != 5 {
			t.Errorf("requests by address = %v, want 5 each", n.got)
		}
		if body, err := call(h, "GET", "http://other:80/x", ""); body != "other:80 other:80 " {
			t.Errorf("GET of another host = %q, %v, want a response from other:80", body, err)
		}
	})
}

func TestTransportRetriesOnlySafeRequests(t *testing.T) {
	withClient(t, func(t *testing.T, c *cluster, n *fakeNet, h *http.Client) {
		n.set("a:1", "refuses")
		for range 10 { // a refused connection has not delivered the request
			if body, err := call(h, "POST", "http://api/x", "text"); body != "b:1 api text" {
				t.Errorf("POST = %q, %v, want a response from b:1", body, err)
			}
		}
		if n.count("a:1") != 1 {
			t.Errorf("requests to a:1 = %d, want 1", n.count("a:1"))
		}
		advance(6 * time.Second)
		n.set("a:1", "breaks")
		failed := 0
		for range 10 {
			if body, err := call(h, "GET", "http://api/x", ""); body != "b:1 api " {
				t.Errorf("GET = %q, %v, want a response from b:1", body, err)
			}
			if _, err := call(h, "POST", "http://api/x", "text"); errors.Is(err, errReset) {
				failed++ // the server may have executed it
			} else if err != nil {
				t.Error(err)
			}
		}
		if failed == 0 {
			t.Error("no POST failed after a connection reset, want POST not to be retried")
		}
		n.set("b:1", "breaks")
		if _, err := call(h, "GET", "http://api/x", ""); !errors.Is(err, errReset) {
			t.Errorf("GET while both instances reset connections = %v, want %v", err, errReset)
		}
	})
}

// TestTransportFailsOverOnRemovalButNotOnDrain covers requests that are in flight.
func TestTransportFailsOverOnRemovalButNotOnDrain(t *testing.T) {
	withClient(t, func(t *testing.T, c *cluster, n *fakeNet, h *http.Client) {
		both := func() (responses chan string) {
			responses = make(chan string, 2)
			for range 2 {
				go func() {
					body, err := call(h, "GET", "http://api/x", "")
					if err != nil {
						body = err.Error()
					}
					responses <- body
				}()
			}
			advance(time.Second)
			return responses
		}
		n.set("a:1", "hangs")
		responses := both()
		c.remove("a:1")
		for range 2 {
			if body := <-responses; body != "b:1 api " {
				t.Errorf("response = %q, want one from b:1", body)
			}
		}

		m := c.member()
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		advance(time.Second)
		n.set("a:1", "slow")
		responses = both()
		if err := r.Drain(context.Background(), nil); err != nil {
			t.Error(err)
		}
		if x, y := <-responses, <-responses; x+y != "b:1 api a:1 api " {
			t.Errorf("responses = %q and %q, want one from b:1 and then one from a:1", x, y)
		}
	})
}

func TestTransportFailsWithoutInstances(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		w := c.watch(t)
		defer w.Close()
		h := &http.Client{Transport: &discovery.Transport{Service: w}}
		if _, err := call(h, "POST", "http://api/x", "text"); !errors.Is(err,
			discovery.ErrNoInstance) {
			t.Errorf("POST = %v, want ErrNoInstance", err)
		}
	})
}
