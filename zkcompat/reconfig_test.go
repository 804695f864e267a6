package zkcompat_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// newRoutedServer serves a tree through a router, as a member does.
func newRoutedServer(t *testing.T, opts ...option) *testServer {
	tier := memtier.New(memtier.Options{})
	t.Cleanup(tier.Close)
	r, err := tiers.NewRouter(tier)
	if err != nil {
		t.Fatal(err)
	}
	return newTestServerWithTier(t, tier, r, opts...)
}

func nonNull(s string) jute.NullString { return jute.NullString{S: s, Valid: true} }

func (c *rawClient) reconfig(q jute.ReconfigRequest) int32 {
	return c.send(jute.OpReconfig, q.Append(nil))
}

func TestReconfigTranslatesRequestsAndErrors(t *testing.T) {
	t.Parallel()
	requests := make(chan tiers.Reconfig, 1)
	results := make(chan error)
	ts := newRoutedServer(t, func(c *testConfig) {
		c.SuperDigest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=" // the digest of super:test
		c.Reconfig = func(ctx context.Context, r tiers.Reconfig) (tiers.View, error) {
			requests <- r
			return tiers.View{Data: []byte("text"),
				Stat: tiers.Stat{Mzxid: 7, Mtime: 8, Version: -1}, Zxid: 7}, <-results
		}
	})
	c := ts.connect()
	c.expectReply(c.send(jute.OpAuth,
		(&jute.AuthRequest{Scheme: "digest", Auth: []byte("super:test")}).Append(nil)), jute.CodeOK)

	x := c.reconfig(jute.ReconfigRequest{Joining: nonNull("a"), Leaving: nonNull("b"), Version: 0x1f})
	r := <-requests
	if r.Joining != "a" || r.Leaving != "b" || r.Whole || r.Version != 0x1f ||
		int64(r.Session) != c.SessionID || !slices.Contains(r.Caller, tiers.Identity{Scheme: "super"}) {
		t.Errorf("Reconfig received %+v, want joining a, leaving b and version 0x1f from the superuser's session", r)
	}
	// While the reconfig is pending, pings get replies and later requests keep their order.
	c.sendWithXid(jute.XidPing, jute.OpPing, nil)
	c.expectReply(jute.XidPing, jute.CodeOK)
	later := c.sendOp(get("/", false))
	results <- nil
	got := c.expectReply(x, jute.CodeOK)
	if data, s := got.Buffer(), got.stat(); string(data) != "text" || s.Mzxid != 7 ||
		s.Mtime != 8 || s.Version != -1 || got.Len() != 0 || got.Zxid != 7 {
		t.Errorf("reply = %q, %+v, zxid %d, %d extra bytes; want the view that Reconfig returned",
			data, s, got.Zxid, got.Len())
	}
	c.expectReply(later, jute.CodeOK)

	x = c.reconfig(jute.ReconfigRequest{Joining: nonNull(""), Leaving: nonNull(""),
		Members: nonNull("c"), Version: -1})
	if r := <-requests; !r.Whole || r.Members != "c" || r.Version != tiers.AnyConfig {
		t.Errorf("Reconfig received %+v, want the whole member list c at any version", r)
	}
	results <- nil
	c.expectReply(x, jute.CodeOK)

	for _, e := range []struct {
		err  error
		code jute.Code
	}{
		{tiers.ErrStandalone, jute.CodeUnimplemented}, {tiers.ErrReconfigInProgress, -14},
		{tiers.ErrBadVersion, jute.CodeBadVersion},
		{tiers.ErrBadArguments, jute.CodeBadArguments}, {tiers.ErrNewConfigNoQuorum, -13},
		{tiers.ErrNoAuth, jute.CodeNoAuth},
		{tiers.ErrSessionExpired, jute.CodeSessionExpired},
		{&tiers.UnknownOutcomeError{Cause: errors.New("lost")}, jute.CodeConnectionLoss},
	} {
		x := c.reconfig(jute.ReconfigRequest{Version: -1})
		<-requests
		results <- &tiers.OpError{Op: "reconfig", Err: fmt.Errorf("%w: detail", e.err)}
		c.expectReply(x, e.code)
	}
	c.expectClosed()
	c = ts.resume(c, 0)
	if x := c.send(jute.OpReconfig, []byte{0, 0, 0, 1}); c.expectReply(x,
		jute.CodeMarshallingError).Len() != 0 {
		t.Error("the MarshallingError reply has a record, want only a header")
	}
}

// Only a marshalling error takes precedence over ReconfigDisabled.
func TestReconfigDisabledPrecedesOtherErrors(t *testing.T) {
	t.Parallel()
	c := newRoutedServer(t).connect()
	c.expectReply(c.reconfig(jute.ReconfigRequest{Joining: nonNull("?"), Version: 99}),
		jute.CodeReconfigDisabled)
	c.expectReply(c.send(jute.OpReconfig, nil), jute.CodeMarshallingError)
	c.do(create("/a", ""), jute.CodeOK)
}

func TestRemovedMemberDisconnectsClientsAfterReplies(t *testing.T) {
	t.Parallel()
	var removed atomic.Bool
	ts := newTestServer(t, func(c *testConfig) {
		c.Gone = func() error {
			if removed.Load() {
				return errors.New("taken out")
			}
			return nil
		}
	})
	idle, waiting := ts.connect(), ts.connect()
	release := ts.tier.Hold()
	defer release()
	x := waiting.sendOp(create("/a", ""))
	waiting.sendWithXid(jute.XidPing, jute.OpPing, nil)
	waiting.expectReply(jute.XidPing, jute.CodeOK) // the server has now read the create
	removed.Store(true)
	idle.expectClosed()
	release()
	waiting.expectReply(x, jute.CodeOK) // the pending request still gets its reply
	waiting.expectClosed()
	if got := ts.fourLetterWord("ruok"); got != "imok" {
		t.Errorf("ruok = %q, want imok", got)
	}
}
