package eventualsearch

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// An oracle that allowed too much would let every seed pass.
func TestOracleAllowsOnlyStatesThatTheGuaranteesDo(t *testing.T) {
	const path, ttl = "/services/x", time.Minute
	one, two := state{data: 1}, state{data: 2, acl: 2}
	certain := func(s state, age time.Duration) write { return write{state: s, at: time.Now().Add(-age)} }
	uncertain := func(s state) write { return write{state: s, at: time.Now(), uncertain: true} }
	add := func(o *oracle, path string, ttl time.Duration, writes ...write) *key {
		k := o.addKey(path, tiers.Persistent)
		k.ttl = ttl
		for _, w := range writes {
			o.record(k, w)
		}
		return k
	}

	for name, c := range map[string]struct {
		build func(*oracle)
		want  []state
	}{
		"last write": {
			func(o *oracle) { add(o, path, 0, certain(one, time.Hour), certain(two, time.Hour)) },
			[]state{two},
		},
		"delete": {
			func(o *oracle) { add(o, path, 0, certain(one, 0), certain(missing, 0)) },
			[]state{missing},
		},
		"uncertain last write": {
			func(o *oracle) { add(o, path, 0, certain(one, 0), uncertain(two)) },
			[]state{two, one},
		},
		"uncertain earlier write": {
			func(o *oracle) { add(o, path, 0, uncertain(one), certain(two, 0)) },
			[]state{two},
		},
		"TTL remains": {
			func(o *oracle) { add(o, path, ttl, certain(one, ttl/2)) },
			[]state{one},
		},
		"TTL has just passed": {
			func(o *oracle) { add(o, path, ttl, certain(one, ttl)) },
			[]state{one, missing},
		},
		"TTL is overdue": {
			func(o *oracle) { add(o, path, ttl, certain(one, 2*ttl)) },
			[]state{missing},
		},
		"one of two owners has ended": {
			func(o *oracle) {
				add(o, path, 0, certain(one, 0)).owner = &client{}
				add(o, path, 0, certain(two, 0)).owner = &client{ended: true}
			},
			[]state{one},
		},
		"container with a renewed child": {
			func(o *oracle) {
				add(o, path, 0, certain(one, time.Hour)).child = add(o, path+"/child", ttl, certain(two, 0))
			},
			[]state{one},
		},
		"container whose child has lapsed": {
			func(o *oracle) {
				child := add(o, path+"/child", ttl, certain(one, 2*ttl), certain(two, 0))
				add(o, path, 0, certain(one, time.Hour)).child = child
			},
			[]state{one, implicit, missing},
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOracle(0)
			c.build(o)
			if got := o.allowedAt(path); !slices.Equal(got, c.want) {
				t.Errorf("allowed states = %q, want %q", got, c.want)
			}
		})
	}
}

func TestMembersMustAgreeOnAllowedState(t *testing.T) {
	one, two := znode{data: 1}, znode{data: 2}
	laterPzxid := znode{one.state, tiers.Stat{Pzxid: 1}}
	k, allowed := &key{path: "/services/x"}, []state{two.state, one.state}
	for name, c := range map[string]struct {
		second    znode // the first member shows one
		violation bool
	}{
		"same znode":          {one, false},
		"other allowed state": {two, true},
		"other stat":          {laterPzxid, true},
		"missing":             {znode{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			trees := []tree{{znodes: map[string]znode{k.path: one}}, {znodes: map[string]znode{k.path: c.second}}}
			if got := classify(trees, k, allowed); (got != "") != c.violation {
				t.Errorf("classify = %q, want a violation: %t", got, c.violation)
			}
		})
	}
}
