package cutover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// takeoverLimit is the time from the loss of a majority until the servers have ended a switch: the
// command stops its heartbeats, the lease expires, and the first server polls.
const takeoverLimit = 2*silenceLimit + 2*syncInterval

// forEachCut runs test for each kind of link that has lost the servers b and c.
func forEachCut(t *testing.T, name string, test func(*testing.T, *liveEnsemble, System, link)) {
	for kind, l := range map[string]link{
		"open connections": {open: true}, "new connections": {}, "lost responses": {oneWay: true},
	} {
		l.servers = []string{"b", "c"}
		t.Run(name+"/"+kind, func(t *testing.T) {
			for _, to := range longtest.PickQuick([]System{Strata}, []System{Strata, ZooKeeper}) {
				withLiveEnsemble(t, to, func(t *testing.T, w *liveEnsemble) { test(t, w, to, l) })
			}
		})
	}
}

// cutCommand is a command that loses some of its connections.
type cutCommand struct {
	*Coordinator
	isCut    chan struct{}
	warnings string // complete when the command has returned
}

// cutAfter returns a command whose link l is interrupted for d, once it has completed the step.
func (w *liveEnsemble) cutAfter(last Step, l link, d time.Duration) *cutCommand {
	p := w.newProcess("")
	c := &cutCommand{Coordinator: p.coordinator(), isCut: make(chan struct{})}
	cut := sync.OnceFunc(func() {
		l.until = time.Now().Add(d)
		p.cut(l)
		close(c.isCut)
	})
	c.Progress = func(s Step) {
		if s == last {
			cut()
		}
	}
	c.Warn = func(text string) { c.warnings += text + "\n" }
	return c
}

// fakeEnsemble.write verifies throughout these tests that no system serves outdated data, which
// one of them would if both served.
func TestServersTakeOverFromCommandThatReachesOnlyMinority(t *testing.T) {
	for _, last := range []Step{StepPreflight, StepPrepare, StepAccept, StepCommit} {
		forEachCut(t, "after "+string(last), func(t *testing.T, w *liveEnsemble, to System, l link) {
			w.start()
			c, result := w.cutAfter(last, l, time.Minute), make(chan error, 1)
			go func() {
				_, err := c.Switch(t.Context(), to, false)
				result <- err
			}()
			<-c.isCut
			serving := w.awaitRecovery(t, takeoverLimit)
			if decided := last == StepAccept || last == StepCommit; decided && serving != to {
				t.Errorf("%s serves after the takeover, want %s", serving, to)
			}
			// The command continues when the majority returns.
			if err := <-result; serving == to {
				wantError(t, "command", err, nil, "")
			} else {
				wantError(t, "command", err, ErrAborted, string(serving)+" serves")
			}
			if want := "no majority of the voters responds"; !strings.Contains(c.warnings, want) {
				t.Errorf("warnings = %q, want %q in them", c.warnings, want)
			}
			w.wantRecovery(t, serving, syncInterval)
		})
	}
}

func TestServersTakeOverFromRepeatedCommandAndAbortThatLoseMajority(t *testing.T) {
	for name, command := range map[string]func(context.Context, *Coordinator, System) (Outcome, error){
		"repeated command": func(ctx context.Context, c *Coordinator, to System) (Outcome, error) {
			return c.Switch(ctx, to, false)
		},
		"abort": func(ctx context.Context, c *Coordinator, _ System) (Outcome, error) {
			return c.Abort(ctx)
		},
	} {
		forEachCut(t, name, func(t *testing.T, w *liveEnsemble, to System, l link) {
			w.start()
			w.abandonAfter(StepPrepare, to)
			c := w.cutAfter(StepPrepare, l, time.Hour)
			w.work.Go(func() { command(t.Context(), c.Coordinator, to) })
			<-c.isCut
			w.awaitRecovery(t, takeoverLimit)
		})
	}
}

// The server a begins a takeover, and then loses its own connections to b and c.
func TestServersTakeOverFromServerThatLosesMajority(t *testing.T) {
	forEachCut(t, "takeover", func(t *testing.T, w *liveEnsemble, to System, l link) {
		cut := sync.OnceFunc(func() {
			l.until = time.Now().Add(time.Hour)
			w.server("a").cut(l)
		})
		w.onEvent = func(from *process, _ string, s Step) {
			if from.name == "a" && s == StepPrepare {
				cut()
			}
		}
		w.start()
		w.abandonAfter(StepPrepare, to)
		w.wantRecovery(t, to.other(), silenceLimit+takeoverLimit+2*takeoverStagger)
	})
}

func TestSwitchContinuesIfMajorityReturnsBeforeTakeover(t *testing.T) {
	for _, last := range []Step{StepPreflight, StepPrepare, StepAccept, StepCommit} {
		for _, d := range []time.Duration{4 * time.Second, 6 * time.Second} {
			name := fmt.Sprintf("%v after %s", d, last)
			forEachCut(t, name, func(t *testing.T, w *liveEnsemble, to System, l link) {
				// The step outlasts the lease, so the command must resume its heartbeats.
				w.delays["Fence b"], w.delays["Fence c"] = takeoverLimit, takeoverLimit
				w.onEvent = func(from *process, _ string, s Step) {
					if from.name != "" && s == StepPrepare {
						t.Errorf("%s has taken over the switch", from.name)
					}
				}
				w.start()
				_, err := w.cutAfter(last, l, d).Switch(t.Context(), to, false)
				wantError(t, "switch", err, nil, "")
				w.wantRecovery(t, to, takeoverLimit)
			})
		}
	}
}

