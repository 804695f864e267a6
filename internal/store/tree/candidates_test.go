package tree

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func withTTL(op tiers.Op, ttl time.Duration) tiers.Op {
	op.Mode, op.TTL = tiers.PersistentTTL, ttl
	return op
}

func touch(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion}
}

func TestScheduleVisitsOnlyChangedCandidates(t *testing.T) {
	d := newDriver(t)
	// wantDue schedules each candidate at its TTL, and checks the calls and the due paths.
	wantDue := func(when string, wantCalls int, want ...string) {
		t.Helper()
		calls := 0
		d.Schedule(Expiring, func(l Lifetime) time.Duration {
			calls++
			return l.TTL
		})
		if calls != wantCalls {
			t.Errorf("%s: scheduled %d candidates, want %d", when, calls, wantCalls)
		}
		var got []string
		due, _ := d.Due(Expiring, time.Minute, 10)
		for _, c := range due {
			got = append(got, c.Path)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: due = %v, want %v", when, got, want)
		}
	}
	d.must(0, withTTL(createWithPath("/late", 0), time.Hour))
	d.must(0, withTTL(createWithPath("/a", 0), time.Minute))
	d.must(0, withTTL(createWithPath("/b", 0), time.Minute))
	d.must(0, withTTL(createWithPath("/soon", 0), time.Second))
	wantDue("after the creates", 4, "/soon", "/a", "/b")
	wantDue("while idle", 0, "/soon", "/a", "/b")

	d.must(0, touch("/a"), createWithPath("/soon/child", 0))
	if due, _ := d.Due(Expiring, time.Minute, 10); len(due) != 1 {
		t.Errorf("before the renewal is scheduled, due = %v, want only /b", due)
	}
	d.Postpone(Expiring, "/a", time.Hour) // too late, because /a has changed
	wantDue("after a renewal and a new child", 1, "/b", "/a")

	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/soon/child", Version: tiers.AnyVersion})
	d.Postpone(Expiring, "/b", time.Hour)
	wantDue("after the child's deletion and a postponement", 1, "/soon", "/a")
}

func TestSetDataReplacesTTLFromLevel6(t *testing.T) {
	renew := withTTL(touch("/ttl"), time.Hour)
	conditional := renew
	conditional.Version = 0
	for name, c := range map[string]struct {
		level Level
		ops   []tiers.Op
		err   error
		want  time.Duration
	}{
		"level 5":          {Level5, []tiers.Op{renew}, nil, time.Minute},
		"level 5, invalid": {Level5, []tiers.Op{withTTL(renew, 0)}, nil, time.Minute},
		"longer":           {Level6, []tiers.Op{renew}, nil, time.Hour},
		"shorter":          {Level6, []tiers.Op{withTTL(renew, time.Second)}, nil, time.Second},
		"conditional":      {Level6, []tiers.Op{conditional}, nil, time.Hour},
		"without a TTL":    {Level6, []tiers.Op{touch("/ttl")}, nil, time.Minute},
		"zero":             {Level6, []tiers.Op{withTTL(renew, 0)}, tiers.ErrBadArguments, time.Minute},
		"too long":         {Level6, []tiers.Op{withTTL(renew, 2*tiers.MaxTTL)}, tiers.ErrBadArguments, time.Minute},
		"rolled back":      {Level6, []tiers.Op{renew, touch("/none")}, tiers.ErrNoNode, time.Minute},
		"on another znode": {Level6, []tiers.Op{withTTL(touch("/plain"), time.Hour)}, nil, time.Minute},
		"on a container":   {Level6, []tiers.Op{withTTL(touch("/container"), time.Hour)}, nil, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t)
			d.Raise(c.level)
			d.must(0, withTTL(createWithPath("/ttl", 0), time.Minute), createWithPath("/plain", 0),
				createWithPath("/container", tiers.Container))
			if _, err := d.do(0, c.ops...); !errors.Is(err, c.err) {
				t.Fatalf("error = %v, want %v", err, c.err)
			}
			restored := New()
			if err := restored.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
				t.Fatal(err)
			}
			for desc, tr := range map[string]*Tree{"tree": d.Tree, "snapshot": restored} {
				got := tr.candidatesBy(func(Lifetime) bool { return true })
				if len(got) != 1 || got[0].TTL != c.want {
					t.Errorf("candidates of the %s = %+v, want only /ttl with the TTL %v", desc, got, c.want)
				}
			}
			if d.znodeSum != restored.znodeSum || d.Footprint() != restored.Footprint() {
				t.Errorf("checksum and footprint = %x and %d, want those of the snapshot, %x and %d",
					d.znodeSum, d.Footprint(), restored.znodeSum, restored.Footprint())
			}
		})
	}
}

// Replicas must detect a member that has not applied a new TTL.
func TestChecksumCoversTTL(t *testing.T) {
	var sums []uint64
	for _, level := range []Level{Level5, Level6} {
		d := newDriver(t)
		d.Raise(level)
		d.must(0, withTTL(createWithPath("/ttl", 0), time.Minute), withTTL(touch("/ttl"), time.Hour))
		sums = append(sums, d.znodeSum)
	}
	if sums[0] == sums[1] {
		t.Errorf("checksum = %x for both TTLs, want different ones", sums[0])
	}
}

