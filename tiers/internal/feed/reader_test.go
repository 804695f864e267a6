package feed

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

// grown returns two members with so many znodes below /a, and their feeders.
func grown(t *testing.T, znodes int) (log *[][]tiers.Change, ms [2]*toy, fs [2]*Feeder) {
	log = new([][]tiers.Change)
	for i := range ms {
		ms[i] = newToy(log)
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

func now() bool { return true }

// TestChangeOfSource: who has 100,000 znodes, and changes its source, gets what it missed.
func TestChangeOfSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const znodes, missed = 100_000, 50
		log, ms, fs := grown(t, znodes)
		var c tiertest.Copy
		if err := c.Follow(t.Context(), feed(t, fs[0], c.Query("/a", nil, false)), now); err != nil {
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
			if err := c.Follow(t.Context(), r, now); err != nil {
				t.Fatal(err)
			}
			most := missed + 1 // the parent
			if compare {
				most *= 3 * 16 // the other znodes of the same parts
			}
			if c.Told > most || c.Bytes > all*most/znodes {
				t.Errorf("told of %d znodes, %d bytes; all are %d bytes", c.Told, c.Bytes, all)
			}
		}
		if len(c.Znodes) != znodes+1-missed {
			t.Errorf("%d znodes", len(c.Znodes))
		}
	})
}

// TestSlowReader: who begins with much, and takes its time, is told the latest states, and comes to
// the end while much changes.
func TestSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const znodes = 10_000
		_, ms, fs := grown(t, znodes)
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
		if told := c.Told; told > 5*znodes || len(c.Znodes) != znodes+2 {
			t.Errorf("told %d times of %d znodes, in %d batches", told, len(c.Znodes), n)
		}
	})
}

// TestLeftBehind: who has left for so long that the tree has forgotten is told so, or has its copy
// compared.
func TestLeftBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ms, fs := grown(t, 100)
		var c tiertest.Copy
		r := feed(t, fs[0], c.Query("/a", nil, false))
		if err := c.Follow(t.Context(), r, now); err != nil {
			t.Fatal(err)
		}
		fs[0].mu.Lock() // it has no time to look
		for i := range maxHistoryEntries + 1 {
			ms[0].commit(tiers.Change{Path: fmt.Sprint("/a/", i%2), Data: []byte("new")})
		}
		fs[0].mu.Unlock()
		var err error
		for n := 0; err == nil && n < keptSteps; n++ {
			_, err = r.Next(t.Context())
		}
		for range 2 { // it does not go on behind the gap
			if !errors.Is(err, tiers.ErrUnavailable) {
				t.Fatal(err)
			}
			_, err = r.Next(t.Context())
		}
		c.Told = 0
		if err := c.Follow(t.Context(), feed(t, fs[0], c.Query("/a", nil, false)), now); err != nil {
			t.Fatal(err)
		}
		if c.Told == 0 || c.Told > 60 || string(c.Znodes["/a/1"].Data) != "new" {
			t.Errorf("told of %d znodes; one is %+v", c.Told, c.Znodes["/a/1"])
		}
	})
}

// TestShared: all who see the same are given the same batches.
func TestShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ms, fs := grown(t, 2000)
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
			t.Error("the first state does not begin anew")
		}
		for bs := next(); !bs[0].Complete; bs = next() {
			if len(bs[0].Changes) == 0 || bs[0] != bs[1] || bs[0] != bs[2] {
				t.Fatal("a piece of the first state was made several times")
			}
		}
		ms[0].commit(tiers.Change{Path: "/a/1"})
		if bs := next(); bs[0] != bs[1] || bs[0] != bs[2] {
			t.Error("what all see was made several times")
		}
		ms[0].commit(tiers.Change{Path: "/a/2", ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: ann}}})
		if bs := next(); bs[0] == bs[1] || bs[0] != bs[2] || !bs[0].Changes[0].Deleted {
			t.Errorf("a secret: %+v", bs[0])
		}
	})
}

// TestNobodyReads: a tree without readers has nothing to do for them.
func TestNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ms, fs := grown(t, 10)
		for range 2 {
			r := feed(t, fs[0], tiers.FeedQuery{Path: "/"})
			for range 3 {
				if b, err := r.Next(t.Context()); err != nil || !b.Complete || time.Since(b.Fresh) > 0 {
					t.Fatal(b, err)
				}
			}
			r.Close()
			if _, err := r.Next(t.Context()); !errors.Is(err, tiers.ErrClosed) {
				t.Error(err)
			}
			time.Sleep((idleTicks + 2) * tickInterval)
			synctest.Wait()
			if ms[0].history.wake != nil || len(fs[0].streams) > 0 || fs[0].above.Len() > 0 {
				t.Error("it still listens")
			}
		}
	})
}

// TestBehind: a member that is behind what the reader has tells nothing before it has reached that.
func TestBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, ms, fs := grown(t, 10)
		ms[0].commit(tiers.Change{Path: "/a/1", Data: []byte("new")})
		var c tiertest.Copy
		if err := c.Follow(t.Context(), feed(t, fs[0], c.Query("/a", nil, false)), now); err != nil {
			t.Fatal(err)
		}
		r := feed(t, fs[1], c.Query("/a", nil, false))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if b, err := r.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(b, err)
		}
		if b, err := r.Next(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Fatal(b, err)
		}
		time.AfterFunc(time.Second, func() { ms[1].follow(len(*log)) })
		r = feed(t, fs[1], c.Query("/a", nil, false))
		c.Told = 0
		if err := c.Follow(t.Context(), r, now); err != nil || c.Told != 0 {
			t.Error(c.Told, err)
		}
	})
}

func TestBadQueries(t *testing.T) {
	f := feederOf(newToy(new([][]tiers.Change)))
	for _, q := range []tiers.FeedQuery{{Path: "a"}, {Path: "/a/"}, {Path: "/a", Have: make(tiers.Digest, 3)}} {
		if _, err := f.Feed(q); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("%+v: %v", q, err)
		}
	}
	r := feed(t, f, tiers.FeedQuery{Path: "", From: []byte("nonsense")})
	if b, err := r.Next(t.Context()); err != nil || len(b.Changes) != 1 {
		t.Error(b, err)
	}
	f.Close()
	if _, err := r.Next(t.Context()); !errors.Is(err, tiers.ErrClosed) {
		t.Error(err)
	}
	if _, err := f.Feed(tiers.FeedQuery{Path: "/"}); !errors.Is(err, tiers.ErrClosed) {
		t.Error(err)
	}
}
