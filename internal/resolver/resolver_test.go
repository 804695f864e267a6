package resolver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

const (
	slowLookup  = 5 * time.Second // with the first name server down
	dialTimeout = 2 * time.Second
)

// world is a name server and a network. IP addresses that end in 8 refuse connections, those that
// end in 9 never respond, and those that end in 7 accept after a second.
type world struct {
	*Resolver
	ctx context.Context // carries the Resolver

	mu      sync.Mutex
	ips     []string // of every name
	err     error
	delay   time.Duration
	lookups int
	open    int // connections
}

func withWorld(t *testing.T, test func(*testing.T, *world)) {
	faketime.Test(t, func(t *testing.T) {
		w := new(world)
		ctx, closeResolver := NewContext(t.Context(), w.lookup)
		defer closeResolver()
		w.ctx, w.Resolver = ctx, FromContext(ctx)
		test(t, w)
	})
}

func (w *world) set(delay time.Duration, err error, ips ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delay, w.err, w.ips = delay, err, ips
}

func (w *world) lookup(ctx context.Context, host string) ([]string, error) {
	w.mu.Lock()
	w.lookups++
	ips, err, delay := w.ips, w.err, w.delay
	w.mu.Unlock()
	if strings.HasPrefix(host, "fast") {
		delay = 0
	}
	select {
	case <-time.After(delay):
		return ips, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type conn struct {
	net.Conn
	w    *world
	addr string
}

func (c conn) Close() error {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	c.w.open--
	return nil
}

func (w *world) connect(ctx context.Context, addr string) (net.Conn, error) {
	ip, _, _ := net.SplitHostPort(addr)
	switch ip[len(ip)-1] {
	case '7':
		<-time.After(time.Second)
	case '8':
		return nil, syscall.ECONNREFUSED
	case '9':
		<-ctx.Done()
		return nil, ctx.Err()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open++
	return conn{w: w, addr: ip}, nil
}

// dial dials a name, and returns the IP address that it has reached.
func (w *world) dial() (ip string, took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(w.ctx, dialTimeout)
	defer cancel()
	start := time.Now()
	c, err := w.Dial(ctx, "m1:7400", w.connect)
	if err != nil {
		return "", time.Since(start), err
	}
	return c.(conn).addr, time.Since(start), c.Close()
}

func (w *world) expectDial(t *testing.T, wantIP string, wantTime time.Duration) {
	t.Helper()
	if ip, took, err := w.dial(); ip != wantIP || took != wantTime {
		t.Errorf("Dial reached %q after %v (%v), want %s after %v", ip, took, err, wantIP, wantTime)
	}
}

func TestLookupOutlivesDial(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(slowLookup, nil, "10.0.0.1")
		for range 2 {
			_, _, err := w.dial()
			if !errors.As(err, new(*net.DNSError)) || !strings.Contains(err.Error(), "lookup m1") {
				t.Errorf("Dial during the first lookup = %v, want an error that names the lookup", err)
			}
		}
		w.expectDial(t, "10.0.0.1", slowLookup-2*dialTimeout)
		w.expectDial(t, "10.0.0.1", minWait)
		w.expectDial(t, "10.0.0.1", 0)
		if w.lookups != 2 {
			t.Errorf("%d lookups, want 2", w.lookups)
		}
	})
}

func TestChangedAddressIsUsedImmediatelyWithWorkingDNS(t *testing.T) {
	for _, delay := range []time.Duration{0, 200 * time.Millisecond, 900 * time.Millisecond} {
		withWorld(t, func(t *testing.T, w *world) {
			for _, ip := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
				w.set(delay, nil, ip)
				w.expectDial(t, ip, delay)
			}
		})
	}
}

func TestDialUsesAddressThatArrivesDuringAttempt(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(0, nil, "10.0.0.9")
		w.LookupHost(w.ctx, "m1")
		w.set(time.Second, nil, "10.0.0.1")
		w.expectDial(t, "10.0.0.1", time.Second)
	})
}

func TestKnownAddressesSurviveFailureButNotDeletion(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(0, nil, "10.0.0.1")
		w.expectDial(t, "10.0.0.1", 0)

		w.set(time.Hour, nil)
		w.expectDial(t, "10.0.0.1", minWait)
		<-time.After(lookupTimeout)
		w.expectDial(t, "10.0.0.1", minWait)
		_, err := w.LookupHost(w.ctx, "m1")
		if !errors.As(err, new(*net.DNSError)) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("LookupHost after a timeout = %#v, want a DNS error and no context error", err)
		}

		<-time.After(lookupTimeout)
		w.set(0, &net.DNSError{Err: "no such host", Name: "m1", IsNotFound: true})
		_, _, err = w.dial()
		if dns, ok := errors.AsType[*net.DNSError](err); !ok || !dns.IsNotFound {
			t.Errorf("Dial of a deleted name = %v, want no such host", err)
		}
		w.set(0, nil, "10.0.0.2")
		w.expectDial(t, "10.0.0.2", 0)
	})
}

func TestShortDialKeepsTimeToConnect(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(0, nil, "10.0.0.1")
		w.expectDial(t, "10.0.0.1", 0)
		w.set(slowLookup, nil, "10.0.0.1")
		ctx, cancel := context.WithTimeout(w.ctx, minWait/2)
		defer cancel()
		if _, err := w.Dial(ctx, "m1:7400", w.connect); err != nil || ctx.Err() != nil {
			t.Errorf("Dial = %v with context error %v, want a connection in time", err, ctx.Err())
		}
	})
}

