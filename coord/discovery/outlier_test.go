package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

// countFailures sends n requests, one after another, and returns how many fail.
func countFailures(h *http.Client, n int) (failed int) {
	for range n {
		if _, err := call(h, "POST", "http://api/x", "text"); err != nil {
			failed++
		}
	}
	return failed
}

// getContext sends one request and discards the result.
func getContext(ctx context.Context, h *http.Client) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://api/x", nil)
	if response, err := h.Do(request); err == nil {
		response.Body.Close()
	}
}

// wantInRotation checks that addr receives half of the next requests.
func wantInRotation(t *testing.T, n *fakeNet, h *http.Client, addr string) {
	t.Helper()
	before := n.count(addr)
	if failed := countFailures(h, 10); failed > 0 || n.count(addr)-before != 5 {
		t.Errorf("%s received %d of 10 requests, and %d failed", addr, n.count(addr)-before, failed)
	}
}

func TestTransportEjectsSilentHostUntilItRecovers(t *testing.T) {
	for _, fault := range []string{"hangs", "drops", "times out"} {
		t.Run(fault, func(t *testing.T) {
			withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
				h.Timeout = 2 * time.Second
				n.set("a:1", fault)
				if failed := countFailures(h, 30); failed != 1 {
					t.Errorf("%d of 30 requests failed, want 1", failed)
				}
				for _, ejection := range []time.Duration{10, 20, 30, 30} {
					before := n.count("a:1")
					advance(ejection*time.Second - time.Second)
					if failed := countFailures(h, 10); failed > 0 {
						t.Errorf("%d requests failed during the ejection", failed)
					}
					advance(time.Second)
					var requests sync.WaitGroup
					for range 10 {
						requests.Go(func() { countFailures(h, 1) })
					}
					requests.Wait()
					if trials := n.count("a:1") - before; trials != 1 {
						t.Errorf("%d trial requests, want 1", trials)
					}
				}
				n.set("a:1", "")
				advance(30 * time.Second)
				wantInRotation(t, n, h, "a:1")
			})
		})
	}
}

func TestTransportDoesNotEjectHostAfterCancellationOrShortDeadline(t *testing.T) {
	withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
		for _, fault := range []string{"hangs", "drops"} {
			n.set("a:1", fault)
			for range 2 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				time.AfterFunc(5*time.Second, cancel)
				getContext(ctx, h)
			}
			for range 2 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
				getContext(ctx, h)
				cancel()
			}
			n.set("a:1", "")
			wantInRotation(t, n, h, "a:1")
		}
	})
}

func TestTransportKeepsHostThatServesOtherRequests(t *testing.T) {
	withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
		h.Timeout = 2 * time.Second
		n.set("a:1", "hangs")
		var slow sync.WaitGroup
		slow.Go(func() { countFailures(h, 2) })
		advance(time.Second)
		n.set("a:1", "")
		countFailures(h, 2)
		slow.Wait()
		wantInRotation(t, n, h, "a:1")
	})
}

func TestTransportUsesEjectedHostsAsLastResort(t *testing.T) {
	withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
		h.Timeout = time.Second
		n.set("a:1", "hangs")
		n.set("b:1", "hangs")
		countFailures(h, 2)
		n.set("b:1", "")
		// One request can reach a:1 before b:1 responds, and one checks whether it has recovered too.
		if failed := countFailures(h, 10); failed > 2 {
			t.Errorf("%d of 10 requests failed after one host recovered", failed)
		}
	})
}

func TestTransportSpreadsRequestsAfterSharedFault(t *testing.T) {
	for _, fault := range []string{"hangs", "drops", "refuses"} {
		t.Run(fault, func(t *testing.T) {
			withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
				h.Timeout = time.Second
				for _, state := range []string{fault, ""} {
					n.set("a:1", state)
					n.set("b:1", state)
					countFailures(h, 4)
				}
				wantInRotation(t, n, h, "a:1")
			})
		})
	}
}

func TestTransportEjectsHostWhoseHandshakeFails(t *testing.T) {
	withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
		n.set("a:1", "has expired")
		if failed := countFailures(h, 10); failed > 0 || n.count("a:1") != 1 {
			t.Errorf("%d requests failed, and a:1 got %d, want 0 and 1", failed, n.count("a:1"))
		}
	})
}

// A host that rejects the caller's certificate can cause the same error as one that drops an
// upload.
func TestTransportEjectsHostThatDropsUploadsOnlyIfItHasNotResponded(t *testing.T) {
	withClient(t, func(t *testing.T, _ *cluster, n *fakeNet, h *http.Client) {
		n.set("a:1", "drops uploads")
		if failed := countFailures(h, 10); failed != 1 {
			t.Errorf("before the host's first response, %d requests failed, want 1", failed)
		}
		n.set("a:1", "")
		advance(time.Minute)
		countFailures(h, 4)

		n.set("a:1", "drops uploads")
		countFailures(h, 2)
		n.set("a:1", "")
		wantInRotation(t, n, h, "a:1")
	})
}

func TestTransportUsesOtherZoneWhenLocalHostsAreEjected(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for _, zone := range []string{"a", "b"} {
			c.create(0, zone+":1", fmt.Sprintf(`{"addr":"%s:1","meta":{"zone":%[1]q}}`, zone),
				tiers.Persistent)
		}
		w, err := discovery.Follow(t.Context(), c.member(), service, discovery.InZone("a"))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		n := &fakeNet{faults: map[string]string{"a:1": "hangs"}, got: make(map[string]int)}
		h := &http.Client{Transport: &discovery.Transport{Service: w, Base: n}, Timeout: time.Second}
		if failed := countFailures(h, 20); failed != 1 {
			t.Errorf("%d of 20 requests failed, want 1", failed)
		}
	})
}

func TestTransportReadmitsEjectedHostThatRegistersAgain(t *testing.T) {
	withClient(t, func(t *testing.T, c *cluster, n *fakeNet, h *http.Client) {
		h.Timeout = time.Second
		n.set("a:1", "hangs")
		countFailures(h, 2)
		c.remove("a:1")
		advance(time.Second)
		n.set("a:1", "")
		c.put("a:1")
		advance(time.Second)
		wantInRotation(t, n, h, "a:1")
	})
}

func TestTransportSkipsInstancesWithoutPort(t *testing.T) {
	withClient(t, func(t *testing.T, c *cluster, n *fakeNet, h *http.Client) {
		h.Transport.(*discovery.Transport).Port = "web"
		if _, err := call(h, "GET", "http://api/x", ""); !errors.Is(err, discovery.ErrNoInstance) {
			t.Errorf("request while no instance has the port = %v, want ErrNoInstance", err)
		}
		c.create(0, "c:1", `{"addr":"c:1","ports":{"web":80}}`, tiers.Persistent)
		advance(time.Second)
		if failed := countFailures(h, 6); failed > 0 || n.count("c:80") != 6 {
			t.Errorf("%d requests failed, requests by address = %v, want no failures and 6 at c:80",
				failed, n.got)
		}
	})
}
