package mirror

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// store has a piece of a kilobyte at any path, and takes a second to find it.
type store struct {
	tiers.Tier
	mu    sync.Mutex
	reads int
}

func (s *store) Read(context.Context, tiers.Query) (tiers.View, error) {
	s.mu.Lock()
	s.reads++
	s.mu.Unlock()
	<-time.After(time.Second)
	return tiers.View{Data: make([]byte, 1000)}, nil
}

func TestPieces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := new(store)
		m := New(Config{})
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
						if v, err := p.read(t.Context(), fmt.Sprint(i)); err != nil || len(v.Data) != 1000 {
							t.Errorf("%d: %v", i, err)
						}
					})
				}
			}
			work.Wait()
			if s.reads != want {
				t.Errorf("%v: %d reads, want %d", paths, s.reads, want)
			}
		}
		reads(2, 1, 2)
		reads(0, 1, 2)
		for i := range 30 {
			reads(1, 10+i)
		}
		reads(1, 2, 39) // the oldest have gone, and the latest are there
		size := func() (bytes int64, answers int) {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.bytes, len(p.byPath)
		}
		if bytes, _ := size(); bytes > 20_000 || bytes < 10_000 {
			t.Errorf("%d bytes", bytes)
		}
		<-time.After(2 * chunkIdleTime)
		if bytes, answers := size(); bytes != 0 || answers != 0 {
			t.Errorf("%d bytes stay for ever", bytes)
		}
		reads(1, 2)
	})
}