func TestDialFallsBackBetweenAddresses(t *testing.T) {
	for _, c := range []struct {
		name, ips, want string
		took            time.Duration
	}{
		{"refused", "10.0.0.8 10.0.0.1", "10.0.0.1", 0},
		{"silent", "10.0.0.9 10.0.0.1", "10.0.0.1", fallbackDelay},
		{"IPv6 is silent", "fd00::9 fd00::19 fd00::29 10.0.0.1", "10.0.0.1", fallbackDelay},
		{"slow but alone", "10.0.0.7 10.0.0.9", "10.0.0.7", time.Second},
		{"both connect", "10.0.0.7 10.0.0.1", "10.0.0.1", time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.set(0, nil, strings.Fields(c.ips)...)
				w.expectDial(t, c.want, c.took)
				if w.open != 0 {
					t.Errorf("%d spare connections are open, want 0", w.open)
				}
			})
		})
	}
}

func TestDialReturnsErrorOfFirstAddress(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(0, nil, "10.0.0.9", "10.0.0.8")
		if _, _, err := w.dial(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Dial = %v, want the first address's timeout", err)
		}
	})
}

func TestIPAddressesNeedNoLookup(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for _, addr := range []string{"10.0.0.1:1", "[fe80::1%eth0]:1"} {
			w.Prefetch(addr)
			if _, err := w.Dial(w.ctx, addr, w.connect); err != nil {
				t.Errorf("Dial(%s) = %v", addr, err)
			}
		}
		synctest.Wait()
		if w.lookups != 0 {
			t.Errorf("%d lookups, want 0", w.lookups)
		}
	})
}

func TestListenAddressPrefersIPv4(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(0, nil, "::1", "127.0.0.1")
		for addr, want := range map[string]string{"localhost:1": "127.0.0.1:1", ":1": ":1"} {
			if got, err := w.ListenAddress(w.ctx, addr); got != want {
				t.Errorf("ListenAddress(%s) = %q, %v, want %s", addr, got, err, want)
			}
		}
	})
}

func TestCacheAndLookupsAreBounded(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(0, nil, "10.0.0.1")
		for i := range maxNames + 1 {
			w.LookupHost(w.ctx, strconv.Itoa(i))
			w.Refresh("0", time.Hour)
		}
		if len(w.names) != maxNames {
			t.Errorf("the cache has %d names, want %d", len(w.names), maxNames)
		}
		if w.Peek("0").IPs == nil || w.Peek("1").IPs != nil {
			t.Error("the cache has not evicted the least recently used name")
		}

		w.set(time.Hour, nil)
		w.lookups = 0
		for i := range 2 * maxLookups {
			w.Prefetch(fmt.Sprintf("h%d:1", i))
		}
		synctest.Wait()
		if w.lookups != maxLookups {
			t.Errorf("%d concurrent lookups, want %d", w.lookups, maxLookups)
		}
	})
}

func TestCloseEndsLookups(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(slowLookup, nil, "10.0.0.1")
		w.Prefetch("m1:1")
		start := time.Now()
		w.Close()
		if w.Peek("m1").Done != nil || time.Since(start) != 0 {
			t.Errorf("Close took %v, want it to cancel the lookup immediately", time.Since(start))
		}
		if _, _, err := w.dial(); err == nil {
			t.Error("Dial after Close succeeded")
		}
	})
}

func TestTimeoutExcludesOnlyAwaitedFirstLookups(t *testing.T) {
	for name, c := range map[string]struct {
		use  func(context.Context, *world)
		want time.Duration
	}{
		"unused name": {func(_ context.Context, w *world) { w.Prefetch("m1:1") }, dialTimeout},
		"name in constant use": {func(ctx context.Context, w *world) {
			for ctx.Err() == nil {
				w.LookupHost(ctx, "m1")
				<-time.After(time.Second / 2)
			}
		}, slowLookup + dialTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.set(slowLookup, nil, "10.0.0.1")
				start := time.Now()
				limited, cancel := WithTimeout(w.ctx, dialTimeout)
				defer cancel()
				ctx, cancelChild := context.WithCancel(limited)
				defer cancelChild()
				var work sync.WaitGroup
				defer work.Wait()
				work.Go(func() { c.use(ctx, w) })
				<-ctx.Done()
				if took := time.Since(start); took != c.want {
					t.Errorf("the context ended after %v, want %v", took, c.want)
				}
				for _, err := range []error{ctx.Err(), context.Cause(ctx), context.Cause(limited)} {
					if err != context.DeadlineExceeded {
						t.Errorf("context error = %v, want DeadlineExceeded", err)
					}
				}
			})
		})
	}
}

func TestResolvedFirstDefersSlowNames(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.set(slowLookup, nil, "10.0.0.1")
		start := time.Now()
		addrs := []string{"slow1:1", "fast:1", "slow2:1", "10.0.0.2:1"}
		got := slices.Collect(ResolvedFirst(w.ctx, addrs, time.Second))
		if want := []string{"fast:1", "10.0.0.2:1", "slow1:1", "slow2:1"}; !slices.Equal(got, want) {
			t.Errorf("ResolvedFirst = %v, want %v", got, want)
		}
		if took := time.Since(start); took != time.Second {
			t.Errorf("ResolvedFirst took %v, want 1s", took)
		}
	})
}
