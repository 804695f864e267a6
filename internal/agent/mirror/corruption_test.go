package mirror

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// lossySource drops one change from each of the first few batches.
type lossySource struct {
	tiers.Feeder
	lose int // batches left to corrupt; owned by the cache's goroutine
}

func (l *lossySource) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := l.Feeder.Feed(q)
	return &lossyFeed{f, l}, err
}

type lossyFeed struct {
	tiers.Feed
	l *lossySource
}

func (x *lossyFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := x.Feed.Next(ctx)
	if err == nil && len(b.Changes) > 0 && x.l.lose > 0 {
		x.l.lose--
		b.Changes = b.Changes[1:]
	}
	return b, err
}

func TestCacheRepairsItselfAfterLostChanges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newRecordedTree(t)
		r := rand.New(rand.NewPCG(1, 1))
		m := New(feedsOf(&lossySource{s.tree, 3}), Options{})
		defer m.Close()
		o := &cacheChecker{s: s, c: m.Keep("/a")}
		for range 200 {
			s.write(r)
			synctest.Wait()
			o.check()
		}
		<-time.After(5 * time.Second)
		if o.check(); o.last != len(s.states)-1 {
			t.Errorf("cache is at state %d of %d, want the last", o.last, len(s.states))
		}
	})
}
