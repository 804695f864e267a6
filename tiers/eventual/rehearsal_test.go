package eventual

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestAcceptedTransactionsAreAtomicAndOthersAreRefused(t *testing.T) {
	const owner, other tiers.SessionID = 1, 2
	opOf := func(kind tiers.OpKind) func(string, int32) tiers.Op {
		return func(path string, version int32) tiers.Op {
			return tiers.Op{Kind: kind, Path: path, Version: version,
				ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.OpenACL[0].Who}}}
		}
	}
	set, remove := opOf(tiers.OpSetData), opOf(tiers.OpDelete)
	check, protect := opOf(tiers.OpCheck), opOf(tiers.OpSetACL)
	type ops = []tiers.Op
	for name, tc := range map[string]struct {
		session tiers.SessionID
		ops     ops
		err     error            // of the last operation, unless it is ErrContract
		want    map[string]int32 // versions on all members; -1 means deleted
	}{
		"owner's set":       {owner, ops{set("/d/own", 0)}, nil, map[string]int32{"/d/own": 1}},
		"owner's delete":    {owner, ops{remove("/d/own", 0)}, nil, map[string]int32{"/d/own": -1}},
		"owner's stale set": {owner, ops{set("/d/own", 1)}, tiers.ErrBadVersion, nil},
		"other's set":       {other, ops{set("/d/own", 0)}, tiers.ErrContract, nil},
		"other's ACL":       {other, ops{protect("/d/own", 0)}, tiers.ErrContract, nil},
		"other's swap":      {other, ops{check("/d/own", 0), set("/d/own", -1)}, tiers.ErrContract, nil},
		"other's delete":    {other, ops{remove("/d/own", 0)}, nil, map[string]int32{"/d/own": -1}},
		"no session":        {0, ops{remove("/d/own", 0)}, nil, map[string]int32{"/d/own": -1}},
		"stale delete":      {other, ops{remove("/d/own", 1)}, tiers.ErrBadVersion, nil},
		"missing znode":     {other, ops{remove("/d/none", 0)}, tiers.ErrNoNode, nil},
		"persistent delete": {other, ops{remove("/d/p", 0)}, tiers.ErrContract, nil},
		"versioned deletes": {other, ops{remove("/d/own", 0), remove("/d/p", -1)}, tiers.ErrContract, nil},
		"persistent set":    {0, ops{set("/d", 0)}, tiers.ErrContract, nil},
		"persistent check":  {owner, ops{check("/d", 0), set("/d", -1)}, tiers.ErrContract, nil},
		"disguised swap":    {owner, ops{set("/d", -1), set("/d", 1)}, tiers.ErrContract, nil},
		"two znodes":        {owner, ops{set("/d", -1), set("/d/own", -1)}, tiers.ErrContract, nil},
		"create and set": {owner, ops{create("/n", tiers.Ephemeral), set("/n", 0), check("/n", 1)},
			nil, map[string]int32{"/n": 1}},
		"create and stale set": {owner, ops{create("/n", tiers.Ephemeral), set("/n", 1)},
			tiers.ErrBadVersion, nil},
		"replace": {other, ops{remove("/d/own", -1), create("/d/own", tiers.Ephemeral), set("/d/own", 0)},
			nil, map[string]int32{"/d/own": 1}},
		"replace by version": {other,
			ops{remove("/d/own", 0), create("/d/own", tiers.Ephemeral), set("/d/own", 0)},
			nil, map[string]int32{"/d/own": 1}},
		"delete after set": {other, ops{set("/d/own", -1), remove("/d/own", 0)},
			tiers.ErrBadVersion, nil},
		"revoked permission": {owner, ops{protect("/d", -1), set("/d", -1)}, tiers.ErrNoAuth, nil},
		"deleteall": {other, ops{remove("/d/own", -1), remove("/d/p", -1), remove("/d", -1)},
			nil, map[string]int32{"/d": -1}},
		"implicit parent": {other, ops{remove("/i/p", -1), remove("/i", -1)},
			nil, map[string]int32{"/i": -1}},
		"remaining child": {other, ops{remove("/d/p", -1), remove("/d", -1)}, tiers.ErrNotEmpty, nil},
		"repeated delete": {other, ops{remove("/d/p", -1), remove("/d/p", -1)}, tiers.ErrNoNode, nil},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 2)
				m := c.members[0]
				m.do(t, owner, open(time.Hour))
				m.do(t, other, open(time.Hour))
				m.do(t, 0, create("/d", tiers.Persistent))
				m.do(t, 0, create("/d/p", tiers.Persistent))
				m.do(t, owner, create("/d/own", tiers.Ephemeral))
				importer := m.tier.Importer()
				if err := importer.Write([]Imported{{Path: "/i/p", ACL: tiers.OpenACL}}); err != nil {
					t.Fatal(err)
				}
				c.until("the peer has the znodes", func() bool { return c.members[1].has(t, "/i/p") })
				before := importer.Known()[m.tier.origin]
				r, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Session: tc.session, Ops: tc.ops})
				if !errors.Is(err, tc.err) {
					t.Fatalf("Do = %v, want %v", err, tc.err)
				}
				last := r.Results[len(tc.ops)-1].Err
				if !errors.Is(err, tiers.ErrContract) && !errors.Is(last, tc.err) {
					t.Errorf("result of the last operation = %v, want %v", last, tc.err)
				}
				if wrote := importer.Known()[m.tier.origin] > before; wrote != (err == nil) {
					t.Errorf("wrote records = %v, although Do returned %v", wrote, err)
				}
				for path, want := range tc.want {
					for _, m := range c.members {
						c.until(m.name+" shows the write to "+path, func() bool {
							v, err := m.tier.Read(t.Context(), tiers.Query{Path: path})
							return err == nil && v.Stat.Version == want || err != nil && want == -1
						})
					}
				}
			})
		})
	}
}

