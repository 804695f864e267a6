package cutover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

func forBothDirections(t *testing.T, test func(*testing.T, *liveEnsemble, System)) {
	for _, to := range []System{Strata, ZooKeeper} {
		t.Run("to "+string(to), func(t *testing.T) {
			withLiveEnsemble(t, to, func(t *testing.T, w *liveEnsemble) { test(t, w, to) })
		})
	}
}

func (w *liveEnsemble) wantRecovery(t *testing.T, want System, limit time.Duration) {
	t.Helper()
	if got := w.awaitRecovery(t, limit); got != want {
		t.Errorf("%s serves after the takeover, want %s", got, want)
	}
}

func TestServersAbortUndecidedSwitchAndFinishDecidedOne(t *testing.T) {
	for last, decided := range map[Step]bool{StepPrepare: false, StepAccept: true} {
		t.Run("after "+string(last), func(t *testing.T) {
			forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
				w.start()
				w.abandonAfter(last, to)
				c, want := Coordinator{Peers: peers}, "to "+string(to)+" is unfinished"
				if got := c.DescribeUnfinished(w.status()); !strings.Contains(got, want) {
					t.Errorf("status = %q, want %q in it", got, want)
				}
				if !decided {
					to = to.other()
				}
				w.wantRecovery(t, to, silenceLimit+2*syncInterval)
				if got := c.DescribeUnfinished(w.status()); got != "" {
					t.Errorf("status after the takeover = %q, want nothing unfinished", got)
				}
			})
		})
	}
}

func TestServersFallBackFromSystemThatNeverServes(t *testing.T) {
	for _, method := range []string{"Start", "Run", "Observe"} {
		for _, last := range []Step{StepAccept, StepCommit} {
			t.Run(fmt.Sprintf("%s fails/after %s", method, last), func(t *testing.T) {
				forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
					w.inject(method, to, "a", "b", "c")
					w.start()
					w.abandonAfter(last, to)
					w.wantRecovery(t, to.other(), recoveryLimit)
				})
			})
		}
	}
}

func TestSlowSwitchIsNotAborted(t *testing.T) {
	for _, tc := range []struct {
		name string
		lost string
	}{
		{name: "all servers respond"},
		{name: "a server is lost", lost: "c"},
	} {
		for _, method := range []string{"Fence", "Send", "Start"} {
			t.Run(tc.name+"/"+method, func(t *testing.T) {
				withLiveEnsemble(t, Strata, func(t *testing.T, w *liveEnsemble) {
					w.delays[method+" b"], w.delays[method+" c"] = 40*time.Second, 40*time.Second
					w.onEvent = func(from *process, _ string, s Step) {
						if from.name != "" && s == StepPrepare {
							t.Errorf("%s has taken over a live switch", from.name)
						}
					}
					w.start()
					p := w.newProcess("")
					c := p.coordinator()
					c.Progress = func(s Step) {
						if s == StepPreflight && tc.lost != "" {
							w.loseHost(tc.lost)
						}
					}
					if _, err := c.Switch(p.ctx, Strata, false); err != nil {
						t.Errorf("cutover: %v", err)
					}
				})
			})
		}
	}
}

// The time that the new system may take grows with the duration of the switch, as for a command.
func TestTakeoverWaitsForSlowNewSystem(t *testing.T) {
	for _, method := range []string{"Send", "Start"} {
		t.Run(method, func(t *testing.T) {
			forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
				for _, p := range peers {
					w.delays[method+" "+p.Name] = 20 * time.Second
				}
				w.inject("Observe", to, "a", "b", "c")
				w.start()
				w.abandonAfter(StepAccept, to)
				time.Sleep(90 * time.Second)
				w.mu.Lock()
				w.repair()
				w.mu.Unlock()
				w.wantRecovery(t, to, 2*syncInterval)
			})
		})
	}
}

func TestCommandThatIsBlockedOnItsOutputIsTakenOver(t *testing.T) {
	forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
		w.start()
		c := w.newProcess("").coordinator()
		c.Progress = func(s Step) {
			if s == StepPrepare {
				w.wantRecovery(t, to.other(), recoveryLimit)
			}
		}
		_, err := c.Switch(t.Context(), to, false)
		wantError(t, "resumed command", err, ErrAborted, string(to.other())+" serves")
		if errors.Is(err, ErrUnresolved) {
			t.Errorf("resumed command = %v, want no warning of stopped servers", err)
		}
	})
}

func TestPausedCommandDoesNotFallBackFromSystemThatServes(t *testing.T) {
	forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
		p := w.newProcess("")
		pause := sync.OnceFunc(func() { time.AfterFunc(recoveryLimit, p.pause()) })
		w.onEvent = func(from *process, _ string, s Step) {
			if from == p && s == StepReady && w.serving() == to {
				pause()
			}
		}
		w.start()
		if _, err := p.coordinator().Switch(p.ctx, to, false); err != nil {
			t.Errorf("resumed command: %v", err)
		}
		w.wantRecovery(t, to, syncInterval)
	})
}

