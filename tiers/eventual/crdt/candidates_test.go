package crdt

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// author writes records as a member does that knows a map.
type author struct {
	m      *Map
	origin Origin
	seq    uint64
	now    uint64
}

func (a *author) say(r Record) *Record {
	a.seq++
	now := max(a.now, a.m.Shown(r.Path, nobody).Changed+256)
	r.Clock, r.Origin, r.Seq, r.Whole = a.m.Tick(now), a.origin, a.seq, true
	if r.Created == 0 {
		r.Created = r.Clock
	}
	if !r.Deleted {
		r.Changed = r.Clock
	}
	r.ListChange = 1
	if last := a.m.LastChange(tiers.ParentPath(r.Path), a.origin.Name); last != nil {
		r.ListChange = last.ListChange + 1
	}
	a.m.Merge(&r)
	return &r
}

func (a *author) end(r *Record) *Record {
	return a.say(Record{Path: r.Path, Deleted: true, Session: r.Session, Created: r.Created, Changed: r.Changed, Version: r.Version})
}

// The candidate that was created last is shown, whoever's end comes when; one that appears because
// another went is newer than that one was.
func TestCandidates(t *testing.T) {
	a := author{m: New(), origin: Origin{Name: "a", Incarnation: 1}}
	var last uint64
	shows := func(what string, want *Record) {
		t.Helper()
		got := a.m.Shown("/x", nobody)
		if got.Record != want {
			t.Errorf("%s: %+v is shown, want %+v", what, got.Record, want)
		}
		if got.Changed < last || got.Created > got.Changed {
			t.Errorf("%s: created at %d and changed at %d, after %d", what, got.Created, got.Changed, last)
		}
		last = got.Changed + 1
	}
	one := a.say(Record{Path: "/x", Session: 1})
	shows("the first", one)
	two, three := a.say(Record{Path: "/x", Session: 2}), a.say(Record{Path: "/x", Session: 3})
	shows("the last", three)
	a.end(two)
	if got := a.m.Shown("/x", nobody); got.Record != three || got.Changed != last-1 {
		t.Errorf("the end of a hidden one changes %+v", got)
	}
	a.end(three)
	shows("the one that is left", one)
	again := a.say(Record{Path: "/x", Session: 1, Created: one.Created})
	shows("its new data", again)
	a.end(again)
	shows("nothing", nil)
}

// A candidate that was created with a clock that is behind is newer than what was shown before.
func TestAClockBehind(t *testing.T) {
	m := New()
	m.Merge(&Record{Path: "/x", Session: 1, Whole: true, Clock: 900, Created: 100, Changed: 900,
		Origin: Origin{Name: "a", Incarnation: 1}, Seq: 1})
	late := &Record{Path: "/x", Session: 2, Whole: true, Clock: 500, Created: 500, Changed: 500,
		Origin: Origin{Name: "b", Incarnation: 1}, Seq: 1}
	m.Merge(late)
	if s := m.Shown("/x", nobody); s.Record != late || s.Changed <= 900 {
		t.Errorf("%+v", s)
	}
}

// What is shown for a path never has the clock of something else that was shown there, in whatever
// order a member hears of it.
func TestClocksTellWhatIsShown(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 4))
		authors := []*author{{m: New(), origin: Origin{Name: "a", Incarnation: 1}}, {m: New(), origin: Origin{Name: "b", Incarnation: 1}}}
		var rs []*Record
		for i := range 12 {
			a := authors[r.IntN(2)]
			a.now = uint64(100+i*10+r.IntN(50))<<16 + uint64(r.IntN(1<<15)) // their clocks differ
			if now := a.m.Shown("/x", nobody).Record; now != nil && r.IntN(2) == 0 {
				rs = append(rs, a.end(now))
			} else {
				rs = append(rs, a.say(Record{Path: "/x", Session: int64(i + 1)}))
			}
			if r.IntN(3) > 0 { // the other one hears of it
				authors[0].m.Merge(rs[len(rs)-1])
				authors[1].m.Merge(rs[len(rs)-1])
			}
		}
		r.Shuffle(len(rs), func(i, j int) { rs[i], rs[j] = rs[j], rs[i] })
		m := New()
		seen := make(map[uint64]string)
		for _, x := range rs {
			m.Merge(x)
			now := m.Shown("/x", nobody)
			what := "nothing"
			if now.Record != nil {
				what = fmt.Sprint(now.Record.Origin, now.Record.Seq)
			}
			if before, ok := seen[now.Changed]; ok && before != what && what != "nothing" && before != "nothing" {
				t.Fatalf("seed %d: %s has the clock %d of %s", seed, what, now.Changed, before)
			}
			seen[now.Changed] = what
		}
	}
}

