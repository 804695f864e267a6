package tiertest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// feeder returns a member's Feeder, or nil if it does not support change feeds.
func (e *env) feeder(member int) tiers.Feeder {
	if m := e.Members[member]; m.Feeder != nil {
		return m.Feeder
	}
	f, ok := e.Members[member].Tier.(tiers.Feeder)
	if !ok {
		return nil
	}
	// Open a trial change feed to find out whether feeds are supported. A wrapper has a Feed method
	// even if the tier that it wraps does not.
	feed, err := f.Feed(tiers.FeedQuery{Path: "/tiertest-feed-probe"})
	if errors.Is(err, tiers.ErrContract) {
		return nil
	}
	if err == nil {
		feed.Close()
	}
	return f
}

// feed opens a change feed on a member, and closes it when the test ends.
func (e *env) feed(member int, q tiers.FeedQuery) tiers.Feed {
	e.Helper()
	f, err := e.feeder(member).Feed(q)
	if err != nil {
		e.Fatalf("open the change feed of %s: %v", q.Path, err)
	}
	e.Cleanup(f.Close)
	return f
}

// state returns the znodes at and below path that the caller may read on a member.
func (e *env) state(member int, path string, caller []tiers.Identity) map[string]tiers.Change {
	e.Helper()
	all := make(map[string]tiers.Change)
	for todo := []string{path}; len(todo) > 0; {
		path := todo[0]
		todo = todo[1:]
		// Use a fresh read, so that the result includes the test's own writes.
		q := tiers.Query{Path: path, Want: tiers.WantChildren, Caller: super, Fresh: true}
		list, err := e.readAt(member, q)
		if err != nil {
			continue
		}
		for _, name := range list.Children {
			todo = append(todo, strings.TrimSuffix(path, "/")+"/"+name)
		}
		q.Caller, q.Want = caller, tiers.WantData
		if v, err := e.readAt(member, q); err == nil {
			q.Want = tiers.WantACL
			list, _ := e.readAt(member, q)
			all[path] = tiers.Change{Path: path, Stat: v.Stat, Data: v.Data, ACL: list.ACL}
		}
	}
	return all
}

func sameZnode(a, b tiers.Change) bool {
	return a.Path == b.Path && a.Stat == b.Stat && string(a.Data) == string(b.Data) &&
		slices.Equal(a.ACL, b.ACL)
}

// awaitConvergence applies batches from f until the copy matches the result of reading the member
// directly.
func (e *env) awaitConvergence(
	c *Copy, f tiers.Feed, member int, path string, caller []tiers.Identity,
) {
	e.Helper()
	var want map[string]tiers.Change
	err := c.Follow(e.ctx, f, func() bool {
		want = e.state(member, path, caller)
		return maps.EqualFunc(c.Znodes, want, sameZnode)
	})
	if err != nil {
		e.Fatalf("%v: the feed's cache has %v, but the member has %v", err, c.Znodes, want)
	}
}

// number returns the data of a cached znode as an integer, or -1 if the znode is not in the copy.
func (c *Copy) number(path string) int {
	z, ok := c.Znodes[path]
	if !ok {
		return -1
	}
	n, _ := strconv.Atoi(string(z.Data))
	return n
}

// checkFeedDuringWrites reads a change feed while a writer runs concurrently, until the stop
// condition is true. It runs the given check after each complete batch.
func (e *env) checkFeedDuringWrites(
	write func(), done func(*Copy) bool, check func(*Copy) error,
) {
	e.Helper()
	var c Copy
	f := e.feed(0, c.Query(e.base, nil, false))
	var reading sync.WaitGroup
	reading.Go(func() {
		err := c.Follow(e.ctx, f, func() bool {
			if err := check(&c); err != nil {
				e.Error(err)
				return true
			}
			return done(&c)
		})
		if err != nil {
			e.Error(err)
		}
	})
	write()
	reading.Wait()
}

// populate creates path and the given number of znodes below it.
func (e *env) populate(path string, znodes int) {
	e.Helper()
	e.do(create(path, nil, tiers.Persistent))
	for i := range znodes {
		e.do(create(fmt.Sprint(path, "/", i), []byte("0"), tiers.Persistent))
	}
}

