package tree

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// discardTime is the time of the discarded entries.
const discardTime = zxidTimeOrigin + 1000*dayMS

// treeWithQueue returns a tree that has the znode /q, after it has applied the given entries.
func treeWithQueue(t *testing.T, level Level, entries ...*Entry) *Tree {
	d := newDriver(t)
	d.Raise(level)
	d.must(0, createWithPath("/q", 0))
	d.clock(discardTime)
	for _, e := range entries {
		d.Raise(e.Level)
		d.StartAfter(e.FirstZxid)
		for i := range e.Batches {
			d.ApplyBatch(e.At, &e.Batches[i])
		}
		if e.Graft != nil {
			d.Graft(e.At, e.Graft)
		}
		if e.Register != nil {
			d.Register(e.Register.Name, e.Register.Identity)
		}
		if e.Stage != nil {
			_ = d.Stage(e.At, e.Stage) // some restores are meant to fail
		}
	}
	return d.Tree
}

// entriesOfRestore returns the entries that restore a backup in which /q has a high counter.
func entriesOfRestore(t *testing.T, zxid tiers.Zxid, at int64) (entries []*Entry) {
	backup := treeWithQueue(t, FirstLevel, entryOfOps(createWithPath("/q/child", 0)))
	backup.zxid, backup.at = zxid, at
	backup.updateAll(func(_ string, z *state) { z.creates = 1 << 28 })
	for _, s := range stages(t, snapshotOf(t, backup)) {
		entries = append(entries, &Entry{At: discardTime, Stage: s})
	}
	return entries
}

func entryOfOps(ops ...tiers.Op) *Entry {
	txn := tiers.Txn{Session: 7, Caller: []tiers.Identity{{Scheme: "super"}}, Ops: ops}
	return &Entry{
		At: discardTime, Batches: []Batch{{Origin: Origin{2, 1}, First: 1, Txns: []tiers.Txn{txn}}},
	}
}

// Wherever the log is cut, the counters are at least those of a recovery that applies all entries.
func TestDiscardedEntriesAdvanceCountersLikeAppliedOnes(t *testing.T) {
	const farAhead = 1 << 56
	sequential := createWithPath("/q/", tiers.PersistentSequential)
	nested := createWithPath("/q/a/b", 0)
	nested.AutoCreate.Levels = 1
	graft := func(path string, counter int32) []*Entry {
		z := Znode{Path: path, ACL: tiers.OpenACL, Stat: tiers.Stat{Cversion: counter}}
		return []*Entry{{At: discardTime, Graft: &Graft{Znodes: []Znode{z}}}}
	}
	aborted := slices.Insert(entriesOfRestore(t, farAhead, discardTime), 1,
		&Entry{Stage: &Stage{ID: [16]byte{1}, Step: 1, Drop: true}})
	lateAbort := slices.Insert(entriesOfRestore(t, farAhead, discardTime), 1,
		&Entry{Stage: &Stage{ID: [16]byte{2}, Step: 1, Drop: true}})
	manyTxns := entryOfOps(sequential)
	manyTxns.Batches[0].Txns = slices.Repeat(manyTxns.Batches[0].Txns, 20)
	fastClock := entryOfOps(sequential)
	fastClock.At += 10 * dayMS

	for name, entries := range map[string][]*Entry{
		"first zxid and creates":   {{FirstZxid: farAhead}, manyTxns},
		"leader with a fast clock": {fastClock},
		"automatic parent":         {entryOfOps(nested)},
		"invalid path":             {entryOfOps(createWithPath("", 0))},
		"raised counter":           {entryOfOps(tiers.Op{Kind: OpRaiseCounter, Path: "/q", Version: 1 << 28})},
		"session":                  {entryOfOps(tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second})},
		"registration":             {{Register: &Registration{Name: "new"}}},
		"feature level":            {{Level: NewestLevel}},
		"grafted parent":           graft("/q", 1<<28),
		"grafted child":            graft("/q/n-0900000000", 0),
		"old backup":               entriesOfRestore(t, 1, discardTime-dayMS),
		"backup with a high zxid":  entriesOfRestore(t, farAhead, discardTime-dayMS),
		"backup from the future":   entriesOfRestore(t, 1, discardTime+10*dayMS),
		"backup of a restore":      entriesOfRestore(t, zxidAt(discardTime+500), discardTime),
		"rejected backup":          entriesOfRestore(t, maxZxid+1, discardTime),
		"aborted restore":          aborted,
		"abort of another restore": lateAbort,
	} {
		for _, level := range []Level{FirstLevel, Level6, NewestLevel} {
			if level == FirstLevel && entries[0].FirstZxid != 0 {
				continue
			}
			for kept := range entries {
				t.Run(fmt.Sprintf("%s/level %d/keep %d", name, level, kept), func(t *testing.T) {
					checkDiscardedCounters(t, level, entries, kept)
				})
			}
		}
	}
}

