package eventual

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

var (
	webUser   = tiers.Identity{Scheme: "digest", ID: "web:hash"}
	superUser = tiers.Identity{Scheme: "super"}
	webOnly   = []tiers.ACL{{Perms: tiers.PermAll, Who: webUser}}
)

// withMember runs f on fake time, with a member that has no peers.
func withMember(t *testing.T, f func(t *testing.T, m *member), options ...func(*Config)) {
	faketime.Test(t, func(t *testing.T) { f(t, newCluster(t, 1, options...).members[0]) })
}

// importZnodes writes znodes regardless of ACLs.
func (m *member) importZnodes(t *testing.T, znodes ...Imported) {
	t.Helper()
	if err := m.tier.Importer().Write(znodes); err != nil {
		t.Fatalf("Write(%+v) = %v, want nil", znodes, err)
	}
}

// inspect reads path regardless of its ACL.
func (m *member) inspect(t *testing.T, path string, want tiers.Want) tiers.View {
	t.Helper()
	v, err := tiers.As(m.tier, superUser).Read(t.Context(), tiers.Query{Path: path, Want: want})
	if err != nil {
		t.Fatalf("%s: Read(%s) = %v, want nil", m.name, path, err)
	}
	return v
}

func (m *member) expectACL(t *testing.T, after, path string, want []tiers.ACL) {
	t.Helper()
	if got := m.inspect(t, path, tiers.WantACL).ACL; !slices.Equal(got, want) {
		t.Errorf("%s: ACL of %s after %s = %v, want %v", m.name, path, after, got, want)
	}
}

func TestEachRequestRequiresItsOwnPermission(t *testing.T) {
	const dir, child = "/services/api", "/services/api/a"
	withMember(t, func(t *testing.T, m *member) {
		tier := tiers.As(m.tier, webUser)
		read := func(want tiers.Want) func() error {
			return func() error {
				_, err := tier.Read(t.Context(), tiers.Query{Path: dir, Want: want})
				return err
			}
		}
		write := func(op tiers.Op) func() error {
			return func() error {
				_, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}})
				return err
			}
		}
		setACL := tiers.Op{Kind: tiers.OpSetACL, Path: dir, ACL: webOnly, Version: tiers.AnyVersion}
		for name, c := range map[string]struct {
			anyOf   tiers.Perm // the permissions on dir that allow the request
			request func() error
		}{
			"exists":      {tiers.PermRead, read(tiers.WantStat)},
			"getData":     {tiers.PermRead, read(tiers.WantData)},
			"getChildren": {tiers.PermRead, read(tiers.WantChildren)},
			"descendants": {tiers.PermRead, read(tiers.WantDescendants)},
			"losses":      {tiers.PermRead, read(tiers.WantLosses)},
			"getACL":      {tiers.PermRead | tiers.PermAdmin, read(tiers.WantACL)},
			"setData":     {tiers.PermWrite, write(set(dir, "x"))},
			"setACL":      {tiers.PermAdmin, write(setACL)},
			"create":      {tiers.PermCreate, write(create(dir+"/b", tiers.Persistent))},
			"delete":      {tiers.PermDelete, write(remove(child))},
		} {
			for perms := range tiers.PermAll + 1 {
				m.tier.Importer().Clear(func(path string) bool { return path == dir+"/b" })
				m.importZnodes(t,
					Imported{Path: dir, ACL: []tiers.ACL{{Perms: perms, Who: webUser}}},
					Imported{Path: child, ACL: tiers.OpenACL})
				var want error
				if perms&c.anyOf == 0 {
					want = tiers.ErrNoAuth
				}
				if err := c.request(); !errors.Is(err, want) {
					t.Errorf("%s with permissions %05b = %v, want %v", name, perms, err, want)
				}
			}
		}
	})
}

