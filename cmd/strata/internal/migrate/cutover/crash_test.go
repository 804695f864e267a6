//go:build integration || long

package cutover

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// The command, one server's migration agent or both crash. The operation is then resumed or
// aborted.
func TestCutoverAndRollbackRecoverFromCrashAtEveryStep(t *testing.T) {
	for _, to := range []System{Strata, ZooKeeper} {
		for _, crash := range []string{"command", "agent", "both", "both permanently"} {
			for _, victim := range []string{"a", "b"} { // a lags; b is usually the source
				for at, reached := 1, true; reached && !t.Failed(); at++ {
					faketime.Test(t, func(t *testing.T) {
						reached = crashAndRecover(t, to, crash, victim, at)
						if t.Failed() {
							t.Logf("switch to %s, crash of %s at event %d of %s", to, crash, at, victim)
						}
					})
				}
			}
		}
	}
}

func crashAndRecover(t *testing.T, to System, crash, victim string, at int) (reached bool) {
	w := newFakeEnsemble(t)
	c := Coordinator{Peers: peers, Transport: w}
	if to == ZooKeeper {
		if _, err := c.Switch(t.Context(), Strata, false); err != nil {
			t.Fatal(err)
		}
	}
	w.victim, w.crashAt = victim, at
	w.agentCrashes, w.commandCrashes = crash != "command", crash != "agent"
	c.Switch(t.Context(), to, false)
	reached, w.victim, w.commandDown = w.events >= at, "", false
	if h := w.hosts[victim]; h.down && crash != "both permanently" {
		h.restart()
	}
	if at%2 == 0 {
		c.Abort(t.Context())
		if w.settle(); w.write() == "" {
			t.Error("no system serves after an abort")
		}
	}
	if _, err := c.Switch(t.Context(), to, true); err != nil {
		t.Errorf("resume: %v", err)
	}
	if h := w.hosts[victim]; h.down {
		h.restart()
	}
	w.settle()
	for _, h := range w.hosts {
		if !h.running || h.active.System != to || h.active.ID != w.hosts["c"].active.ID {
			t.Errorf("%s: running=%v, plan %+v, want the same %s plan running everywhere",
				h.name, h.running, h.active, to)
		}
	}
	return reached
}
