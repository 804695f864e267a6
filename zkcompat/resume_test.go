package zkcompat_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// A client reconnects with a zxid that this cluster has never reached. Its session is reported as
// expired, but it can open a new one.
func TestAgentExpiresSessionWithForeignZxid(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.Agent = true })
	const foreign = 1000
	if c := ts.resume(ts.connect(), foreign); c.SessionID != 0 || c.Timeout != 0 {
		t.Errorf("response = %+v, want an expired session", c.ConnectResponse)
	}
	c := ts.dial()
	c.handshake(jute.ConnectRequest{Timeout: 30000, LastZxidSeen: foreign, Password: make([]byte, 16)})
	c.do(create("/a", ""), jute.CodeOK)
}

func TestXidReuseAfterReconnectMakesOutcomeAmbiguous(t *testing.T) {
	t.Parallel()
	tree := memtier.New(memtier.Options{})
	ts := newTestServerWithTier(t, tree, tree)
	c := ts.resume(ts.connect(), 0)
	c.do(get("/", false), jute.CodeOK)
	c.do(create("/a", ""), jute.CodeOK)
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

func TestSetWatchesFiresNoEventOnUnchangedReadonlyRoutes(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.Tier = readonlyConfig{c.Tier} })
	c := ts.connect()
	for _, path := range []string{"/strong", "/config", "/config/a"} {
		c.do(create(path, "old"), jute.CodeOK)
	}
	last := c.do(set("/config/a", "new"), jute.CodeOK).Zxid
	c = ts.resume(c, last)
	q := jute.SetWatches{
		Since: last, Data: []string{"/strong", "/config/a"}, Exist: []string{"/config/b"},
		Children: []string{"/config"},
	}
	c.sendWithXid(xidSetWatches, jute.OpSetWatches, q.Append(nil, false))
	c.expectReply(xidSetWatches, jute.CodeOK)

	xid := c.sendOp(set("/config/a", "newer"))
	c.expectEvent(changed, "/config/a")
	c.expectReply(xid, jute.CodeOK)
	xid = c.sendOp(set("/strong", "new"))
	c.expectEvent(changed, "/strong")
	c.expectReply(xid, jute.CodeOK)
	xid = c.sendOp(create("/config/b", ""))
	c.expectEvent(created, "/config/b")
	c.expectEvent(children, "/config")
	c.expectReply(xid, jute.CodeOK)
}