// Each server's ballot reaches that server first, so none wins.
func TestConcurrentTakeoversEndWithOneSystem(t *testing.T) {
	for last, decided := range map[Step]bool{StepPrepare: false, StepAccept: true} {
		t.Run("after "+string(last), func(t *testing.T) {
			forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
				w.start()
				w.abandonAfter(last, to)
				r, _ := (&Coordinator{Peers: peers}).unfinished(w.status())
				var takeovers sync.WaitGroup
				for _, p := range w.servers {
					takeovers.Go(func() {
						_, err := p.coordinator().driving().takeOver(p.ctx, new(r))
						wantError(t, "takeover by "+p.name, err, errSuperseded, "")
					})
				}
				takeovers.Wait()
				if !decided {
					to = to.other()
				}
				w.wantRecovery(t, to, silenceLimit+2*syncInterval)
			})
		})
	}
}

func TestTakeoverSurvivesLossOfItsServer(t *testing.T) {
	for _, lostAt := range []Step{StepPrepare, StepAccept, StepCommit} {
		t.Run(string(lostAt), func(t *testing.T) {
			forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
				w.onEvent = func(from *process, server string, s Step) {
					if from.name == "a" && server == "b" && s == lostAt {
						w.loseHost("a")
					}
				}
				w.start()
				w.abandonAfter(StepAccept, to)
				w.wantRecovery(t, to, recoveryLimit)
			})
		})
	}
}

// The step fails on one server, so its outcome depends on the server that is lost.
func TestSwitchDoesNotWaitForLostServer(t *testing.T) {
	for method, lostAfter := range map[string]Step{
		"Fence": StepPreflight, "Stage": StepPrepare, "Start": StepAccept,
	} {
		t.Run(method, func(t *testing.T) {
			withLiveEnsemble(t, Strata, func(t *testing.T, w *liveEnsemble) {
				system := Strata
				if method == "Fence" {
					system = ZooKeeper
				}
				w.inject(method, system, "c")
				w.start()
				c := w.newProcess("").coordinator()
				c.Progress = func(s Step) {
					if s == lostAfter {
						w.loseHost("a")
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), recoveryLimit)
				defer cancel()
				_, err := c.Switch(ctx, Strata, false)
				if method != "Stage" { // b has accepted the plan, so a may have made it final
					wantError(t, "cutover", err, ErrAborted, "c: ")
					return
				}
				wantError(t, "cutover", err, ErrUnresolved, "a: "+errSilent.Error())
				w.boot("a")
				w.awaitRecovery(t, recoveryLimit)
			})
		})
	}
}

func TestCommandThatIsRepeatedDuringTakeoverCompletesSwitch(t *testing.T) {
	for _, step := range []Step{StepPrepare, StepAccept, StepCommit, StepReady} {
		t.Run(string(step), func(t *testing.T) {
			forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
				reached := make(chan struct{})
				notify := sync.OnceFunc(func() { close(reached) })
				w.onEvent = func(from *process, _ string, s Step) {
					if from.name != "" && s == step {
						notify()
					}
				}
				w.start()
				w.abandonAfter(StepPrepare, to)
				<-reached
				if _, err := w.command(to); err != nil {
					t.Errorf("repeated command: %v", err)
				}
				w.wantRecovery(t, to, recoveryLimit)
			})
		})
	}
}

func TestSwitchEndsOnceMajorityHasRestarted(t *testing.T) {
	forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
		w.start()
		w.abandonAfter(StepPrepare, to)
		w.loseHost("a")
		w.loseHost("b")
		time.Sleep(time.Minute)
		c := Coordinator{Peers: peers}
		if got := c.DescribeUnfinished(w.status()); !strings.Contains(got, "on a majority") {
			t.Errorf("status = %q, want the missing majority", got)
		}
		w.boot("b")
		w.wantRecovery(t, to.other(), recoveryLimit)
	})
}

func TestAbortDoesNotStopServersThatSwitchNeverReached(t *testing.T) {
	forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
		w.start()
		q := Request{Step: StepPrepare, Generation: w.status()[0].Record.Generation, Ballot: 1}
		w.newProcess("").coordinator().driving().multicast(t.Context(), peers[:1], q, nil, nil)
		w.wantRecovery(t, to.other(), recoveryLimit)
		for _, r := range w.status()[1:] {
			if w.hosts[r.Name].stops > 0 || r.Record.StopPending {
				t.Errorf("%s was stopped, want it to keep serving", r.Name)
			}
		}
	})
}

// Server c never starts the new system, and b is lost long after the switch.
func TestLaterOutageDoesNotUndoCompletedSwitch(t *testing.T) {
	forBothDirections(t, func(t *testing.T, w *liveEnsemble, to System) {
		w.inject("Start", to, "c")
		w.start()
		if _, err := w.command(to); err != nil {
			t.Fatal(err)
		}
		w.mu.Lock()
		w.inject("Observe", to, "a")
		w.mu.Unlock()
		w.loseHost("b")
		time.Sleep(2 * recoveryLimit)
		for _, r := range w.status() {
			if r.Err == nil && (r.Record.Plan.System != to || r.Record.Promised != 0) {
				t.Errorf("record of %s = %+v, want %s outside of a switch", r.Name, r.Record, to)
			}
		}
	})
}