func TestGetACLRedactsDigestsForNonAdmins(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		acl := []tiers.ACL{webOnly[0], {Perms: tiers.PermRead, Who: tiers.Anyone}}
		m.importZnodes(t, Imported{Path: "/services/a", ACL: acl})
		for caller, want := range map[tiers.Identity]string{webUser: "web:hash", tiers.Anyone: "web:x"} {
			v, err := tiers.As(m.tier, caller).Read(t.Context(),
				tiers.Query{Path: "/services/a", Want: tiers.WantACL})
			if err != nil || v.ACL[0].Who.ID != want {
				t.Errorf("ACL for %v = %v, %v, want the ID %s", caller, v.ACL, err, want)
			}
		}
	})
}

func TestTransactionIsCheckedAgainstACLsOfItsEarlierOperations(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		const path = "/services/a"
		private := tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: webOnly}
		restrict := tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: webOnly, Version: -1}
		for name, ops := range map[string][]tiers.Op{
			"create": {private, set(path, "x")},
			"setACL": {create(path, tiers.Persistent), restrict, set(path, "x")},
		} {
			_, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Ops: ops})
			if !errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("anonymous setData after a restrictive %s = %v, want ErrNoAuth", name, err)
			}
		}
	})
}

// Servers use the ACL of an event to decide which clients may receive it.
func TestEventsCarryACLOfTheirZnode(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		const dir, child = "/services/api", "/services/api/a"
		acls := map[string][]tiers.ACL{dir: {{Perms: tiers.PermRead, Who: webUser}}, child: webOnly}
		m.importZnodes(t, Imported{Path: dir, ACL: acls[dir]})
		events := make(watcher, 10)
		m.tier.AddWatch(dir, tiers.ScopePersistent, events)
		m.tier.AddWatch(child, tiers.ScopePersistent, events)
		m.importZnodes(t, Imported{Path: child, ACL: webOnly},
			Imported{Path: child, Data: []byte("secret"), ACL: webOnly})
		m.tier.Importer().AdoptWatch(events, child, tiers.ScopeData, true)
		m.tier.Importer().Clear(func(path string) bool { return path == child })
		if len(events) != 6 {
			t.Errorf("got %d events, want 4 for the child and 2 for its parent", len(events))
		}
		for range len(events) {
			if e := <-events; !slices.Equal(e.ACL, acls[e.Path]) {
				t.Errorf("ACL of %v %s = %v, want %v", e.Type, e.Path, e.ACL, acls[e.Path])
			}
		}
	})
}

func TestEphemeralKeepsACLAcrossUpdateAndSessionMove(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/a"
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		a.do(t, id, open(time.Minute))
		writable := []tiers.ACL{webOnly[0], {Perms: tiers.PermWrite, Who: tiers.Anyone}}
		a.do(t, id, tiers.Op{Kind: tiers.OpCreate, Path: path, Mode: tiers.Ephemeral, ACL: writable})
		a.do(t, id, set(path, "x"))
		a.expectACL(t, "setData", path, writable)
		c.until("m2 has the update", func() bool { return b.record(path).Version == 1 })
		b.do(t, id, open(time.Minute))
		c.until("m2 hosts the znode", func() bool { return a.record(path).Host == b.tier.origin })
		a.expectACL(t, "the session has moved", path, writable)
	})
}

func TestExpiredZnodeIsListedOnlyForCallersWhoCouldReadIt(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withDataDirs(t))
		m := c.members[0]
		m.do(t, id, open(time.Second))
		op := create("/services/a", tiers.Ephemeral)
		op.ACL = webOnly
		m.do(t, id, op)
		<-time.After(5 * time.Second)
		for _, when := range []string{"before", "after"} {
			for caller, want := range map[tiers.Identity]string{webUser: "a", tiers.Anyone: ""} {
				v, err := tiers.As(m.tier, caller).Read(t.Context(),
					tiers.Query{Path: "/services", Want: tiers.WantLosses})
				if err != nil || len(v.Losses) != 1 || v.Losses[0].Name != want {
					t.Errorf("losses for %v %s a restart = %+v, %v, want one with the name %q",
						caller, when, v.Losses, err, want)
				}
			}
			c.restart()
		}
	})
}
