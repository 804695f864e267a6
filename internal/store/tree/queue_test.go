package tree

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/tiers"
)

// naiveListFor derives the result of tiers.Query.Contender from all children.
func naiveListFor(children []string, name string) (names []string) {
	own, limit := locknames.Parse(name)
	for mode := locknames.Exclusive; mode <= locknames.Reader; mode++ {
		ahead := slices.DeleteFunc(bySequence(children), func(child string) bool {
			m, n := locknames.Parse(child)
			return m != mode || own != locknames.None && n >= limit
		})
		if len(ahead) > 0 {
			names = append(names, ahead[0], ahead[len(ahead)-1])
		}
	}
	if own != locknames.None && slices.Contains(children, name) {
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// bySequence returns the contenders among the children, in queue order.
func bySequence(children []string) []string {
	list := slices.DeleteFunc(slices.Clone(children), func(name string) bool {
		mode, _ := locknames.Parse(name)
		return mode == locknames.None
	})
	slices.SortFunc(list, func(a, b string) int {
		_, m := locknames.Parse(a)
		_, n := locknames.Parse(b)
		return int(m - n)
	})
	return list
}

type deletionLog []tiers.Event

func (l *deletionLog) Notify(ev tiers.Event) {
	if ev.Type == tiers.NodeDeleted {
		*l = append(*l, ev)
	}
}

// The transactions add and delete several children, and some are rolled back.
func TestQueueMatchesFullListing(t *testing.T) {
	rng, d, deletions := rand.New(rand.NewPCG(1, 2)), newLevel4Driver(t), new(deletionLog)
	d.must(0, createWithPath("/l", tiers.Persistent))
	d.Hub().Add("/l", tiers.ScopeRecursive, deletions)
	list := func(contender string) []string {
		v, err := d.Read(tiers.Query{Path: "/l", Want: tiers.WantChildren, Contender: contender})
		if err != nil {
			t.Fatal(err)
		}
		return v.Children
	}
	markers := []string{"__lock__", "-lock-", "latch-", "__rlock__", "__READ__", "__WRIT__", "other-"}
	for step := range 2000 {
		var ops []tiers.Op
		for all := list(""); len(ops) == 0 || rng.IntN(3) == 0; {
			if i := rng.IntN(30); i < len(all) {
				ops = append(ops, tiers.Op{Kind: tiers.OpDelete, Path: "/l/" + all[i], Version: -1})
			} else {
				ops = append(ops, lockRequest(fmt.Sprint("/l/", rng.IntN(99), markers[i%len(markers)])))
			}
		}
		if rng.IntN(8) == 0 {
			ops = append(ops, tiers.Op{Kind: tiers.OpCheck, Path: "/missing"})
		}
		*deletions = nil
		r, err := d.do(1, ops...)
		all := list("")
		for _, result := range r.Results {
			_, name := tiers.SplitPath(result.Path)
			if mode, _ := locknames.Parse(name); err != nil || mode == locknames.None {
				continue
			}
			if want := naiveListFor(all, name); !slices.Equal(*result.Queue, want) {
				t.Fatalf("step %d: Queue of %s = %q, want %q", step, name, *result.Queue, want)
			}
		}
		for _, ev := range *deletions {
			var want tiers.Zxid
			if mode, _ := locknames.Parse(ev.Path); mode != locknames.None && len(bySequence(all)) > 0 {
				want = d.znode("/l/" + bySequence(all)[0]).czxid
			}
			if ev.Head != want {
				t.Fatalf("step %d: Head after %s = %v, want %v", step, ev.Path, ev.Head, want)
			}
		}
		if step%100 == 99 { // a restored tree has no queues
			if err := d.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range append(slices.Clone(all), "end", fmt.Sprintf("gone-lock-%010d", step/2)) {
			if got, want := list(name), naiveListFor(all, name); !slices.Equal(got, want) {
				t.Fatalf("step %d: children for %s = %q, want %q", step, name, got, want)
			}
		}
	}
}

func TestLockRequestListsQueueOnlyWithReadPermission(t *testing.T) {
	d := newLevel4Driver(t)
	dir := createWithPath("/l", tiers.Persistent)
	dir.ACL = grantTo(tiers.PermCreate, tiers.Anyone)
	d.must(0, dir)
	if queue := d.must(1, lockRequest("/l/lock-")).Results[0].Queue; queue != nil {
		t.Errorf("Queue = %q, want nil", *queue)
	}
}

func TestEventNamesHeadOnlyIfItsRecipientsMayListTheQueue(t *testing.T) {
	alice := tiers.Identity{Scheme: "digest", ID: "alice:a"}
	bob := tiers.Identity{Scheme: "digest", ID: "bob:b"}
	network := tiers.Identity{Scheme: "ip", ID: "10.0.0.0/8"}
	allow := func(who ...tiers.Identity) (list []tiers.ACL) {
		for _, id := range who {
			list = append(list, tiers.ACL{Perms: tiers.PermAll, Who: id})
		}
		return list
	}
	for name, x := range map[string]struct {
		contenders, dir []tiers.ACL
		wantHead        bool
	}{
		"same ACL":         {allow(alice, network), allow(alice, network), true},
		"access granted":   {allow(alice), allow(bob, alice), true},
		"open directory":   {allow(alice), tiers.OpenACL, true},
		"identity revoked": {allow(alice, bob), allow(alice), false},
		"network revoked":  {allow(alice, network), allow(alice), false},
		"read revoked":     {allow(alice), grantTo(tiers.PermCreate|tiers.PermDelete, alice), false},
		"open contenders":  {tiers.OpenACL, allow(alice), false},
	} {
		t.Run(name, func(t *testing.T) {
			d, deletions := newLevel4Driver(t), new(deletionLog)
			d.must(0, createWithPath("/l", tiers.Persistent))
			d.Hub().Add("/l", tiers.ScopeRecursive, deletions)
			request := lockRequest("/l/lock-")
			request.ACL = x.contenders
			holder := d.must(1, request).Results[0].Path
			d.must(1, request)
			d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: holder, Version: tiers.AnyVersion},
				tiers.Op{Kind: tiers.OpSetACL, Path: "/l", ACL: x.dir, Version: tiers.AnyVersion})
			if head := (*deletions)[0].Head; (head != 0) != x.wantHead {
				t.Errorf("Head = %v, want it to be set: %v", head, x.wantHead)
			}
		})
	}
}

// BenchmarkQueue measures one acquisition and one release in queues of several lengths.
func BenchmarkQueue(b *testing.B) {
	for _, waiters := range []int{100, 1000, 10000} {
		b.Run(fmt.Sprint(waiters), func(b *testing.B) {
			tr, n := New(), uint64(0)
			tr.Raise(Level4)
			apply := func(op tiers.Op) string {
				n++
				r, err := tr.Apply(1, testOrigin, n, &tiers.Txn{Session: 1, Ops: []tiers.Op{op}})
				if err != nil {
					b.Fatal(err)
				}
				return r.Results[0].Path
			}
			apply(tiers.Op{Kind: tiers.OpOpenSession, Timeout: 1e9})
			var queue []string
			for range waiters {
				queue = append(queue, apply(lockRequest("/l/lock-")))
			}
			for b.Loop() {
				apply(tiers.Op{Kind: tiers.OpDelete, Path: queue[0], Version: tiers.AnyVersion})
				queue = append(queue[1:], apply(lockRequest("/l/lock-")))
			}
		})
	}
}
