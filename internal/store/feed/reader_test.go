package feed

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

// newMembers returns two members with the given number of znodes under /a, and their feeders.
func newMembers(t *testing.T, znodes int) (log *[][]tiers.Change, ms [2]*fakeTree, fs [2]*Feeder) {
	log = new([][]tiers.Change)
	for i := range ms {
		ms[i] = newFakeTree(log)
		fs[i] = feederOf(ms[i])
		t.Cleanup(fs[i].Close)
	}
	txn := []tiers.Change{{Path: "/a"}}
	for i := range znodes {
		txn = append(txn, tiers.Change{Path: fmt.Sprint("/a/", i), Data: []byte("some data")})
	}
	ms[0].commit(txn...)
	ms[1].follow(len(*log))
	return log, ms, fs
}

func feed(t *testing.T, f *Feeder, q tiers.FeedQuery) tiers.Feed {
	t.Helper()
	r, err := f.Feed(q)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

// firstComplete makes Follow return at the first complete batch.
func firstComplete() bool { return true }

// A reader that caches many znodes and switches members receives only the changes that it
// missed.
func TestSwitchingSourceSendsOnlyMissedChanges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const missed = 50
		znodes := longtest.PickQuick(20_000, 100_000)
		log, ms, fs := newMembers(t, znodes)
		var c tiertest.Copy
		if err := c.Follow(t.Context(), feed(t, fs[0], c.Query("/a", nil, false)),
			firstComplete); err != nil {
			t.Fatal(err)
		}
		all := c.Bytes
		for _, compare := range []bool{false, true} {
			for i := range missed {
				ms[0].commit(tiers.Change{Path: fmt.Sprint("/a/", 7*i), Deleted: compare})
			}
			ms[1].follow(len(*log))
			c.Told, c.Bytes = 0, 0
			r := feed(t, fs[1], c.Query("/a", nil, compare))
			if err := c.Follow(t.Context(), r, firstComplete); err != nil {
				t.Fatal(err)
			}
			limit := missed + 1 // the parent
			if compare {
				limit *= 3 * 16 // the other znodes in the same digest buckets
			}
			if c.Told > limit || c.Bytes > all*limit/znodes {
				t.Errorf("received %d znodes in %d bytes, want at most %d in %d bytes",
					c.Told, c.Bytes, limit, all*limit/znodes)
			}
		}
		if len(c.Znodes) != znodes+1-missed {
			t.Errorf("cache has %d znodes, want %d", len(c.Znodes), znodes+1-missed)
		}
	})
}

// A slow reader of a large tree receives only the latest states, and so catches up despite frequent
// changes.
func TestSlowReaderCatchesUpUnderWrites(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const znodes = 10_000
		_, ms, fs := newMembers(t, znodes)
		var c tiertest.Copy
		r := feed(t, fs[0], c.Query("/", nil, false))
		n := 0
		for complete := 0; complete < 3; n++ {
			b, err := r.Next(t.Context())
			if err == nil {
				err = c.Take(b)
			}
			if err != nil {
				t.Fatal(err)
			}
			if b.Complete {
				complete++
			}
			for i := range 3000 {
				ms[0].commit(tiers.Change{Path: fmt.Sprint("/a/", (n*3000+i)%znodes)})
			}
			time.Sleep(10 * time.Millisecond)
		}
		if received := c.Told; received > 5*znodes || len(c.Znodes) != znodes+2 {
			t.Errorf("received %d changes for %d znodes in %d batches, want at most %d for %d",
				received, len(c.Znodes), n, 5*znodes, znodes+2)
		}
	})
}

// A reader that falls behind the retained history gets ErrUnavailable, and then resynchronizes by
// comparing digests.
func TestReaderBehindHistoryFailsAndResynchronizes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		_, ms, fs := newMembers(t, 100)
		var c tiertest.Copy
		r := feed(t, fs[0], c.Query("/a", nil, false))
		if err := c.Follow(t.Context(), r, firstComplete); err != nil {
			t.Fatal(err)
		}
		fs[0].mu.Lock() // block the feeder
		for i := range maxHistoryEntries + 1 {
			ms[0].commit(tiers.Change{Path: fmt.Sprint("/a/", i%2), Data: []byte("new")})
		}
		fs[0].mu.Unlock()
		var err error
		for n := 0; err == nil && n < keptSteps; n++ {
			_, err = r.Next(t.Context())
		}
		for range 2 { // the feed must not continue after the gap
			if !errors.Is(err, tiers.ErrUnavailable) {
				t.Fatal(err)
			}
			_, err = r.Next(t.Context())
		}
		c.Told = 0
		if err := c.Follow(t.Context(), feed(t, fs[0], c.Query("/a", nil, false)),
			firstComplete); err != nil {
			t.Fatal(err)
		}
		if c.Told == 0 || c.Told > 60 || string(c.Znodes["/a/1"].Data) != "new" {
			t.Errorf("received %d znodes and /a/1 = %+v, want 1 to 60 znodes and the new data",
				c.Told, c.Znodes["/a/1"])
		}
	})
}

