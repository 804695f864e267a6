package tree

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// The model stores the history of each path as a list of complete versions.

// mrev is a version in the model. The last one of a path is the current one.
type modelRevision struct {
	number        int64
	data          string
	null, deleted bool
	zxid          tiers.Zxid
	at            int64
	author, note  string
	acl           []tiers.ACL // set when a later version replaces this one
}

// histories holds the rules that modelRetention implements.
var histories = &History{Room: 1 << 40, Rules: []HistoryRule{
	{Prefix: "/a", Versions: 5}, {Prefix: "/a/x"}, {Prefix: "/b", Versions: 4,
		Age: 60e6}, {Prefix: "/a/x/1", Versions: 1},
}}

// modelRetention returns how many previous versions of a path are retained, and for how many
// milliseconds.
func modelRetention(path string) (n int, age int64) {
	switch {
	case path == "/a/x/1":
		return 1, 0
	case strings.HasPrefix(path+"/", "/a/x/"):
		return 0, 0
	case strings.HasPrefix(path+"/", "/a/"):
		return 5, 0
	case strings.HasPrefix(path+"/", "/b/"):
		return 4, 60
	}
	return 0, 0
}

// version records the current state of path. was is its previous state, or nil for a create.
func (m *model) version(path string, was *modelZnode, deleted bool) {
	n, age := modelRetention(path)
	z := m.znodes[path]
	if m.pasts == nil || n == 0 || z.stat.EphemeralOwner != 0 {
		return
	}
	all := slices.Clone(m.pasts[path])
	r := modelRevision{data: z.data, null: z.null, deleted: deleted, zxid: m.zxid, at: m.at,
		author: m.author, note: m.note}
	if deleted {
		r.data, r.null = "", false
	}
	if last := len(all) - 1; last >= 0 {
		r.number = all[last].number + 1
		if was != nil {
			all[last].acl = was.acl
		}
		if deleted {
			r.acl = was.acl
		}
	}
	all = append(all, r)
	for len(all) > n+1 || age > 0 && len(all) > 1 && all[1].at < m.at-age {
		all = all[1:]
	}
	if len(all) == 1 && deleted {
		delete(m.pasts, path)
		return
	}
	m.pasts[path] = all
}

func callerNames(txn *tiers.Txn) string {
	var names []string
	for _, c := range txn.Caller {
		names = append(names, c.Scheme+" "+strings.TrimSuffix(c.ID, ":h"))
	}
	return fmt.Sprint(names)
}

// compareHistories compares every version of every path with the model.
func (m *model) compareHistories(t *testing.T, tr *Tree, when string) (versions int) {
	t.Helper()
	paths := map[string][]modelRevision{}
	maps.Copy(paths, m.pasts)
	for path := range m.znodes {
		paths[path] = m.pasts[path]
	}
	for path, all := range paths {
		for _, caller := range [][]tiers.Identity{{{Scheme: "super"}}, {alice}, nil} {
			m.compareHistory(t, tr, when, path, all, caller)
		}
		if n, _ := modelRetention(path); n > 0 && len(all) > 0 {
			versions += len(all) - 1
		}
	}
	return versions
}

func (m *model) compareHistory(t *testing.T, tr *Tree, when, path string, all []modelRevision, caller []tiers.Identity) {
	t.Helper()
	z, exists := m.znodes[path]
	v, err := tr.Read(tiers.Query{Path: path, Want: tiers.WantHistory, Caller: caller})
	if n, _ := modelRetention(path); m.pasts == nil || n == 0 || len(all) == 0 {
		if !errors.Is(err, tiers.ErrNoHistory) {
			t.Fatalf("%s: history of %s = %+v, %v; want ErrNoHistory", when, path, v, err)
		}
		return
	}
	got := v.History
	reads := func(acl []tiers.ACL) bool {
		return acl == nil || tiers.IsSuper(caller) || slices.ContainsFunc(acl, func(a tiers.ACL) bool {
			return a.Perms&tiers.PermRead != 0 && (a.Who.Scheme == "world" || slices.Contains(caller, a.Who))
		})
	}
	current, readable, creatable := z.acl, true, false
	if !exists || z.stat.EphemeralOwner != 0 {
		ancestor := tiers.ParentPath(path)
		for m.znodes[ancestor].acl == nil {
			if past := m.pasts[ancestor]; len(past) > 0 && !reads(past[len(past)-1].acl) {
				readable = false
			}
			ancestor = tiers.ParentPath(ancestor)
		}
		current = all[len(all)-1].acl
		readable = readable && m.may(ancestor, tiers.PermRead, caller)
		creatable = m.may(ancestor, tiers.PermCreate, caller)
	}
	for i, r := range slices.Backward(all) {

		may := reads(current) && (readable || creatable)
		if i < len(all)-1 {
			may = reads(current) && readable && reads(r.acl)
		}
		one, err := tr.Read(tiers.Query{Path: path, Want: tiers.WantRevision, Revision: r.number,
			Caller: caller})
		if !may {
			if !errors.Is(err, tiers.ErrNoAuth) {
				t.Fatalf("%s: read by %v of version %d of %s = %v, want ErrNoAuth",
					when, caller, r.number, path, err)
			}
			continue
		}
		if err != nil || string(one.Data) != r.data || (one.Data == nil) != (r.null || r.deleted) ||
			len(got) == 0 {
			t.Fatalf("%s: version %d of %s = %q, %v; want %q (history: %+v)",
				when, r.number, path, one.Data, err, r.data, v)
		}
		x := got[0]
		got = got[1:]
		author := callerNames(&tiers.Txn{Caller: x.Who})
		if x.Number != r.number || x.Zxid != r.zxid || x.Time.UnixMilli() != r.at ||
			author != r.author || x.Note != r.note ||
			x.Size != len(r.data) || x.Deleted != r.deleted ||
			fmt.Sprint(one.History) != fmt.Sprint([]tiers.Revision{x}) {
			t.Fatalf("%s: revision of %s = %+v in the list and %+v by number, want %+v",
				when, path, x, one.History, r)
		}
	}
	if len(got) > 0 || exists && err == nil && v.Stat != z.stat {
		t.Fatalf("%s: %s has extra revisions %+v and Stat %+v, want none and %+v",
			when, path, got, v.Stat, z.stat)
	}
}
