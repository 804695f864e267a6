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

// readonlyConfig gives /config the contract of a readonly route.
type readonlyConfig struct{ tiers.Tier }

func (r readonlyConfig) Contract(path string) tiers.Contract {
	c := r.Tier.Contract(path)
	c.Linearizable = !tiers.AtOrBelow(path, "/config")
	return c
}

func TestSetWatchesIsQuietOnUnchangedReadonlyRoutes(t *testing.T) {
	w := newWorld(t, func(c *zkcompat.Config) { c.Tier = readonlyConfig{c.Tier} })
	c := w.connect()
	for _, path := range []string{"/strong", "/config", "/config/a"} {
		c.do(create(path, "old"), 0)
	}
	last := c.do(set("/config/a", "new"), 0).Zxid
	c = w.resume(c, last)
	q := jute.SetWatches{
		Since: last, Data: []string{"/strong", "/config/a"}, Exist: []string{"/config/b"},
		Children: []string{"/config"},
	}
	c.sendAs(-8, jute.OpSetWatches, q.Append(nil, false))
	c.want(-8, 0)

	xid := c.node(set("/config/a", "newer"))
	c.event(changed, "/config/a")
	c.want(xid, 0)
	xid = c.node(set("/strong", "new"))
	c.event(changed, "/strong")
	c.want(xid, 0)
	xid = c.node(create("/config/b", ""))
	c.event(created, "/config/b")
	c.event(children, "/config")
	c.want(xid, 0)
}
