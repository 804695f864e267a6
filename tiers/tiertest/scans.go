package tiertest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// scans tests a [tiers.Scanner].
var scans = []test{
	{name: "ScanMatchesSingleReads", run: func(e *env) {
		if !e.scans() {
			return
		}
		const seed, rounds, changesPerRound, scansPerRound = 1, 4, 15, 15
		m := scanModel{env: e, rng: rand.New(rand.NewPCG(seed, 0)), paths: []string{e.base}}
		for range rounds {
			for range changesPerRound {
				m.change()
			}
			for range scansPerRound {
				m.compare(m.randomQuery())
			}
		}
	}},
	{name: "ScanCursorCannotPassDeniedAncestor", run: func(e *env) {
		if !e.scans() || !e.contract.ACLs {
			return
		}
		secret := create(e.path("a"), nil, tiers.Persistent)
		secret.ACL = scanACL(tiers.PermRead)
		e.do(secret)
		for _, name := range []string{"a/open", "a/open/x", "b"} {
			e.do(create(e.path(name), nil, tiers.Persistent))
		}
		scan := tiers.Scan{Want: tiers.WantData, Deep: true, From: "a/open/x"}
		page := e.mustRead(tiers.Query{Path: e.base, Want: tiers.WantScan, Scan: &scan}).Page
		if page == nil || len(page.Entries) != 1 || page.Entries[0].Path != e.path("b") {
			e.Errorf("scan from below a protected znode = %+v, want only b", page)
		}
	}},
}

// scans reports whether the tier accepts scans. A client may learn that only from its member, so
// the probe reads ACLs, which no cache serves.
func (e *env) scans() bool {
	if !tiers.Scans(e.tier, e.base) {
		return false
	}
	_, err := e.read(tiers.Query{Path: e.base, Want: tiers.WantScan, Scan: &tiers.Scan{Want: tiers.WantACL}})
	return !errors.Is(err, tiers.ErrContract)
}

var scanOwner = tiers.Identity{Scheme: "digest", ID: "alice:h"}

// scanACL returns an ACL that lets anyone change the children, and grants perms only to scanOwner.
func scanACL(perms tiers.Perm) []tiers.ACL {
	return []tiers.ACL{
		{Perms: tiers.PermCreate | tiers.PermDelete, Who: tiers.Anyone}, {Perms: perms, Who: scanOwner},
	}
}

// scanModel compares scans of a random tree with single reads.
type scanModel struct {
	*env
	rng   *rand.Rand
	paths []string // the existing znodes, starting with env.base
}

// randomName returns one of a few names. Some sort before "/", so that depth-first order differs
// from the order of the paths.
func (m *scanModel) randomName() string {
	names := []string{"a", "a-1", "a.b", "ab", "b", "b0", "c"}
	return names[m.rng.IntN(len(names))]
}

// randomPath returns an existing znode, and prefers the older ones.
func (m *scanModel) randomPath() string { return m.paths[m.rng.IntN(1+m.rng.IntN(len(m.paths)))] }

// change creates a znode, or deletes a leaf.
func (m *scanModel) change() {
	path := m.randomPath() + "/" + m.randomName()
	if i := slices.Index(m.paths, path); i >= 0 {
		if !slices.ContainsFunc(m.paths, func(p string) bool { return tiers.ParentPath(p) == path }) {
			m.do(remove(path, anyVersion))
			m.paths = slices.Delete(m.paths, i, i+1)
		}
		return
	}
	op := create(path, []byte(path), tiers.Persistent)
	if m.contract.ACLs && m.rng.IntN(3) == 0 {
		op.ACL = scanACL([]tiers.Perm{tiers.PermRead, tiers.PermAdmin, tiers.PermAll}[m.rng.IntN(3)])
	}
	m.do(op)
	m.paths = append(m.paths, path)
}

func (m *scanModel) randomQuery() tiers.Query {
	s := &tiers.Scan{
		Want: []tiers.Want{tiers.WantNothing, tiers.WantData, tiers.WantACL}[m.rng.IntN(3)],
		Deep: m.rng.IntN(2) == 0, Limit: m.rng.IntN(4),
	}
	q := tiers.Query{Path: m.base, Want: tiers.WantScan, Scan: s}
	if m.rng.IntN(3) == 0 {
		q.Path = m.randomPath()
	}
	if m.rng.IntN(3) == 0 {
		s.From = m.randomName()
		if s.Deep {
			s.From += "/" + m.randomName()
		}
	}
	if m.rng.IntN(4) == 0 {
		s.Prefix = m.randomName()
	}
	if m.contract.ACLs && m.rng.IntN(2) == 0 {
		q.Caller = []tiers.Identity{scanOwner}
	}
	return q
}

// compare reads all pages of q, and checks them against single reads.
func (m *scanModel) compare(q tiers.Query) {
	scan := *q.Scan
	what := fmt.Sprintf("scan %+v of %s by %v", scan, q.Path, q.Caller)
	want, denied := m.readBelow(&q, q.Path)
	want = slices.DeleteFunc(want, func(e tiers.Entry) bool {
		relative := e.Path[len(q.Path)+1:]
		return !strings.HasPrefix(relative, scan.Prefix) ||
			slices.Compare(strings.Split(relative, "/"), strings.Split(scan.From, "/")) < 0
	})

	var got []tiers.Entry
	for len(got) <= len(want) {
		q.Scan = new(scan)
		v, err := m.read(q)
		if denied {
			m.wantError(what, err, tiers.ErrNoAuth)
			return
		}
		if err != nil || v.Page == nil {
			m.Fatalf("%s = %v, %v; want a page", what, v.Page, err)
		}
		n := len(v.Page.Entries)
		if scan.Limit > 0 && n > scan.Limit || v.Page.Next != "" && (n == 0 || n != scan.Limit) {
			m.Fatalf("%s returned %d entries and the cursor %q", what, n, v.Page.Next)
		}
		got = append(got, v.Page.Entries...)
		if scan.From = v.Page.Next; scan.From == "" {
			break
		}
	}
	if !slices.EqualFunc(got, want, func(a, b tiers.Entry) bool { return reflect.DeepEqual(a, b) }) {
		m.Errorf("%s = %+v, want %+v", what, got, want)
	}
}

// readBelow returns the entries below dir from single reads, or reports that it cannot be listed.
func (m *scanModel) readBelow(q *tiers.Query, dir string) (entries []tiers.Entry, denied bool) {
	read := func(path string, want tiers.Want) (v tiers.View, denied bool) {
		v, err := m.read(tiers.Query{Path: path, Want: want, Caller: q.Caller})
		if err != nil && !errors.Is(err, tiers.ErrNoAuth) {
			m.Fatalf("reading %s: %v", path, err)
		}
		return v, err != nil
	}
	list, denied := read(dir, tiers.WantChildren)
	for _, name := range list.Children {
		e := tiers.Entry{Path: dir + "/" + name}
		if q.Scan.Want != tiers.WantNothing {
			var v tiers.View
			v, e.Denied = read(e.Path, q.Scan.Want)
			e.Data, e.ACL, e.Stat = v.Data, v.ACL, v.Stat
		}
		var below []tiers.Entry
		if q.Scan.Deep {
			below, e.Unlisted = m.readBelow(q, e.Path)
		}
		entries = append(append(entries, e), below...)
	}
	return entries, denied
}