// The count of a list of children does not depend on who is asked, nor on what was superseded or
// forgotten.
func TestChildrenAreCounted(t *testing.T) {
	a, b := author{m: New(), origin: Origin{Name: "a", Incarnation: 1}}, author{m: New(), origin: Origin{Name: "b", Incarnation: 1}}
	for i := range 5 {
		x := a.say(Record{Path: fmt.Sprint("/s/", i)})
		b.m.Merge(x)
		b.end(x)
	}
	pull(b.m, a.m, 100, func() {})
	check := func(what string, m *Map) {
		t.Helper()
		if c := m.Children("/s"); c.Count != 10 || c.Clock != b.m.clock {
			t.Errorf("%s: %+v, with the clock at %d", what, c, b.m.clock)
		}
	}
	check("both", a.m)
	there := func(path string) (*Record, bool) { return nil, path == "/s" }
	a.m.ForgetHidden(1000, there)
	if a.m.Len() != 0 {
		t.Errorf("%d records are left", a.m.Len())
	}
	check("after the tombstones went", a.m)
	joins := New()
	pull(a.m, joins, 100, func() {})
	check("a member that joins", joins)
	read := New() // from disk
	a.m.All(func(r *Record) bool { read.Merge(r); return true })
	check("after a restart", read)
	a.m.ForgetHidden(1000, func(string) (*Record, bool) { return nil, false })
	if c := a.m.Children("/s"); c.Count != 0 || len(a.m.written[a.origin].entries) != a.m.written[a.origin].vacant {
		t.Errorf("%+v is kept for a parent that is gone", c)
	}
}

// Members that have heard of as many changes of a list, but not of the same, tell that apart.
func TestChangesAreToldApart(t *testing.T) {
	seen := make(map[Changes]string)
	for _, names := range []string{"ab", "ac", "bc", "abc"} {
		m := New()
		for _, name := range names {
			m.Merge(&Record{Path: "/s/" + string(name), Whole: true, Clock: 7, ListChange: 1, Seq: 1,
				Origin: Origin{Name: string(name), Incarnation: 1}})
		}
		c := m.Children("/s")
		if other := seen[c]; other != "" || c.Mark == 0 {
			t.Errorf("%+v is of %s and of %s", c, names, other)
		}
		seen[c] = names
	}
}

// Two members that know the same write with clocks of their own, also when these are ahead of time.
func TestLanes(t *testing.T) {
	a, b := New(), New()
	a.Lane(3, 8)
	b.Lane(12, 8)
	seen := make(map[uint64]bool)
	for range 10 {
		for _, m := range []*Map{a, b} {
			c := m.Tick(1)
			if seen[c] || m.After(c) != c || m.After(c+1) != c+8 {
				t.Errorf("clock %d, then %d", c, m.After(c+1))
			}
			seen[c] = true
		}
	}
}

// Release 0.1.0 keeps one record for each path and not all of it: what it passes on is asked for
// again.
func TestRelayed(t *testing.T) {
	a := author{m: New(), origin: Origin{Name: "a", Incarnation: 1}}
	one, two := a.say(Record{Path: "/x", Session: 1}), a.say(Record{Path: "/x", Session: 2})
	bare := *two
	bare.Whole, bare.ListChange, bare.Created, bare.Changed = false, 0, 0, 0
	m := New()
	m.MergeRelayed(&bare)
	m.LearnRelayed(Vector{a.origin: 2})
	if rs, _, _ := a.m.DeltaRelayed(m.Known(), m.Relayed(), 1<<20); len(rs) != 2 {
		t.Errorf("%d records are sent", len(rs))
	}
	pull(a.m, m, 1<<20, func() {})
	if m.Of("/x", 1) != one || m.Of("/x", 2) != two {
		t.Errorf("%+v", m.On("/x"))
	}
	// Among members that know of such a record, it does not go round.
	n := New()
	old := Record{Path: "/y", Clock: 1, Origin: Origin{Name: "old", Incarnation: 1}, Seq: 1}
	n.MergeRelayed(&old)
	if rs, _, _ := n.DeltaRelayed(nil, Vector{old.Origin: 1}, 1<<20); len(rs) != 0 {
		t.Errorf("%d records are sent again", len(rs))
	}
	// A client's deletion there ends all that is less.
	n.Merge(one)
	gone := Record{Path: "/x", Clock: 1 << 20, Origin: old.Origin, Seq: 2, Deleted: true}
	if cleared := n.Cleared(&gone); len(cleared) != 1 || cleared[0] != one {
		t.Errorf("cleared: %v", cleared)
	}
	n.MergeRelayed(&gone)
	n.Merge(two)
	if n.Len() != 2 || n.Shown("/x", nobody).Record != nil {
		t.Errorf("%d records, %+v", n.Len(), n.Shown("/x", nobody))
	}
}
