package cutover

import (
	"testing"
	"time"
)

// exitAll makes every ZooKeeper server exit. No supervisor restarts them.
func (w *fakeEnsemble) exitAll() {
	w.unsupervised = true
	for _, h := range w.hosts {
		h.running = false
	}
}

func TestServerThatExitsAfterAbortIsRestarted(t *testing.T) {
	for _, restartAgents := range []bool{false, true} {
		withEnsemble(t, Strata, func(t *testing.T, w *fakeEnsemble, c *Coordinator) {
			w.inject("Fence", ZooKeeper, "a", "b", "c")
			_, err := c.Switch(t.Context(), Strata, false)
			wantError(t, "cutover", err, ErrAborted, "Fence")
			w.settle()
			time.Sleep(time.Hour)
			w.exitAll()
			if restartAgents {
				for _, h := range w.hosts {
					h.restart()
				}
			}
			w.settle()
			w.wantServing(t, ZooKeeper)
			if s := c.Status(t.Context())[0]; s.StopError != "" {
				t.Errorf("stop error after the restart = %q, want none", s.StopError)
			}
		})
	}
}

func TestStartIsRetriedAfterDelayIfZooKeeperStaysDown(t *testing.T) {
	withEnsemble(t, Strata, func(t *testing.T, w *fakeEnsemble, c *Coordinator) {
		w.inject("Fence", ZooKeeper, "a", "b", "c")
		c.Switch(t.Context(), Strata, false)
		w.exitAll()
		w.inject("Run", ZooKeeper, "a", "b", "c")
		w.settle()
		w.exitAll()
		w.repair()
		w.settle()
		w.wantServing(t, "") // a second start could disturb a slow JVM
		time.Sleep(time.Minute)
		w.settle()
		w.wantServing(t, ZooKeeper)
	})
}

func TestServerThatOperatorStopsIsNotRestarted(t *testing.T) {
	for _, history := range []string{"none", "abort", "rollback"} {
		withEnsemble(t, Strata, func(t *testing.T, w *fakeEnsemble, c *Coordinator) {
			w.unsupervised = true
			if history == "abort" {
				w.inject("Stage", Strata, "a", "b", "c")
			}
			if history != "none" {
				c.Switch(t.Context(), Strata, false)
				c.Switch(t.Context(), ZooKeeper, false)
			}
			w.settle()
			w.wantServing(t, ZooKeeper)
			w.exitAll()
			time.Sleep(time.Hour)
			w.settle()
			w.wantServing(t, "")
		})
	}
}
