package agentclient

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// logIn proves a user's password at each client, and returns the user's identity.
func logIn(user string, clients ...*Client) tiers.Identity {
	who := identity.Login(user + ":secret")
	for _, c := range clients {
		c.Login(who, "secret")
	}
	return who
}

// newPasswordCluster returns a member that does not trust its agents, with /ann for only ann.
func newPasswordCluster(t *testing.T) (h *testCluster, ann tiers.Identity) {
	t.Helper()
	h, ann = newTestCluster(t, 1, memtier.Options{}), identity.Login("ann:secret")
	h.identity = agentserver.Agent{Identities: []tiers.Identity{identity.Subject("CN=web")}}
	op := create("/ann", tiers.Persistent)
	op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: ann}}
	if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		t.Fatal(err)
	}
	return h, ann
}

func TestDigestRequiresPassword(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h, ann := newPasswordCluster(t)
		expect := func(when string, c *Client, want error) {
			t.Helper()
			as := tiers.As(c, ann)
			_, readErr := as.Read(t.Context(), tiers.Query{Path: "/ann", Want: tiers.WantData})
			_, writeErr := tiers.Do(t.Context(), as, tiers.Txn{Ops: []tiers.Op{
				{Kind: tiers.OpSetData, Path: "/ann", Version: tiers.AnyVersion}}})
			feed, feedErr := tiers.FeedOf(as, tiers.FeedQuery{Path: "/ann"})
			if feedErr == nil {
				_, feedErr = feed.Next(t.Context())
				feed.Close()
			}
			errs := map[string]error{"read": readErr, "write": writeErr, "feed": feedErr}
			for op, err := range errs {
				if !errors.Is(err, want) {
					t.Errorf("%s: %s = %v, want %v", when, op, err, want)
				}
			}
		}
		c := h.client()
		expect("without a login", c, tiers.ErrNoAuth)
		wrong := c.Login(ann, "wrong")
		c.Login(ann, identity.Password(ann.ID))
		c.Login(ann, strings.Repeat("x", protocol.MaxLoginSize))
		expect("with wrong passwords", c, tiers.ErrNoAuth)

		first, second := c.Login(ann, "secret"), c.Login(ann, "secret")
		expect("with the password", c, nil)
		expect("at another agent", h.client(), tiers.ErrNoAuth)
		wrong()
		first()
		first()
		expect("while one login remains", c, nil)
		second()
		expect("after the last logout", c, tiers.ErrNoAuth)
	})
}

func TestLoginPrecedesRecoveryAfterFailover(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h, ann := newPasswordCluster(t)
		c := h.client()
		defer c.Login(ann, "secret")()
		w := &credentialWatcher{[]tiers.Identity{ann}, make(chan tiers.Event, 100)}
		if err := c.AddWatch("/ann", tiers.ScopePersistent, w); err != nil {
			t.Fatal(err)
		}
		h.kill(0)
		synctest.Wait()
		h.start(0)
		if _, err := tiers.Do(t.Context(), tiers.As(c, ann), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetData, Path: "/ann", Version: tiers.AnyVersion}}}); err != nil {
			t.Fatalf("write after the failover: %v", err)
		}
		for ev := range w.events {
			if ev.Type == tiers.NodeDataChanged {
				break
			}
		}
	})
}

func TestPasswordsAreSentOnlyIfRequired(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h, _ := newPasswordCluster(t)
		h.identity = agentserver.Agent{Trusted: true}
		c := h.client()
		c.logins.mu.Lock()
		defer c.logins.mu.Unlock()
		if c.logins.link != nil {
			t.Error("a trusted agent sends passwords, want none on a connection without TLS")
		}
	})
}
