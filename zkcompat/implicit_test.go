package zkcompat_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// configTier answers every pipelined read with the same data, or fails it while it is offline.
type configTier struct {
	*memtier.Tier
	offline atomic.Bool
}

func (x *configTier) Follow(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending {
	if x.offline.Load() {
		return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
	}
	return tiers.Completed(tiers.Receipt{View: tiers.View{Data: []byte("servers")}}, nil)
}

// Without a quorum, the server cannot check the ACL of /zookeeper/config.
func TestSavedConfigIsReturnedOnlyToSameIdentities(t *testing.T) {
	t.Parallel()
	tier := &configTier{Tier: memtier.New(memtier.Options{})}
	t.Cleanup(tier.Close)
	ts := newTestServerWithTier(t, tier.Tier, tier, func(c *testConfig) { c.Alone = tier.offline.Load })
	bob, anonymous, config := ts.connect(), ts.connect(), get("/zookeeper/config", false)
	bob.addDigestAuth("bob:pw")
	bob.do(config, jute.CodeOK)
	tier.offline.Store(true)
	for c, want := range map[*rawClient]string{bob: "servers", anonymous: ""} {
		if got := string(c.do(config, jute.CodeOK).Buffer()); got != want {
			t.Errorf("getData without a quorum = %q, want %q", got, want)
		}
	}
}

// constantTier answers every pipelined read with the same value.
type constantTier struct {
	tiers.Tier
	value string
}

func (x constantTier) Follow(_ context.Context, q tiers.Query, _ *tiers.Pending) *tiers.Pending {
	v := tiers.View{Stat: tiers.Stat{DataLength: int32(len(x.value))}}
	if q.Want == tiers.WantData {
		v.Data = []byte(x.value)
	}
	return tiers.Completed(tiers.Receipt{View: v}, nil)
}

func TestRedactionAppliesToGetDataExistsAndMultiRead(t *testing.T) {
	t.Parallel()
	const redacted = "server.1=a:1:2:participant"
	const line = redacted + ";a:2181"
	c := newTestServer(t, func(c *testConfig) {
		c.Tier, c.HidesClientAddresses = constantTier{c.Tier, line}, true
	}).connect()
	for path, want := range map[string]string{"/zookeeper/config": redacted, "/other": line} {
		if got := string(c.do(get(path, false), jute.CodeOK).Buffer()); got != want {
			t.Errorf("getData(%s) = %q, want %q", path, got, want)
		}
		if got := c.do(exists(path, true), jute.CodeOK).stat().DataLength; int(got) != len(want) {
			t.Errorf("exists(%s) has the length %d, want %d", path, got, len(want))
		}
		ops := []jute.NodeOp{get(path, false)}
		r := c.expectReply(c.send(jute.OpMultiRead, jute.AppendMulti(nil, ops)), jute.CodeOK)
		var h jute.MultiHeader
		if err := h.Decode(r.Decoder); err != nil {
			t.Fatal(err)
		}
		if got := string(r.Buffer()); got != want {
			t.Errorf("multiRead(%s) = %q, want %q", path, got, want)
		}
	}
}

func TestACLInheritanceRevealsOnlyExistenceOfUnreadableZnode(t *testing.T) {
	t.Parallel()
	var inherits atomic.Bool
	c := newTestServer(t, func(c *testConfig) { c.InheritsACLs = inherits.Load }).connect()
	private := create("/private", "secret")
	private.ACL = []jute.ACL{{Perms: 31, Scheme: scheme("digest"), ID: "bob:x"}}
	c.do(private, jute.CodeOK)
	c.do(exists("/private", false), jute.CodeNoAuth)
	inherits.Store(true)
	if got := c.do(exists("/private", false), jute.CodeOK).stat(); got != (jute.Stat{}) {
		t.Errorf("exists of an unreadable znode = %+v, want an empty Stat", got)
	}
	c.do(exists("/missing", false), jute.CodeNoNode)
	for _, q := range []jute.NodeOp{exists("/private", true), get("/private", false), list("/private", false)} {
		c.do(q, jute.CodeNoAuth)
	}
}
