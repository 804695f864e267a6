package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
	"github.com/strata-coord/strata/tiers/remote/internal/server"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestUntrustedAgentCannotImpersonate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.who = server.Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: "CN=web"}}}
		a, b := h.client(), h.client()
		do := func(c *Client, s tiers.SessionID, who []tiers.Identity, op tiers.Op) error {
			_, err := tiers.Do(t.Context(), c,
				tiers.Txn{Session: s, Caller: who, Ops: []tiers.Op{op}})
			return err
		}
		only := func(path, scheme, id string) tiers.Op {
			op := create(path, tiers.Persistent)
			op.ACL = []tiers.ACL{{Perms: tiers.PermAll,
				Who: tiers.Identity{Scheme: scheme, ID: id}}}
			return op
		}
		for _, op := range []tiers.Op{
			only("/x509", "x509", "CN=web"), only("/digest", "digest", "ann:hash"),
			only("/ip", "ip", "10.9.9.9"), only("/other", "x509", "CN=db"),
		} {
			if err := do(a, 0, nil, op); err != nil {
				t.Fatal(err)
			}
		}
		claims := []tiers.Identity{
			{Scheme: "super"}, {Scheme: "digest", ID: "ann:hash"}, {Scheme: "ip", ID: "10.9.9.9"},
			{Scheme: "x509", ID: "CN=db"},
		}
		for path, may := range map[string]bool{
			"/x509": true, "/digest": true, "/ip": false, "/other": false,
		} {
			set := tiers.Op{Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion}
			if err := do(a, 0, claims, set); may && err != nil || !may &&
				!errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("set %s: %v", path, err)
			}
		}
		// What the agent tells strangers is not what it may read itself.
		all := []tiers.Identity{{Scheme: "world", ID: "anyone"}}
		for _, who := range [][]tiers.Identity{nil, all} {
			_, err := a.Read(t.Context(), tiers.Query{Path: "/x509", Want: tiers.WantData,
				Caller: who})
			if (who == nil) != (err == nil) || who != nil && !errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("read as %v: %v", who, err)
			}
		}
		lease, err := a.Sessions().Open(t.Context(), time.Minute, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		if err := do(a, lease.ID, nil, create("/a", tiers.Ephemeral)); err != nil {
			t.Error(err)
		}
		if err := do(b, lease.ID, nil, create("/b", tiers.Ephemeral)); !errors.Is(err,
			tiers.ErrSessionMoved) {
			t.Errorf("in another agent's session: %v", err)
		}
		for _, c := range []struct {
			client   *Client
			password string
			want     error
		}{{a, "", nil}, {b, "", tiers.ErrBadPassword}, {b, "right", nil}} {
			h.password = []byte("right")
			var o protocol.Outcome
			c.client.rpc.mu.Lock()
			l := c.client.rpc.link
			c.client.rpc.mu.Unlock()
			q := &protocol.OutcomeQuery{Session: int64(lease.ID), Request: 1, Settle: true,
				Password: []byte(c.password)}
			if _, err := c.client.rpc.roundTrip(t.Context(), l, protocol.KindOutcome, q,
				&o); err != nil ||
				!errors.Is(o.Err.Decode(), c.want) {
				t.Errorf("outcome with password %q: %v, %v", c.password, err, o.Err.Decode())
			}
		}
	})
}

// credentials is a watcher that has some.
type credentials struct {
	who    []tiers.Identity
	events chan tiers.Event
}

func (c *credentials) Notify(ev tiers.Event) { c.events <- ev }

func (c *credentials) Identities() []tiers.Identity { return c.who }

// Events reveal no foreign digests, and "auth" prefers a client's credentials to the agent's.
func TestEventsAreFilteredByACL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.who = server.Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: "CN=web"}}}
		ann, bob := tiers.Identity{Scheme: "digest", ID: "ann:hash"},
			tiers.Identity{Scheme: "digest", ID: "bob:hash"}
		writer, agent := h.client(), h.client()
		watcher := &credentials{[]tiers.Identity{ann}, make(chan tiers.Event, 100)}
		if err := agent.AddWatch("/", tiers.ScopeRecursive, watcher); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			path   string
			caller []tiers.Identity
			grants []tiers.Identity
			told   bool
			shown  int // entries of the event's list
		}{
			{"/open", nil, []tiers.Identity{{Scheme: "world", ID: "anyone"}}, true, 0},
			{"/agents", nil, []tiers.Identity{{Scheme: "auth"}, bob}, true, 0},
			{"/ann", []tiers.Identity{ann}, []tiers.Identity{{Scheme: "auth"}, bob}, true, 1},
			{"/bob", []tiers.Identity{bob}, []tiers.Identity{{Scheme: "auth"}}, false, 0},
			{"/last", nil, []tiers.Identity{{Scheme: "world", ID: "anyone"}}, true, 0},
		} {
			op := create(c.path, tiers.Persistent)
			op.ACL = nil
			for _, who := range c.grants {
				op.ACL = append(op.ACL, tiers.ACL{Perms: tiers.PermAll, Who: who})
			}
			txn := tiers.Txn{Caller: c.caller, Ops: []tiers.Op{op}}
			if _, err := tiers.Do(t.Context(), writer, txn); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			select {
			case ev := <-watcher.events:
				if !c.told || ev.Path != c.path || len(ev.ACL) != c.shown {
					t.Errorf("%s: told %+v", c.path, ev)
				}
			default:
				if c.told {
					t.Errorf("%s: not told", c.path)
				}
			}
		}
	})
}

func TestMovedSessionRejectsPreviousHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		a, b := h.client(), h.client()
		cut := make(chan error, 1)
		lease, err := a.Sessions().Open(t.Context(), 10*time.Second, func(err error) { cut <- err })
		if err != nil {
			t.Fatal(err)
		}
		take := func(c *Client) {
			t.Helper()
			_, err := c.Sessions().Attach(
				t.Context(), lease.ID, lease.Password[:], 10*time.Second, func(error) {},
			)
			if err != nil {
				t.Fatal(err)
			}
		}
		write := func() error {
			txn := tiers.Txn{Session: lease.ID, Ops: []tiers.Op{create("/a", tiers.Ephemeral)}}
			_, err := tiers.Do(t.Context(), a, txn)
			return err
		}
		take(b)
		if err := <-cut; !errors.Is(err, tiers.ErrSessionMoved) {
			t.Errorf("it was cut with %v", err)
		}
		if err := write(); !errors.Is(err, tiers.ErrSessionMoved) {
			t.Errorf("a write of who has lost it: %v", err)
		}
		take(a)
		if err := write(); err != nil {
			t.Errorf("a write of who has it again: %v", err)
		}
	})
}