func checkDiscardedCounters(t *testing.T, level Level, entries []*Entry, kept int) {
	const now, zxidSlack = discardTime + 60_000, 100
	want, cut := treeWithQueue(t, level, entries...), treeWithQueue(t, level, entries[:kept]...)
	d := cut.Discard()
	for _, e := range entries[kept:] {
		d.Add(e)
	}
	if err := want.Reseed(now, []byte("key"), [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	if err := d.Reseed(now, []byte("key"), [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	got := New()
	if err := got.Restore(bytes.NewReader(snapshotOf(t, cut))); err != nil {
		t.Fatal(err)
	}

	if got.zxid < want.zxid || got.zxid > want.zxid+zxidSlack {
		t.Errorf("zxid = %d, want %d or slightly more", got.zxid, want.zxid)
	}
	if got, want := got.znode("/q").creates, want.znode("/q").creates; got < want {
		t.Errorf("sequence counter = %d, want at least %d", got, want)
	}
	if got, want := got.Register("next", [16]byte{}), want.Register("next", [16]byte{}); got < want {
		t.Errorf("next member number = %d, want at least %d", got, want)
	}
	if got, want := got.sessions.ended.has(7), want.sessions.ended.has(7); got != want {
		t.Errorf("session has ended = %v, want %v", got, want)
	}
	if got.level != want.level {
		t.Errorf("level = %d, want %d", got.level, want.level)
	}
	if n := got.znode("/q").kids.len(); n > 0 {
		t.Errorf("/q has %d children from discarded entries, want none", n)
	}
}

func TestDiscardedEntriesAdvanceNoCounterNeedlessly(t *testing.T) {
	const now, highCounter = discardTime + 60_000, 1 << 30
	tr := treeWithQueue(t, NewestLevel, entryOfOps(createWithPath("/box", tiers.Container)))
	refused := entryOfOps(tiers.Op{Kind: OpRaiseCounter, Path: "/q", Version: highCounter})
	refused.Batches[0].Txns[0].Caller = nil
	d := tr.Discard()
	d.Add(refused)
	d.Add(entryOfOps(createWithPath("/box/child", 0)))
	d.Add(&Entry{At: discardTime + 10*dayMS})
	d.Add(&Entry{At: discardTime, Rewind: discardTime})
	if err := d.Reseed(now, []byte("key"), [16]byte{1}); err != nil {
		t.Fatal(err)
	}

	if got := tr.znode("/q").creates; got >= highCounter {
		t.Errorf("counter after an unauthorized raise = %d, want less than %d", got, highCounter)
	}
	if got := tr.znode("/box").creates; got != 0 {
		t.Errorf("counter of an unused container = %d, want 0, which prevents its deletion", got)
	}
	if limit := zxidAt(now + precisionMS); tr.zxid > limit {
		t.Errorf("zxid after a corrected clock = %d, want at most %d", tr.zxid, limit)
	}
}
