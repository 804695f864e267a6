package tree

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/heaptest"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

func TestFailedOutcomeKeepsFirstKiBOfPath(t *testing.T) {
	d := newDriver(t)
	before := heaptest.Live()
	var last tiers.Receipt
	for range 100 {
		last, _ = d.do(0, deleteAny("/"+strings.Repeat("é", 25_000)))
	}
	if heap := heaptest.Live() - before; heap > 1<<20 {
		t.Errorf("100 failed outcomes keep %d KiB, want about 100", heap>>10)
	}
	if got, want := d.Outcome(last.Write).Path, "/"+strings.Repeat("é", 511); got != want {
		t.Errorf("the outcome's path has %d bytes, want the first %d", len(got), len(want))
	}
}

func TestLongPathsEvictOldestOutcomes(t *testing.T) {
	longtest.Slow(t)
	const writes, pathLen = 100, 500_000
	before := heaptest.Live()
	tr, from := New(), Origin{1, 1}
	write := func(tr *Tree, n uint64) {
		path := "/" + strings.Repeat("x", pathLen-1)
		txn := &tiers.Txn{Session: 7, Request: tiers.RequestID(n),
			Ops: []tiers.Op{createSized(path, 0), deleteAny(path)}}
		if _, err := tr.Apply(int64(n), from, n, txn); err != nil {
			t.Fatalf("Apply = %.100v", err)
		}
	}
	for n := range uint64(writes) {
		write(tr, n+1)
	}
	tr.history.Reset(0) // it has its own limit
	if heap := heaptest.Live() - before; heap > 35<<20 {
		t.Errorf("the outcomes keep %d MiB, want about 32", heap>>20)
	}

	loaded := loadTree(t, snapshotOf(t, tr))
	for _, tr := range []*Tree{tr, loaded} {
		kept := 0
		for n := uint64(1); n <= writes; n++ {
			o := tr.Outcome(from.write(n))
			if o.Fate == tiers.FateApplied && len(o.Path) == pathLen {
				kept++
			} else if o.Fate != tiers.FateForgotten || kept > 0 {
				t.Fatalf("write %d is %v with a path of %d bytes, want it intact or among the oldest and forgotten",
					n, o.Fate, len(o.Path))
			}
			for _, sent := range []time.Time{{}, time.UnixMilli(int64(n))} {
				if got := tr.OutcomeOf(7, tiers.RequestID(n), sent).Fate; got != o.Fate {
					t.Fatalf("OutcomeOf request %d = %v, want %v", n, got, o.Fate)
				}
			}
		}
		if size := kept * pathLen; size > 32<<20 || size < 30<<20 {
			t.Errorf("the retained paths have %d bytes, want nearly 32 MiB", size)
		}
		for n := range uint64(5) {
			write(tr, writes+n+1)
		}
	}
	if !bytes.Equal(snapshotOf(t, tr), snapshotOf(t, loaded)) {
		t.Error("a tree that has loaded a snapshot evicts different outcomes")
	}
}

func TestOutcomeWindowStaysConsecutiveUnderBothLimits(t *testing.T) {
	var w, pinned outcomes
	long := strings.Repeat("x", 100_000)
	check := func(w *outcomes, newest uint64, minSize int) {
		t.Helper()
		size := 0
		w.each(func(o *outcome) bool {
			if want := newest - uint64(size); o.number != want {
				t.Fatalf("outcome %d is in the place of %d", o.number, want)
			}
			size++
			return true
		})
		if size < minSize || size > outcomesKept+outcomeChunk {
			t.Errorf("the window has %d outcomes, want from %d up to its limit", size, minSize)
		}
	}
	const cloned, total = 1500, 2 * outcomesKept
	for n := uint64(1); n <= total; n++ {
		o := outcome{number: n}
		if n > outcomeChunk && n < 2*cloned { // the first eviction spans two chunks
			o.path = long
		}
		w.add(o, true)
		if w.pathBytes > maxOutcomePaths {
			t.Fatalf("after %d outcomes, the paths have %d bytes, want at most 32 MiB", n, w.pathBytes)
		}
		if n == cloned {
			pinned = w.clone()
		}
	}
	check(&pinned, cloned, 300)
	check(&w, total, outcomesKept)
}
