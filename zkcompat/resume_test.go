package zkcompat_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

func TestAgentExpiresSessionWithForeignZxid(t *testing.T) {
	w := newWorld(t, func(c *zkcompat.Config) { c.SessionsWait = true })
	const foreign = 1000
	if c := w.resume(w.connect(), foreign); c.SessionID != 0 || c.Timeout != 0 {
		t.Errorf("response = %+v, want an expired session", c.ConnectResponse)
	}
	c := w.dial()
	c.greet(jute.ConnectRequest{Timeout: 30000, LastZxidSeen: foreign, Password: make([]byte, 16)})
	c.do(create("/a", ""), 0)
}

func TestXidRestartOnReadIsRecorded(t *testing.T) {
	tree := memtier.New(memtier.Options{})
	w := newWorldOver(t, tree, tree)
	c := w.resume(w.connect(), 0)
	c.do(get("/", false), 0)
	c.do(create("/a", ""), 0)
	o := tree.OutcomeOf(tiers.SessionID(c.SessionID), 2, time.Time{})
	if o.Fate.String() != "ambiguous" {
		t.Errorf("fate = %v, want ambiguous", o.Fate)
	}
}
