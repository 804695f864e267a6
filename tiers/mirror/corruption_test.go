package mirror

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// lossy loses a part of a few batches.
type lossy struct {
	tiers.Feeder
	lose int // owned by the copy's goroutine
}

func (l *lossy) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := l.Feeder.Feed(q)
	return &losing{f, l}, err
}

type losing struct {
	tiers.Feed
	l *lossy
}

func (x *losing) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := x.Feed.Next(ctx)
	if err == nil && len(b.Changes) > 0 && x.l.lose > 0 {
		x.l.lose--
		b.Changes = b.Changes[1:]
	}
	return b, err
}

// A copy that is not what it should be is replaced, by what differs or by everything.
func TestDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStory(t)
		r := rand.New(rand.NewPCG(1, 1))
		m := New(Config{Source: &lossy{s.tree, 3}})
		defer m.Close()
		o := &seer{s: s, c: m.Keep("/a")}
		for range 200 {
			s.write(r)
			synctest.Wait()
			o.look()
		}
		<-time.After(5 * time.Second)
		if o.look(); o.last != len(s.states)-1 {
			t.Errorf("at state %d of %d", o.last, len(s.states))
		}
	})
}