// requireFeeder wraps a test so that it is skipped for tiers without change feeds.
func requireFeeder(run func(*env)) func(*env) {
	return func(e *env) {
		if e.feeder(0) != nil {
			run(e)
		}
	}
}

var feeds = []test{
	{name: "FeedDeliversInitialState", run: requireFeeder(func(e *env) {
		e.populate(e.path("a"), 3)
		e.populate(e.path("a/1/b"), 2)
		for _, p := range []string{e.base, e.path("a"), e.path("a/1/b/0"), e.path("nothing")} {
			var c Copy
			e.awaitConvergence(&c, e.feed(0, c.Query(p, nil, false)), 0, p, nil)
		}
	})},
	{name: "FeedPreservesWriteOrder", run: requireFeeder(func(e *env) {
		const writes = 100
		a, b := e.path("a"), e.path("b")
		e.do(create(a, []byte("0"), tiers.Persistent))
		e.do(create(b, []byte("0"), tiers.Persistent))
		e.checkFeedDuringWrites(func() {
			for i := range writes {
				e.do(set(a, strconv.Itoa(i+1), anyVersion))
				e.do(set(b, strconv.Itoa(i+1), anyVersion))
			}
		}, func(c *Copy) bool { return c.number(b) == writes }, func(c *Copy) error {
			if ahead := c.number(a) - c.number(b); ahead < 0 || ahead > 1 {
				return fmt.Errorf("the feed is inconsistent: the copy has %d together with the later write %d",
					c.number(a), c.number(b))
			}
			return nil
		})
	})},
	{name: "FeedDeliversTxnsAtomically", run: requireFeeder(func(e *env) {
		if !e.contract.Multi {
			return
		}
		const txns = 100
		a, b, odd := e.path("a"), e.path("b"), e.path("odd")
		e.do(create(a, []byte("0"), tiers.Persistent), create(b, []byte("0"), tiers.Persistent))
		e.checkFeedDuringWrites(func() {
			for i := 1; i <= txns; i++ {
				third := create(odd, nil, tiers.Persistent)
				if i%2 == 0 {
					third = remove(odd, anyVersion)
				}
				e.do(set(a, strconv.Itoa(i), anyVersion), third, set(b, strconv.Itoa(i), anyVersion))
			}
		}, func(c *Copy) bool { return c.number(a) == txns }, func(c *Copy) error {
			if n := c.number(a); n != c.number(b) || n%2 == 1 != (c.number(odd) >= 0) {
				return fmt.Errorf("the feed exposed part of a transaction: a = %d, b = %d, odd = %d",
					n, c.number(b), c.number(odd))
			}
			return nil
		})
	})},
	{name: "FeedDeliversDeletions", run: requireFeeder(func(e *env) {
		e.populate(e.path("a"), 3)
		e.populate(e.path("b"), 1)
		var c Copy
		f := e.feed(0, c.Query(e.base, nil, false))
		e.awaitConvergence(&c, f, 0, e.base, nil)
		for i := range 3 {
			e.do(remove(fmt.Sprint(e.path("a"), "/", i), anyVersion))
		}
		e.do(remove(e.path("a"), anyVersion))
		e.awaitConvergence(&c, f, 0, e.base, nil)
		f.Close()
		e.do(remove(e.path("b/0"), anyVersion))
		e.do(remove(e.path("b"), anyVersion))
		e.do(create(e.path("b"), []byte("another"), tiers.Persistent))
		e.awaitConvergence(&c, e.feed(0, c.Query(e.base, nil, false)), 0, e.base, nil)
	})},
	{name: "FeedRemovesEphemeralsOfClosedSession", run: requireFeeder(func(e *env) {
		if !e.contract.Ephemeral {
			return
		}
		s := e.session(0)
		s.do(create(e.path("e"), []byte("1"), tiers.Ephemeral))
		var c Copy
		f := e.feed(0, c.Query(e.base, nil, false))
		e.awaitConvergence(&c, f, 0, e.base, nil)
		s.close()
		e.awaitConvergence(&c, f, 0, e.base, nil)
		if len(c.Znodes) != 1 {
			e.Errorf("the closed session's ephemeral znodes remain in the feed: %v", c.Znodes)
		}
	})},
	{name: "FeedIsFilteredByACL", run: requireFeeder(func(e *env) {
		if !e.contract.ACLs {
			return
		}
		e.populate(e.path("a"), 3)
		callers := [][]tiers.Identity{nil, bob, eve, super}
		cs, fs := make([]Copy, len(callers)), make([]tiers.Feed, len(callers))
		for i, caller := range callers {
			fs[i] = e.feed(0, cs[i].Query(e.base, caller, false))
		}
		all := func() {
			e.Helper()
			for i, caller := range callers {
				e.awaitConvergence(&cs[i], fs[i], 0, e.base, caller)
				var late Copy
				e.awaitConvergence(&late, e.feed(0, late.Query(e.base, caller, false)), 0, e.base,
					caller)
			}
		}
		all()
		for _, list := range [][]tiers.ACL{
			forBob(tiers.PermAll, 0), forBob(tiers.PermAll, tiers.PermRead),
			forBob(tiers.PermRead, 0), tiers.OpenACL,
		} {
			for _, name := range []string{"a/1", "a"} {
				change := one(setACL(e.path(name), list, anyVersion))
				if _, err := e.try(tiers.Txn{Caller: super, Ops: change}); err != nil {
					e.Fatal(err)
				}
				all()
			}
		}
	})},
	{name: "FeedResumesFromPosition", run: requireFeeder(func(e *env) {
		e.populate(e.path("a"), 200)
		var c Copy
		f := e.feed(0, c.Query(e.base, nil, false))
		e.awaitConvergence(&c, f, 0, e.base, nil)
		for range 3 {
			f.Close()
			e.do(set(e.path("a/7"), "new", anyVersion))
			e.do(remove(e.path("a/8"), anyVersion))
			e.do(create(e.path("a/8"), nil, tiers.Persistent))
			c.Told, c.Paths = 0, make(map[string]bool)
			f = e.feed(0, c.Query(e.base, nil, false))
			e.awaitConvergence(&c, f, 0, e.base, nil)
			// The resumed feed must report only the two changed znodes and their parent, which
			// changes twice. A cache that is fed by another cache may lag and report each step
			// separately.
			if len(c.Paths) > 3 || c.Told > 5 {
				e.Errorf("the feed reported %v in %d changes, want at most 3 paths in 5 changes",
					c.Paths, c.Told)
			}
		}
	})},
	{name: "FeedRepairsCacheByDigest", run: requireFeeder(func(e *env) {
		const znodes = 500
		// A feed may compare digests with a recent listing of about the same size, and then resends
		// the buckets that have changed since. The first feed therefore starts on the empty
		// subtree, and not on a cache that lacks only the last few znodes.
		var c Copy
		first := e.feed(0, c.Query(e.base, nil, false))
		e.awaitConvergence(&c, first, 0, e.base, nil)
		e.populate(e.path("a"), znodes)
		e.awaitConvergence(&c, first, 0, e.base, nil)
		for i, corrupt := range []func(){
			func() {},
			func() { delete(c.Znodes, e.path("a/3")) },
			func() { c.Znodes[e.path("more")] = tiers.Change{Path: e.path("more")} },
			func() { c.Znodes[e.path("a/7")] = tiers.Change{Path: e.path("a/7")} },
			func() { c.Znodes = nil },
		} {
			corrupt()
			limit := znodes / 4
			switch {
			case i == 0:
				limit = 0
			case c.Znodes == nil:
				limit = znodes + 2
			}
			c.Told = 0
			e.awaitConvergence(&c, e.feed(0, c.Query(e.base, nil, true)), 0, e.base, nil)
			if c.Told > limit {
				e.Errorf("the feed resent %d znodes to repair corruption case %d, want at most %d",
					c.Told, i, limit)
			}
		}
	})},
	{name: "FeedCoalescesChangesForSlowReader", run: requireFeeder(func(e *env) {
		const writes, znodes = 2000, 5
		e.populate(e.path("a"), znodes)
		var c Copy
		f := e.feed(0, c.Query(e.base, nil, false))
		e.awaitConvergence(&c, f, 0, e.base, nil)
		c.Told = 0
		for i := range writes {
			e.do(set(fmt.Sprint(e.path("a"), "/", i%znodes), strconv.Itoa(i), anyVersion))
		}
		e.awaitConvergence(&c, f, 0, e.base, nil)
		if c.Told > writes/2 {
			e.Errorf("after %d writes to %d znodes, the feed delivered %d changes, want at most %d",
				writes, znodes, c.Told, writes/2)
		}
	})},
	{name: "FeedFailsOnCancelCloseAndInvalidQuery", run: requireFeeder(func(e *env) {
		f := e.feed(0, tiers.FeedQuery{Path: e.base})
		ctx, cancel := context.WithCancel(e.ctx)
		cancel()
		// Drain the feed's available batches until it reports the canceled context.
		for err := error(nil); !errors.Is(err, context.Canceled); {
			if _, err = f.Next(ctx); err != nil && !errors.Is(err, context.Canceled) {
				e.Fatalf("unexpected feed result with a canceled context: %v", err)
			}
		}
		time.AfterFunc(time.Millisecond, f.Close)
		for err := error(nil); !errors.Is(err, tiers.ErrClosed); {
			if _, err = f.Next(e.ctx); err != nil && !errors.Is(err, tiers.ErrClosed) {
				e.Fatalf("Close did not end the change feed: %v", err)
			}
		}
		for _, q := range []tiers.FeedQuery{
			{Path: "a"}, {Path: e.base + "/"}, {Path: e.base, Have: make(tiers.Digest, 3)},
		} {
			f, err := e.feeder(0).Feed(q)
			if err == nil { // the error may be reported by Next rather than by Feed
				_, err = f.Next(e.ctx)
				f.Close()
			}
			if !errors.Is(err, tiers.ErrBadArguments) {
				e.Errorf("feed of %q with %d digest buckets = %v, want ErrBadArguments",
					q.Path, len(q.Have), err)
			}
		}
	})},
	{name: "FeedResumesOnAnotherMember", members: 3, run: requireFeeder(func(e *env) {
		const znodes = 300
		e.populate(e.path("a"), znodes)
		var c Copy
		e.expectOnAllMembers(e.path("a/299"), "0")
		e.awaitConvergence(&c, e.feed(0, c.Query(e.base, nil, false)), 0, e.base, nil)
		for i := range 6 {
			p, data := fmt.Sprint(e.path("a"), "/", i), fmt.Sprint("by ", i)
			e.doAt(i%3, 0, set(p, data, anyVersion))
			e.expectOnAllMembers(p, data)
			c.Told = 0
			at := (i + 1) % 3
			e.awaitConvergence(&c, e.feed(at, c.Query(e.base, nil, false)), at, e.base, nil)
			limit := znodes / 4
			if e.contract.ReplicatedZxids {
				limit = 1
			}
			if c.Told > limit {
				e.Errorf("another member's feed resent %d znodes after one change, want at most %d",
					c.Told, limit)
			}
		}
	})},
	{name: "FeedNeverOverstatesFreshness", members: 3, run: requireFeeder(func(e *env) {
		p := e.path("a")
		e.do(create(p, []byte("0"), tiers.Persistent))
		e.expectOnAllMembers(p, "0")
		var mu sync.Mutex
		var acknowledged []time.Time // acknowledgment time of each write; guarded by mu
		const writes = 50
		e.checkFeedDuringWrites(func() {
			for i := range writes {
				e.doAt(i%3, 0, set(p, strconv.Itoa(i+1), anyVersion))
				mu.Lock()
				acknowledged = append(acknowledged, time.Now())
				mu.Unlock()
				e.expectOnAllMembers(p, strconv.Itoa(i+1))
			}
		}, func(c *Copy) bool { return c.number(p) == writes }, func(c *Copy) error {
			mu.Lock()
			defer mu.Unlock()
			if n := c.number(p); n < len(acknowledged) && acknowledged[n].Before(c.Fresh) {
				return fmt.Errorf("the copy lacks write %d, acknowledged %v before the batch's Fresh time",
					n+1,
					c.Fresh.Sub(acknowledged[n]))
			}
			return nil
		})
	})},
}
