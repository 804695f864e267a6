package agent_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// links is a cluster in which the link of one host can become slow, or lose large packets.
type links struct {
	*coordtest.Cluster
	t   *testing.T
	ca  *certs.Folder // nil without TLS
	net *simnet.Net

	mu   sync.Mutex   // guards the remaining fields
	host string       // the host whose link is degraded
	rate int          // its bytes per second in each direction; 0 for no limit
	mtu  int          // the longest write that does not stall a connection; 0 for no limit
	busy [2]time.Time // until when each direction carries earlier writes of any connection
}

func newLinks(t *testing.T, members int, secure bool) *links {
	l := &links{t: t}
	if secure {
		var err error
		if l.ca, err = certs.NewFolder(t.TempDir(), certs.Year, nil); err != nil {
			t.Fatal(err)
		}
	}
	l.Cluster = seeded.NewCluster(t, members, coordtest.Configure(func(_ int, cfg *coord.Config) {
		files := l.issue(certs.Holder{Name: cfg.Name, Member: true}, cfg.Network)
		cfg.TLS = coord.TLS{Cert: files.Cert, Key: files.Key, CA: files.CA}
	}))
	l.net = l.Network(0).(*clustertest.Machine).Net
	l.net.SetTaps(l.tap)
	for i := range members { // only new connections have a tap
		for j := range i {
			l.net.Reset(l.Host(i), l.Host(j))
		}
	}
	time.Sleep(time.Second)
	l.WaitReady()
	return l
}

// issue returns the TLS files for the machine of a network, or none if the cluster uses no TLS.
func (l *links) issue(h certs.Holder, network any) agent.TLS {
	if l.ca == nil {
		return agent.TLS{}
	}
	h.Hosts = []string{network.(*clustertest.Machine).IP}
	if _, _, err := l.ca.Add(h, certs.Year); err != nil {
		l.t.Fatal(err)
	}
	dir := filepath.Join(l.ca.Dir, h.Name)
	return agent.TLS{
		Cert: filepath.Join(dir, certs.CertName), Key: filepath.Join(dir, certs.KeyName),
		CA: filepath.Join(dir, certs.CAName),
	}
}

func (l *links) tap(dialer, listener string) simnet.Tap {
	return func(b []byte, reply bool) time.Duration {
		l.mu.Lock()
		defer l.mu.Unlock()
		switch {
		case dialer != l.host && listener != l.host:
		case l.mtu > 0 && len(b) > l.mtu:
			return time.Hour
		case l.rate > 0:
			busy := &l.busy[0]
			if reply == (dialer == l.host) {
				busy = &l.busy[1]
			}
			wait := max(time.Until(*busy), 0) + time.Duration(len(b))*time.Second/time.Duration(l.rate)
			*busy = time.Now().Add(wait)
			return wait
		}
		return 0
	}
}

// degrade sets the limits of the link of node i.
func (l *links) degrade(i, rate, mtu int) {
	host := l.Host(i)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.host, l.rate, l.mtu = host, rate, mtu
}

// addAgent starts an agent that connects to node upstream, and can serve as a relay.
func (l *links) addAgent(upstream int) int {
	return l.AddAgent(func(cfg *agent.Config) {
		ip := cfg.Network.(*clustertest.Machine).IP
		cfg.Listen = net.JoinHostPort(ip, "7400")
		cfg.Members = []string{net.JoinHostPort(l.Host(upstream), "7400")}
		cfg.TLS = l.issue(certs.Holder{Name: "agent-" + ip}, cfg.Network)
	})
}

func (l *links) follower() int { return (l.Leader() + 1) % 3 }

func (l *links) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(l.t.Context(), d)
	l.t.Cleanup(cancel)
	return ctx
}

func (l *links) acquire(c strata.Client, path string, timeout time.Duration) *lock.Held {
	l.t.Helper()
	held, err := lock.New(c, path).Acquire(l.within(timeout))
	if err != nil {
		l.t.Fatalf("Acquire(%s) = %v", path, err)
	}
	return held
}

