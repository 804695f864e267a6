package discovery_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// fakeNet is a network of servers: what each does with a request.
type fakeNet struct {
	mu   sync.Mutex
	does map[string]string // "" answers
	got  map[string]int
}

func (f *fakeNet) set(addr, what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.does[addr] = what
}

func (f *fakeNet) count(addr string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.got[addr]
}

var errReset = errors.New("connection reset by peer")

func (f *fakeNet) RoundTrip(r *http.Request) (*http.Response, error) {
	f.mu.Lock()
	f.got[r.URL.Host]++
	does := f.does[r.URL.Host]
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
	switch does {
	case "refuses":
		return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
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

// withClient runs f with a service of two instances, and a client of it.
func withClient(t *testing.T, f func(t *testing.T, c *cluster, n *fakeNet, h *http.Client)) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a:1", "b:1")
		w := c.watch(t)
		defer w.Close()
		n := &fakeNet{does: make(map[string]string), got: make(map[string]int)}
		f(t, c, n, &http.Client{Transport: &discovery.Transport{Service: w, Base: n}})
	})
}

// call returns what a request is answered.
func call(h *http.Client, method, url, body string) (string, error) {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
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

func TestTransport(t *testing.T) {
	withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
		for range 10 {
			if said, err := call(h, "GET", "http://api/x", ""); err != nil ||
				said != "a:1 api " && said != "b:1 api " {
				t.Errorf("%q, %v", said, err)
			}
		}
		if n.count("a:1") != 5 || n.count("b:1") != 5 {
			t.Errorf("calls went to %v", n.got)
		}
		if said, err := call(h, "GET", "http://other:80/x", ""); said != "other:80 other:80 " {
			t.Errorf("another host: %q, %v", said, err)
		}
	})
}

// What can be done about an instance that fails is done without an error for the caller.
func TestTransportGoesOn(t *testing.T) {
	withClient(t, func(t *testing.T, c *cluster, n *fakeNet, h *http.Client) {
		n.set("a:1", "refuses")
		for range 10 { // it has seen nothing of the request
			if said, err := call(h, "POST", "http://api/x", "text"); said != "b:1 api text" {
				t.Errorf("%q, %v", said, err)
			}
		}
		if n.count("a:1") != 1 {
			t.Errorf("it was called %d times", n.count("a:1"))
		}
		pass(6 * time.Second)
		n.set("a:1", "breaks")
		failed := 0
		for range 10 {
			if said, err := call(h, "GET", "http://api/x", ""); said != "b:1 api " {
				t.Errorf("%q, %v", said, err)
			}
			if _, err := call(h, "POST", "http://api/x", "text"); errors.Is(err, errReset) {
				failed++ // nobody knows whether it was carried out
			} else if err != nil {
				t.Error(err)
			}
		}
		if failed == 0 {
			t.Error("requests were made twice that must not be")
		}
		n.set("b:1", "breaks")
		if _, err := call(h, "GET", "http://api/x", ""); !errors.Is(err, errReset) {
			t.Errorf("both break: %v", err)
		}
	})
}

// Requests to an instance that hangs go on elsewhere when its check fails; those to one that drains
// are left to end.
func TestTransportLeavesWhatHangs(t *testing.T) {
	withClient(t, func(t *testing.T, c *cluster, n *fakeNet, h *http.Client) {
		both := func() (answers chan string) {
			answers = make(chan string, 2)
			for range 2 {
				go func() {
					said, err := call(h, "GET", "http://api/x", "")
					if err != nil {
						said = err.Error()
					}
					answers <- said
				}()
			}
			pass(time.Second)
			return answers
		}
		n.set("a:1", "hangs")
		answers := both()
		c.remove("a:1")
		for range 2 {
			if said := <-answers; said != "b:1 api " {
				t.Errorf("answered %q", said)
			}
		}

		m := c.member()
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		pass(time.Second)
		n.set("a:1", "slow")
		answers = both()
		if err := r.Drain(context.Background(), nil); err != nil {
			t.Error(err)
		}
		if x, y := <-answers, <-answers; x+y != "b:1 api a:1 api " {
			t.Errorf("answered %q and %q", x, y)
		}
	})
}

func TestTransportWithoutInstances(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		w := c.watch(t)
		defer w.Close()
		h := &http.Client{Transport: &discovery.Transport{Service: w}}
		if _, err := call(h, "POST", "http://api/x", "text"); !errors.Is(err,
			discovery.ErrNoInstance) {
			t.Errorf("%v", err)
		}
	})
}