func TestVersionedDeleteRequiresPermission(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		const path = "/services/api/a"
		m.importZnodes(t, Imported{Path: "/services/api", ACL: webOnly},
			Imported{Path: path, ACL: tiers.OpenACL, Stat: tiers.Stat{EphemeralOwner: 1}, Timeout: time.Hour})
		for _, tc := range []struct {
			caller  []tiers.Identity
			version int32
			want    error
		}{
			{nil, 0, tiers.ErrNoAuth},
			{nil, 1, tiers.ErrNoAuth},
			{[]tiers.Identity{webUser}, 1, tiers.ErrBadVersion},
			{[]tiers.Identity{webUser}, 0, nil},
		} {
			op := tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tc.version}
			_, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Caller: tc.caller, Ops: []tiers.Op{op}})
			if !errors.Is(err, tc.want) {
				t.Errorf("delete of version %d by %v = %v, want %v", tc.version, tc.caller, err, tc.want)
			}
		}
	})
}

// The previous owner's member misses the replacement, and accepts an update meanwhile.
func TestReplacedRegistrationOutlivesPreviousSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/a"
		const previous, restarted tiers.SessionID = 1, 2
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		a.do(t, previous, open(time.Hour))
		a.do(t, previous, create(path, tiers.Ephemeral))
		c.awaitEverywhere(path, true)
		c.net.Partition([]string{a.ip}, []string{b.ip})
		a.do(t, previous, set(path, "updated"))
		b.do(t, restarted, open(time.Hour))
		b.do(t, restarted, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: 0})
		b.do(t, restarted, create(path, tiers.Ephemeral))
		a.do(t, previous, tiers.Op{Kind: tiers.OpCloseSession})
		a.do(t, 0, create("/services/closed", tiers.Persistent))
		c.net.Heal()
		c.awaitEverywhere("/services/closed", true)
		c.awaitEverywhere(path, true)
		for _, m := range c.members {
			if got := m.inspect(t, path, tiers.WantStat).Stat.EphemeralOwner; got != restarted {
				t.Errorf("%s: owner = %v, want %v", m.name, got, restarted)
			}
		}
	})
}