// startPut submits a write in the client's session, for which no caller stops waiting.
func (l *links) startPut(c strata.Client, size int) *tiers.Pending {
	l.t.Helper()
	s, err := c.Session(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	op := tiers.Op{Kind: tiers.OpCreate, Path: "/value", Data: make([]byte, size), ACL: tiers.OpenACL}
	return c.Tier().Submit(context.Background(), tiers.Txn{Session: s.ID(), Ops: []tiers.Op{op}})
}

func wantHeld(t *testing.T, held *lock.Held) {
	t.Helper()
	if err := context.Cause(held.Context()); err != nil {
		t.Errorf("the lock ended with %v, want it held", err)
	}
}

func TestSlowTransferKeepsConnectionAndLocks(t *testing.T) {
	const size, rate = 600_000, 30_000
	for _, tc := range []struct {
		name                       string
		secure, relayed, slowRelay bool
	}{
		{name: "direct"},
		{name: "TLS", secure: true},
		{name: "slow link to the relay", relayed: true},
		{name: "slow link of the relay with TLS", secure: true, relayed: true, slowRelay: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l, upstream := newLinks(t, 1, tc.secure), 0
				if tc.relayed {
					upstream = l.addAgent(0)
				}
				slow := l.addAgent(upstream)
				a := l.Agent(slow)
				held := l.acquire(a, "/locks/job", time.Second)
				if tc.slowRelay {
					slow = upstream
				}
				l.degrade(slow, rate, 0)

				value, limit := bytes.Repeat([]byte("abc"), size/3), size/rate*time.Second*5/4
				if _, err := data.Put(l.within(limit), a, "/value", value); err != nil {
					t.Fatalf("Put = %v", err)
				}
				if got, _, err := a.Get(l.within(limit), "/value"); err != nil || !bytes.Equal(got, value) {
					t.Fatalf("Get = %d bytes, %v; want the %d that were written", len(got), err, size)
				}
				wantHeld(t, held)
				if n := a.Stats().Reconnects; n != 0 {
					t.Errorf("the agent reconnected %d times, want 0", n)
				}
			})
		})
	}
}

// Receipts then wait behind the data of the opposite direction.
func TestSlowTransfersInBothDirectionsKeepLocks(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLinks(t, 1, false)
		i := l.addAgent(0)
		if _, err := data.Put(t.Context(), l.Node(0), "/stored", make([]byte, 900_000)); err != nil {
			t.Fatal(err)
		}
		a := l.Agent(i)
		held := l.acquire(a, "/locks/job", time.Second)
		l.degrade(i, 20_000, 0)
		read := a.Tier().Follow(t.Context(), tiers.Query{Path: "/stored", Want: tiers.WantData}, nil)
		for _, p := range []*tiers.Pending{l.startPut(a, 900_000), read} {
			if _, err := p.Wait(l.within(2 * time.Minute)); err != nil {
				t.Errorf("a transfer = %v", err)
			}
		}
		wantHeld(t, held)
		if n := a.Stats().Reconnects; n != 0 {
			t.Errorf("the agent reconnected %d times, want 0", n)
		}
	})
}

// Heartbeats overtake the request, and its response reports a lease from the time of its arrival.
func TestLockRequestBehindSlowUploadKeepsSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLinks(t, 1, false)
		i := l.addAgent(0)
		l.degrade(i, 20_000, 0)
		l.startPut(l.Agent(i), 500_000)
		held := l.acquire(l.Agent(i), "/locks/job", 30*time.Second)
		time.Sleep(time.Second)
		wantHeld(t, held)
	})
}

func TestAgentLeavesMemberThatPausesDuringUpload(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLinks(t, 3, false)
		member := l.follower()
		i := l.addAgent(member)
		a := l.Agent(i)
		held, first := l.acquire(a, "/locks/job", time.Second), a.Member()
		l.degrade(i, 100_000, 0)
		write := l.startPut(a, 600_000)
		time.Sleep(3 * time.Second)
		l.Pause(member)
		time.Sleep(3500 * time.Millisecond)
		if now := a.Member(); now == first {
			t.Errorf("the agent still uses %s, want it to have left the paused member", now)
		}
		l.Resume(member)
		if _, err := write.Wait(l.within(20 * time.Second)); err != nil {
			t.Errorf("the write = %v, want it resent", err)
		}
		wantHeld(t, held)
	})
}

func TestAbandonedRequestIsNotResent(t *testing.T) {
	for name, call := range map[string]func(*testing.T, context.Context, *agent.Agent){
		"write": func(t *testing.T, ctx context.Context, a *agent.Agent) {
			_, err := data.Put(ctx, a, "/value", make([]byte, 5000))
			if !errors.Is(err, tiers.ErrUnknownOutcome) {
				t.Errorf("Put = %v, want ErrUnknownOutcome", err)
			}
		},
		"read": func(t *testing.T, ctx context.Context, a *agent.Agent) {
			if _, _, err := a.Get(ctx, "/value"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Get = %v, want a timeout", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l := newLinks(t, 1, false)
				i := l.addAgent(0)
				if _, err := data.Put(t.Context(), l.Node(0), "/value", make([]byte, 3000)); err != nil {
					t.Fatal(err)
				}
				l.degrade(i, 0, 1400)
				call(t, l.within(time.Second), l.Agent(i))
				if _, err := data.Put(l.within(5*time.Second), l.Agent(i), "/small", nil); err != nil {
					t.Errorf("a later Put = %v", err)
				}
				time.Sleep(10 * time.Second)
				if n := l.Agent(i).Stats().Reconnects; n != 1 {
					t.Errorf("the agent reconnected %d times, want 1", n)
				}
			})
		})
	}
}

