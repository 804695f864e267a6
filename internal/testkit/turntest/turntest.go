// Package turntest makes a node busy, so that tests can observe the work that waits for a turn.
package turntest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

// Occupy takes all slots of an idle pool, until release is called or the test ends. It adds one to
// the pool's count of delayed work.
func Occupy(t testing.TB, p *turns.Pool) (release func()) {
	var held []turns.Turn
	delayed := p.Stats().Delayed
	for p.Stats().Delayed == delayed {
		ctx, cancel := context.WithTimeout(turns.WithQueue(t.Context(), p.NewQueue()), time.Millisecond)
		turn, _ := turns.ForRead(ctx, &tiers.Query{Want: tiers.WantSubtree}) // the last one times out
		cancel()
		held = append(held, turn)
	}
	release = sync.OnceFunc(func() {
		for i := range held {
			held[i].End()
		}
	})
	t.Cleanup(release)
	return release
}
