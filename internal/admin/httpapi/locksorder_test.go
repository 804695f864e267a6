package httpapi

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api"
)

func TestShardLocksDoNotHideOtherLocks(t *testing.T) {
	t.Parallel()
	// locks returns n locks below dir. If wait is positive, each has a waiter of that age.
	locks := func(dir string, n int, wait time.Duration) (all []api.Lock) {
		for i := range n {
			l := api.Lock{Path: fmt.Sprintf("%s/%d", dir, i)}
			if wait > 0 {
				l.Waiting = []api.Claimant{{Since: time.Unix(0, 0).Add(-wait)}}
			}
			all = append(all, l)
		}
		return all
	}
	for name, c := range map[string]struct {
		locks []api.Lock
		want  map[string]int // the listed locks by directory
		first string
	}{
		"idle shards": {
			slices.Concat(locks("/a/shards", 256, 0), locks("/z", 90, 0)),
			map[string]int{"/a/shards": 10, "/z": 90}, "/z/0",
		},
		"contended shards": {
			slices.Concat(locks("/a/shards", 256, time.Hour), locks("/y", 2, time.Second),
				locks("/z", 3, 0)),
			map[string]int{"/a/shards": 95, "/y": 2, "/z": 3}, "/a/shards/0",
		},
		"contended shards beside many idle locks": {
			slices.Concat(locks("/a/shards", 20, time.Hour), locks("/z", 200, 0)),
			map[string]int{"/a/shards": maxShardWaits, "/z": maxLocks - maxShardWaits}, "/a/shards/0",
		},
		"two groups": {
			slices.Concat(locks("/a/shards", 256, 0), locks("/b/shards", 8, 0)),
			map[string]int{"/a/shards": 92, "/b/shards": 8}, "/a/shards/0",
		},
		"other locks below a directory named shards": {
			slices.Concat(locks("/a/shards", 256, 0), locks("/shards/jobs", 70, 0)),
			map[string]int{"/a/shards": 30, "/shards/jobs": 70}, "/shards/jobs/0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			slices.SortStableFunc(c.locks, compareLocks)
			list := lockQuery{Limit: maxLocks}.selectFrom(&lockSurvey{locks: c.locks})
			got := make(map[string]int)
			for _, l := range list.Locks {
				got[path.Dir(l.Path)]++
			}
			if !maps.Equal(got, c.want) {
				t.Errorf("listed locks by directory = %v, want %v", got, c.want)
			}
			if list.Locks[0].Path != c.first {
				t.Errorf("first lock = %s, want %s", list.Locks[0].Path, c.first)
			}
			if !slices.IsSortedFunc(list.Locks, compareLocks) {
				t.Error("the truncated list is not sorted")
			}
			if list.Count != len(c.locks) {
				t.Errorf("count = %d, want %d", list.Count, len(c.locks))
			}
		})
	}
}