// The reaper schedules a candidate only once, so each change must unschedule it. A stale deadline
// would delete a renewed znode, and a missing candidate would never be deleted.
func TestDeadlinesFollowEveryKindOfChange(t *testing.T) {
	deadline := func(l Lifetime) time.Duration { return time.Duration(l.Mzxid) + l.TTL }
	for seed := range uint64(10) {
		r, d := rand.New(rand.NewPCG(seed, 6)), newDriver(t)
		tr := d.Tree
		tr.Raise(NewestLevel)
		tr.SetKey([]byte("secret"))
		backup := snapshotOf(t, tr)
		for step := range 200 {
			path := []string{"/a", "/a/x", "/a/x", "/b"}[r.IntN(4)]
			ttl := time.Duration(1+r.IntN(3)) * time.Second
			ops := []tiers.Op{
				createWithPath(path, tiers.Container), createWithPath(path, tiers.Container),
				withTTL(createWithPath(path, 0), ttl), deleteAny(path), deleteAny(path),
				touch(path), withTTL(touch(path), ttl),
			}
			switch r.IntN(20) {
			case 0:
				backup = snapshotOf(t, tr)
			case 1:
				restoreByStages(t, tr, 1, backup)
			case 2:
				if err := tr.Restore(bytes.NewReader(snapshotOf(t, tr))); err != nil {
					t.Fatal(err)
				}
			case 3, 4:
				tr.Graft(1, &Graft{Znodes: []Znode{
					{Path: path, ACL: tiers.OpenACL, Container: r.IntN(2) == 0, TTL: ttl - time.Second},
				}})
			case 5, 6:
				d.do(0, ops[r.IntN(len(ops))], touch("/missing")) // is rolled back
			default:
				d.do(0, ops[r.IntN(len(ops))])
			}
			want := [classes]map[string]time.Duration{{}, {}}
			tr.znodes.each(func(path string, _ stored) bool {
				switch z := tr.znode(path); {
				case z.kids.len() > 0:
				case z.kind == expiring:
					want[Expiring][path] = deadline(Lifetime{Mzxid: z.mzxid, TTL: z.ttl})
				case z.kind == container && z.creates != 0:
					want[Unused][path] = deadline(Lifetime{Mzxid: z.pzxid})
				}
				return true
			})
			for class := range classes {
				tr.Schedule(class, deadline)
				got := make(map[string]time.Duration)
				for path, key := range tr.candidates[class].Due(math.MaxInt64) {
					got[path] = time.Duration(key.At)
				}
				if !maps.Equal(got, want[class]) {
					t.Fatalf("seed %d, step %d: deadlines of class %d = %v, want %v",
						seed, step, class, got, want[class])
				}
			}
		}
	}
}

// Members of all releases must delete the same znodes for one log entry.
func TestReapUsesZxidInsteadOfMtimeFromLevel4(t *testing.T) {
	const afterTTL = 2 * int64(time.Hour/time.Millisecond)
	for name, c := range map[string]struct {
		level   Level
		asOf    tiers.Zxid // the znode is written at zxid 2
		at      int64
		deleted bool
	}{
		"at the write":         {Level4, 2, 0, true},
		"before the write":     {Level4, 1, afterTTL, false},
		"no zxid, expired":     {Level4, 0, afterTTL, true},
		"no zxid, not expired": {Level4, 0, 0, false},
		"level 3, expired":     {Level3, 1, afterTTL, true},
		"level 3, not expired": {Level3, 2, 0, false},
	} {
		d := newDriver(t)
		d.Raise(c.level)
		d.must(0, withTTL(createWithPath("/ttl", 0), time.Hour))
		d.must(0, touch("/ttl"))
		d.Reap(c.at, c.asOf, []Reaping{{"/ttl", 1}})
		if got := !d.has("/ttl"); got != c.deleted {
			t.Errorf("%s: deleted = %v, want %v", name, got, c.deleted)
		}
	}
}

func TestLargeBatchIsScheduledAndDeletedInOrderOfWrites(t *testing.T) {
	const count, limit = 2*reapRun + 10, 2*reapRun + 5
	d := newDriver(t)
	d.Raise(NewestLevel)
	var want []Reaping
	for i := range count {
		path := fmt.Sprint("/", count-i)
		want = append(want, Reaping{path, d.must(0, withTTL(createWithPath(path, 0), time.Hour)).Zxid})
	}
	for d.Schedule(Expiring, func(Lifetime) time.Duration { return time.Second }) {
	}
	if early, _ := d.Due(Expiring, time.Second-1, limit); len(early) != 0 {
		t.Errorf("%d znodes are due before their deadline, want none", len(early))
	}
	due, asOf := d.Due(Expiring, time.Second, limit)
	if !slices.EqualFunc(due, want[:limit], func(c Candidate, r Reaping) bool { return c.Reaping == r }) {
		t.Errorf("Due returned %d znodes, want the oldest %d in order", len(due), limit)
	}
	if asOf != d.Zxid() {
		t.Errorf("Due returned zxid %v, want the current one, %v", asOf, d.Zxid())
	}
	d.Reap(0, asOf, want[:limit])
	if got := d.Candidates(Expiring); got != count-limit {
		t.Errorf("%d znodes remain, want %d", got, count-limit)
	}
}
