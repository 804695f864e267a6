package tree

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func deletionOf(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

func TestZnodeChurnDoesNotEvictVersionHistoryOfOtherZnodes(t *testing.T) {
	job := strings.Repeat("j", 1000)
	for name, churn := range map[string]func(id string) []tiers.Op{
		"deleted siblings": func(id string) []tiers.Op {
			return []tiers.Op{put("/c/"+id, job), deletionOf("/c/" + id)}
		},
		"deleted subtree": func(id string) []tiers.Op {
			return []tiers.Op{put("/c/jobs/"+id, job), deletionOf("/c/jobs/" + id)}
		},
		"live subtree": func(id string) []tiers.Op {
			dir := "/c/jobs/" + id
			return []tiers.Op{createWithPath(dir, 0), put(dir+"/state", job),
				overwrite(dir+"/state", "")}
		},
	} {
		// Level 1 must keep the eviction order of release 0.2.0.
		for level, want := range map[Level]bool{1: false, NewestLevel: true} {
			d := newDriver(t)
			d.Raise(level)
			d.SetHistory(&History{Room: 100_000, Rules: []HistoryRule{{Prefix: "/c", Versions: 9}}})
			d.must(0, createWithPath("/c", 0), createWithPath("/c/jobs", 0), put("/c/doc", job+job),
				put("/c/old", "old"))
			d.must(0, overwrite("/c/doc", "typo"), deletionOf("/c/old"))
			for i := range 200 {
				d.must(0, churn(fmt.Sprint(i))...)
			}
			if kept := len(d.revisions("/c/doc")) == 2 &&
				len(d.revisions("/c/old")) == 2; kept != want {
				t.Errorf("%s at level %d: kept = %v, want %v", name, level, kept, want)
			}
		}
	}
}

func TestHistoryEvictionIsIndependentOfSnapshots(t *testing.T) {
	const room = 30_000
	d, r := newHistoryDriver(t, 10, room, 0), rand.New(rand.NewPCG(1, 1))
	var dirs []string
	for dir := "/c"; len(dirs) < maxUsageDepth+2; dir += "/d" {
		d.must(0, createWithPath(dir, 0))
		dirs = append(dirs, dir)
	}
	for range 10 {
		twin := d.reloaded()
		for range 200 {
			path := fmt.Sprint(dirs[r.IntN(len(dirs))], "/", r.IntN(10))
			value := strings.Repeat(fmt.Sprint(r.IntN(10)), 200*r.IntN(4))
			op := put(path, value)
			if d.exists(path) {
				op = []tiers.Op{overwrite(path, value), deletionOf(path)}[r.IntN(2)]
			}
			d.must(0, op)
			twin.must(0, op)
		}
		if s := &d.pasts; s.bytes > room || s.live.bytes()+s.deleted.bytes() != s.bytes {
			t.Fatalf("%d live and %d deleted bytes, %d in total; want their sum, at most %d",
				s.live.bytes(), s.deleted.bytes(), s.bytes, room)
		}
		if !bytes.Equal(snapshotOf(t, d.Tree), snapshotOf(t, twin.Tree)) {
			t.Fatal("a member that loaded a snapshot evicted other versions")
		}
	}
}
