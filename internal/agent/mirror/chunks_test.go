package mirror

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// slowChunkTier returns a 1,000-byte chunk for any path after one second.
type slowChunkTier struct {
	tiers.Tier
	mu    sync.Mutex
	reads int
}

func (s *slowChunkTier) Read(context.Context, tiers.Query) (tiers.View, error) {
	s.mu.Lock()
	s.reads++
	s.mu.Unlock()
	<-time.After(time.Second)
	return tiers.View{Data: make([]byte, 1000)}, nil
}

func TestChunkCacheCoalescesReadsAndEvicts(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		s := new(slowChunkTier)
		m := New(feedsOf(nil), Options{})
		defer m.Close()
		var p chunkCache
		p.init(s, 20_000, m)
		defer p.close()
		reads := func(want int, paths ...int) {
			t.Helper()
			s.reads = 0
			var work sync.WaitGroup
			for _, i := range paths {
				for range 3 {
					work.Go(func() {
						if v, err := p.read(t.Context(), fmt.Sprint(i)); err != nil ||
							len(v.Data) != 1000 {
							t.Errorf("read(%d) = %v, want 1000 bytes", i, err)
						}
					})
				}
			}
			work.Wait()
			if s.reads != want {
				t.Errorf("chunks %v: %d upstream reads, want %d", paths, s.reads, want)
			}
		}
		reads(2, 1, 2)
		reads(0, 1, 2)
		for i := range 30 {
			reads(1, 10+i)
		}
		reads(1, 2, 39) // chunk 2 was evicted; chunk 39 is cached
		size := func() (bytes int64, entries int) {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.bytes, len(p.byPath)
		}
		if bytes, _ := size(); bytes > 20_000 || bytes < 10_000 {
			t.Errorf("cache size = %d, want 10000 to 20000", bytes)
		}
		<-time.After(2 * chunkIdleTime)
		if bytes, entries := size(); bytes != 0 || entries != 0 {
			t.Errorf("cache size after the idle time = %d, want 0", bytes)
		}
		reads(1, 2)
	})
}