func TestReadersWithSameVisibilityShareBatches(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		_, ms, fs := newMembers(t, 2000)
		callers := [][]tiers.Identity{nil, {ann}, {{Scheme: "ip", ID: "::1"}}}
		var rs []tiers.Feed
		next := func() (bs []*tiers.Batch) {
			for _, r := range rs {
				b, err := r.Next(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				bs = append(bs, b)
			}
			return bs
		}
		for _, caller := range callers {
			rs = append(rs, feed(t, fs[0], tiers.FeedQuery{Path: "/a", Caller: caller}))
		}
		if bs := next(); !bs[0].RenewAll {
			t.Error("RenewAll = false in the first batch, want true")
		}
		for bs := next(); !bs[0].Complete; bs = next() {
			if len(bs[0].Changes) == 0 || bs[0] != bs[1] || bs[0] != bs[2] {
				t.Fatal("readers received different or empty batches of the initial state, want one shared batch")
			}
		}
		ms[0].commit(tiers.Change{Path: "/a/1"})
		if bs := next(); bs[0] != bs[1] || bs[0] != bs[2] {
			t.Error("readers received different batches for a public znode, want one shared batch")
		}
		ms[0].commit(tiers.Change{Path: "/a/2", ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: ann}}})
		if bs := next(); bs[0] == bs[1] || bs[0] != bs[2] || !bs[0].Changes[0].Deleted {
			t.Errorf("batch for a private znode = %+v, want a deletion shared only by the unauthorized readers",
				bs[0])
		}
	})
}

func TestFeederDetachesFromTreeWithoutReaders(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		_, ms, fs := newMembers(t, 10)
		for range 2 {
			r := feed(t, fs[0], tiers.FeedQuery{Path: "/"})
			for range 3 {
				if b, err := r.Next(t.Context()); err != nil || !b.Complete || time.Since(b.Fresh) > 0 {
					t.Fatalf("Next = %+v, %v; want a complete and fresh batch", b, err)
				}
			}
			r.Close()
			if _, err := r.Next(t.Context()); !errors.Is(err, tiers.ErrClosed) {
				t.Errorf("Next after Close = %v, want ErrClosed", err)
			}
			time.Sleep((idleTicks + 2) * tickInterval)
			synctest.Wait()
			if ms[0].history.wake != nil || len(fs[0].streams) > 0 || fs[0].above.Len() > 0 {
				t.Error("the feeder still follows the tree without readers, want it detached")
			}
		}
	})
}

// A member that is behind the reader's position sends nothing until it has caught up.
func TestLaggingMemberWaitsForReadersPosition(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		log, ms, fs := newMembers(t, 10)
		ms[0].commit(tiers.Change{Path: "/a/1", Data: []byte("new")})
		var c tiertest.Copy
		if err := c.Follow(t.Context(), feed(t, fs[0], c.Query("/a", nil, false)),
			firstComplete); err != nil {
			t.Fatal(err)
		}
		r := feed(t, fs[1], c.Query("/a", nil, false))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if b, err := r.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Next at a lagging member = %+v, %v; want DeadlineExceeded", b, err)
		}
		if b, err := r.Next(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Fatalf("Next without a deadline = %+v, %v; want ErrUnavailable", b, err)
		}
		time.AfterFunc(time.Second, func() { ms[1].follow(len(*log)) })
		r = feed(t, fs[1], c.Query("/a", nil, false))
		c.Told = 0
		if err := c.Follow(t.Context(), r, firstComplete); err != nil || c.Told != 0 {
			t.Errorf("Follow received %d znodes with error %v, want 0 and nil", c.Told, err)
		}
	})
}

func TestFeedRejectsInvalidQueriesAndUseAfterClose(t *testing.T) {
	f := feederOf(newFakeTree(new([][]tiers.Change)))
	for _, q := range []tiers.FeedQuery{{Path: "a"}, {Path: "/a/"},
		{Path: "/a", Have: make(tiers.Digest, 3)}} {
		if _, err := f.Feed(q); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Feed(%+v) = %v, want ErrBadArguments", q, err)
		}
	}
	r := feed(t, f, tiers.FeedQuery{Path: "", From: []byte("nonsense")})
	if b, err := r.Next(t.Context()); err != nil || len(b.Changes) != 1 {
		t.Errorf("Next from an invalid position = %+v, %v; want the root znode", b, err)
	}
	f.Close()
	if _, err := r.Next(t.Context()); !errors.Is(err, tiers.ErrClosed) {
		t.Errorf("Next after Close = %v, want ErrClosed", err)
	}
	if _, err := f.Feed(tiers.FeedQuery{Path: "/"}); !errors.Is(err, tiers.ErrClosed) {
		t.Errorf("Feed after Close = %v, want ErrClosed", err)
	}
}