// The majority returns before, during or after each step of a slow takeover.
func TestCommandThatRacesWithTakeoverReportsSystemThatServes(t *testing.T) {
	longtest.Slow(t)
	for _, last := range []Step{StepPreflight, StepPrepare, StepAccept} {
		for d := 9 * time.Second; d < 16*time.Second; d += 700 * time.Millisecond {
			name := fmt.Sprintf("%v after %s", d, last)
			forEachCut(t, name, func(t *testing.T, w *liveEnsemble, to System, l link) {
				for _, p := range peers {
					w.delays["Fence "+p.Name], w.delays["Start "+p.Name] = time.Second, time.Second
				}
				w.start()
				_, err := w.cutAfter(last, l, d).Switch(t.Context(), to, false)
				serving := w.awaitRecovery(t, recoveryLimit)
				if serving == to && err != nil || serving != to && !errors.Is(err, ErrAborted) {
					t.Errorf("the command returned %v, but %s serves", err, serving)
				}
			})
		}
	}
}

// The only server that the command reaches fails, and the others are still starting when they
// return.
func TestSilentMajorityCausesNoFallbackAfterFailureOfMinority(t *testing.T) {
	forEachCut(t, "start", func(t *testing.T, w *liveEnsemble, to System, l link) {
		w.inject("Start", to, "a")
		w.inject("Observe", to, "b", "c")
		w.start()
		c := w.cutAfter(StepCommit, l, 6*time.Second)
		w.work.Go(func() {
			<-c.isCut
			time.Sleep(8 * time.Second)
			w.mu.Lock()
			defer w.mu.Unlock()
			w.repair()
		})
		_, err := c.Switch(t.Context(), to, false)
		wantError(t, "switch", err, nil, "")
	})
}

func TestCommandGivesUpOnMajorityThatNeverReturns(t *testing.T) {
	longtest.Slow(t)
	withLiveEnsemble(t, Strata, func(t *testing.T, w *liveEnsemble) {
		w.start()
		c := w.cutAfter(StepCommit, link{servers: []string{"b", "c"}}, time.Hour)
		start := time.Now()
		_, err := c.Switch(t.Context(), Strata, false)
		wantError(t, "cutover", err, ErrUnresolved, "cannot fall back")
		if took := time.Since(start); took > responseTimeout+time.Minute {
			t.Errorf("the command took %v, want about %v", took, responseTimeout)
		}
		w.wantRecovery(t, Strata, syncInterval)
	})
}

func TestContactNeedsMajorityOfVotersWithinLimit(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		k := newContact([]Peer{{"a", true}, {"b", true}, {"c", true}, {"d", true}, {"e", false}})
		check := func(when string, want bool) {
			t.Helper()
			if got := k.hasMajority(silenceLimit); got != want {
				t.Errorf("hasMajority() %s = %v, want %v", when, got, want)
			}
		}
		time.Sleep(silenceLimit - time.Millisecond)
		check("just before the limit", true)
		k.record("a")
		k.record("b")
		k.record("e")
		time.Sleep(time.Millisecond)
		check("with half of the voters and an observer", false)
		k.record("c")
		check("with three of four voters", true)
	})
}

// losingConn fails its reads with a timeout once lost is set, as TCP does if its peer is silent.
type losingConn struct {
	net.Conn
	lost *atomic.Bool
}

func (c losingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.lost.Load() {
		return 0, syscall.ETIMEDOUT
	}
	return n, err
}

func TestNetworkReportsOnlyUnsentRequestsToSilentHostsAsRepeatable(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "key")
	os.WriteFile(file, []byte(peernet.NewKey()), 0o600)
	n, err := NewNetwork(file, map[string]string{"a": l.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	var server sync.WaitGroup
	agent := newFakeEnsemble(t).hosts["a"].agent
	server.Go(func() { n.Serve(t.Context(), l, agent) })
	t.Cleanup(server.Wait)
	t.Cleanup(n.Close)
	transport, q := n.client.Transport.(*http.Transport), &Request{Step: StepStatus, Peers: peers}
	for cause, want := range map[error]bool{
		os.ErrDeadlineExceeded: true, syscall.EHOSTUNREACH: true, syscall.ENETUNREACH: true,
		syscall.ECONNREFUSED: false,
	} {
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: cause}
		}
		if _, err := n.Call(t.Context(), "a", q); errors.Is(err, errNotSent) != want {
			t.Errorf("Call() after %q = %v, want errNotSent: %v", cause, err, want)
		}
	}
	var lost atomic.Bool
	transport.DialContext = func(_ context.Context, network, addr string) (net.Conn, error) {
		c, err := net.Dial(network, addr)
		return losingConn{c, &lost}, err
	}
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { lost.Store(true) }}
	_, err = n.Call(httptrace.WithClientTrace(t.Context(), trace), "a", q)
	if err == nil || errors.Is(err, errNotSent) {
		t.Errorf("Call() with a lost response = %v, want an error other than errNotSent", err)
	}
}
