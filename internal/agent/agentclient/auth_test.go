package agentclient

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestUntrustedAgentCannotImpersonate(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.identity = agentserver.Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: "CN=web"}}}
		a, b := h.client(), h.client()
		ann := logIn("ann", a)
		do := func(c *Client, s tiers.SessionID, identity []tiers.Identity, op tiers.Op) error {
			_, err := tiers.Do(t.Context(), c,
				tiers.Txn{Session: s, Caller: identity, Ops: []tiers.Op{op}})
			return err
		}
		createFor := func(path, scheme, id string) tiers.Op {
			op := create(path, tiers.Persistent)
			op.ACL = []tiers.ACL{{Perms: tiers.PermAll,
				Who: tiers.Identity{Scheme: scheme, ID: id}}}
			return op
		}
		for _, op := range []tiers.Op{
			createFor("/x509", "x509", "CN=web"), createFor("/digest", "digest", ann.ID),
			createFor("/ip", "ip", "10.9.9.9"), createFor("/other", "x509", "CN=db"),
		} {
			if err := do(a, 0, nil, op); err != nil {
				t.Fatal(err)
			}
		}
		claims := []tiers.Identity{
			{Scheme: "super"}, ann, {Scheme: "ip", ID: "10.9.9.9"},
			{Scheme: "x509", ID: "CN=db"},
		}
		for path, allowed := range map[string]bool{
			"/x509": true, "/digest": true, "/ip": false, "/other": false,
		} {
			set := tiers.Op{Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion}
			if err := do(a, 0, claims, set); allowed && err != nil || !allowed &&
				!errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("set %s = %v, want allowed = %v (otherwise ErrNoAuth)", path, err, allowed)
			}
		}
		// A request with an explicit caller does not get the agent's own identity.
		all := []tiers.Identity{{Scheme: "world", ID: "anyone"}}
		for _, identity := range [][]tiers.Identity{nil, all} {
			_, err := a.Read(t.Context(), tiers.Query{Path: "/x509", Want: tiers.WantData,
				Caller: identity})
			if (identity == nil) != (err == nil) ||
				identity != nil && !errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("Read() as %v = %v, want success only without a caller (otherwise ErrNoAuth)",
					identity, err)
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
			t.Errorf("write in another agent's session = %v, want ErrSessionMoved", err)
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
				t.Errorf("outcome query with password %q = %v, %v; want nil, %v",
					c.password, err, o.Err.Decode(), c.want)
			}
		}
	})
}

// credentialWatcher is a watcher with client identities.
type credentialWatcher struct {
	identity []tiers.Identity
	events   chan tiers.Event
}

func (c *credentialWatcher) Notify(ev tiers.Event) { c.events <- ev }

func (c *credentialWatcher) Identities() []tiers.Identity { return c.identity }

// Events reveal no foreign digests, and "auth" prefers a client's credentials to the agent's.
func TestEventsAreFilteredByACL(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.identity = agentserver.Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: "CN=web"}}}
		writer, agent := h.client(), h.client()
		ann, bob := logIn("ann", writer, agent), logIn("bob", writer)
		watcher := &credentialWatcher{[]tiers.Identity{ann}, make(chan tiers.Event, 100)}
		if err := agent.AddWatch("/", tiers.ScopeRecursive, watcher); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			path       string
			caller     []tiers.Identity
			grants     []tiers.Identity
			delivered  bool
			aclEntries int // expected length of the event's ACL
		}{
			{"/open", nil, []tiers.Identity{{Scheme: "world", ID: "anyone"}}, true, 0},
			{"/agents", nil, []tiers.Identity{{Scheme: "auth"}, bob}, true, 0},
			{"/ann", []tiers.Identity{ann}, []tiers.Identity{{Scheme: "auth"}, bob}, true, 1},
			{"/bob", []tiers.Identity{bob}, []tiers.Identity{{Scheme: "auth"}}, false, 0},
			{"/last", nil, []tiers.Identity{{Scheme: "world", ID: "anyone"}}, true, 0},
		} {
			op := create(c.path, tiers.Persistent)
			op.ACL = nil
			for _, identity := range c.grants {
				op.ACL = append(op.ACL, tiers.ACL{Perms: tiers.PermAll, Who: identity})
			}
			txn := tiers.Txn{Caller: c.caller, Ops: []tiers.Op{op}}
			if _, err := tiers.Do(t.Context(), writer, txn); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			select {
			case ev := <-watcher.events:
				if !c.delivered || ev.Path != c.path || len(ev.ACL) != c.aclEntries {
					t.Errorf("%s: got event %+v, want delivered = %v with %d ACL entries",
						c.path, ev, c.delivered, c.aclEntries)
				}
			default:
				if c.delivered {
					t.Errorf("%s: got no event, want one", c.path)
				}
			}
		}
	})
}

func TestMovedSessionRejectsPreviousHolder(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		a, b := h.client(), h.client()
		lost := make(chan error, 1)
		lease, err := a.Sessions().Open(t.Context(), 10*time.Second, func(err error) { lost <- err })
		if err != nil {
			t.Fatal(err)
		}
		attach := func(c *Client) {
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
		attach(b)
		if err := <-lost; !errors.Is(err, tiers.ErrSessionMoved) {
			t.Errorf("session callback error = %v, want ErrSessionMoved", err)
		}
		if err := write(); !errors.Is(err, tiers.ErrSessionMoved) {
			t.Errorf("write by the previous holder = %v, want ErrSessionMoved", err)
		}
		attach(a)
		if err := write(); err != nil {
			t.Errorf("write after reattaching = %v, want nil", err)
		}
	})
}