func TestAbandonedWriteLeavesNoGapInSession(t *testing.T) {
	for name, pipelined := range map[string]bool{"pipelined": true, "submitted afterwards": false} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l := newLinks(t, 1, false)
				i := l.addAgent(0)
				s, err := l.Agent(i).Session(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				create := func(ctx context.Context, path string, size int) *tiers.Pending {
					return s.Tier().Submit(ctx, tiers.Txn{Session: s.ID(), Ops: []tiers.Op{
						{Kind: tiers.OpCreate, Path: path, Data: make([]byte, size), ACL: tiers.OpenACL},
					}})
				}
				l.degrade(i, 0, 1400)
				first, want := create(l.within(time.Second), "/first", 3000), tiers.ErrUnavailable
				if !pipelined {
					<-first.Done()
					want = nil
				}
				_, err = create(t.Context(), "/second", 1).Wait(l.within(10 * time.Second))
				if !errors.Is(err, want) || errors.Is(err, tiers.ErrUnknownOutcome) {
					t.Errorf("the second write = %v, want %v", err, want)
				}
				if _, err := create(t.Context(), "/third", 1).Wait(l.within(time.Second)); err != nil {
					t.Errorf("a write after both have completed = %v", err)
				}
			})
		})
	}
}

func TestOtherTrafficCostsAgentNoRoundTrip(t *testing.T) {
	const roundTrip = 200 * time.Millisecond
	for name, relayed := range map[string]bool{"direct": false, "relayed": true} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l := newLinks(t, 1, false)
				far := l.addAgent(0)
				a := l.Agent(far)
				if relayed {
					a = l.Agent(l.addAgent(far))
				}
				l.net.SetLinkDelay(l.Host(0), l.Host(far), roundTrip/2, roundTrip/2)
				l.net.SetLinkDelay(l.Host(far), l.Host(0), roundTrip/2, roundTrip/2)
				var calls sync.WaitGroup
				var late atomic.Int32
				for i := range 300 { // 400 kB/s in each direction, which is several minimum windows
					calls.Go(func() {
						begun := time.Now()
						_, err := data.Put(t.Context(), a, "/value", make([]byte, 4000))
						if err == nil {
							_, _, err = a.Get(t.Context(), "/value")
						}
						if err != nil {
							t.Errorf("Put and Get = %v", err)
						}
						if i >= 150 && time.Since(begun) > 2*roundTrip*115/100 {
							late.Add(1)
						}
					})
					time.Sleep(10 * time.Millisecond)
				}
				calls.Wait()
				if n := late.Load(); n > 0 {
					t.Errorf("%d of 150 pairs of calls took more than two round trips, want 0", n)
				}
			})
		})
	}
}

func TestRetriesOfLargeWriteBuildNoBacklog(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := newLinks(t, 1, false)
		i := l.addAgent(0)
		a := l.Agent(i)
		l.degrade(i, 20_000, 0)
		for range 12 { // each transfer takes 10 s
			_, err := a.Put(l.within(time.Second), "/large", make([]byte, 200_000))
			if !errors.Is(err, tiers.ErrUnknownOutcome) || !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("Put of a large value = %v, want an unknown outcome at the deadline", err)
			}
		}
		if _, err := a.Put(l.within(15*time.Second), "/small", []byte("x")); err != nil {
			t.Errorf("Put after the retries = %v, want it to wait for only one transfer", err)
		}
	})
}

func TestRetriesOfLargeReadBuildNoBacklog(t *testing.T) {
	for name, path := range map[string]string{"strong": "/large", "readonly": "/config/app/large"} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				l := newLinks(t, 1, false)
				i := l.addAgent(0)
				a := l.Agent(i)
				value := make([]byte, 200_000)
				if _, err := a.Put(l.within(time.Minute), path, value); err != nil {
					t.Fatal(err)
				}
				l.degrade(i, 20_000, 0)
				for range 8 { // each transfer takes 10 s
					if _, _, err := a.Get(l.within(time.Second), path); !errors.Is(err, context.DeadlineExceeded) {
						t.Fatalf("Get of a large value = %v, want a timeout", err)
					}
				}
				if _, err := a.Put(l.within(25*time.Second), "/small", []byte("x")); err != nil {
					t.Errorf("Put after the retries = %v, want it not to wait for their responses", err)
				}
				if got, _, err := a.Get(l.within(time.Minute), path); err != nil || len(got) != len(value) {
					t.Errorf("Get with a long timeout = %d bytes, %v; want %d bytes", len(got), err, len(value))
				}
			})
		})
	}
}
