package feed

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

var feedSeeds = flag.Uint64("feed.seeds", 5,
	"the number of seeds that TestFeedsDeliverLogPrefixes runs")

// Readers with different paths and identities switch between members at different positions of one
// log. Every complete cache must equal the state after some prefix of that log.
func TestFeedsDeliverLogPrefixes(t *testing.T) {
	for seed := range *feedSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { checkLogPrefixes(t, seed) })
		})
	}
}

func checkLogPrefixes(t *testing.T, seed uint64) {
	const commits = 700
	rnd := rand.New(rand.NewPCG(seed, 1))
	var log [][]tiers.Change
	states := []map[string]tiers.Change{}
	writer := newFakeTree(&log)
	states = append(states, maps.Clone(writer.znodes))
	for range commits {
		writer.commit(randomTxn(rnd)...)
		states = append(states, maps.Clone(writer.znodes))
	}
	members := []*fakeTree{newFakeTree(&log), newFakeTree(&log), newFakeTree(&log)}
	feeders := make([]*Feeder, len(members))
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	for i, m := range members {
		feeders[i] = feederOf(m)
		defer feeders[i].Close()
		pace := rand.New(rand.NewPCG(seed, uint64(i)+100))
		work.Go(func() {
			for n := 0; n < commits; {
				n = min(n+1+pace.IntN(30)*pace.IntN(2), commits)
				m.follow(n)
				time.Sleep(time.Duration(pace.IntN(10)*pace.IntN(200)) * time.Millisecond / 100)
			}
		})
	}
	for i := range 12 {
		r := &checkingReader{
			Rand: rand.New(rand.NewPCG(seed, uint64(i)+200)), T: t, states: states, feeders: feeders,
			path: []string{"/", "/1", "/2/3", "/nowhere"}[i%4],
		}
		if i%3 > 0 {
			r.caller = []tiers.Identity{{Scheme: "ip", ID: "10.0.0.1"}, ann}[:i%3]
		}
		work.Go(func() { r.read(ctx, commits) })
	}
	work.Wait()
	cancel()
}

// checkingReader follows a path at random members, at a random pace, and checks its cache.
type checkingReader struct {
	*rand.Rand
	*testing.T
	states  []map[string]tiers.Change
	feeders []*Feeder
	path    string
	caller  []tiers.Identity
	copy    tiertest.Copy
	last    uint64
}

func (r *checkingReader) read(ctx context.Context, to uint64) {
	for r.last < to {
		if r.IntN(20) == 0 {
			r.copy = tiertest.Copy{}
		}
		q := r.copy.Query(r.path, r.caller, r.IntN(4) == 0)
		f, err := r.feeders[r.IntN(len(r.feeders))].Feed(q)
		if err != nil {
			r.Error(err)
			return
		}
		if len(q.From) == 0 {
			r.last = 0 // another member may be behind
		}
		for range 1 + r.IntN(100) {
			if err := r.next(ctx, f); err != nil {
				if !errors.Is(err, tiers.ErrUnavailable) {
					r.Errorf("%s: %v", r.path, err)
					return
				}
				break
			}
		}
		f.Close()
	}
}

func (r *checkingReader) next(ctx context.Context, f tiers.Feed) error {
	time.Sleep(time.Duration(r.IntN(10)*r.IntN(100)) * time.Millisecond / 10)
	b, err := f.Next(ctx)
	if err == nil {
		err = r.copy.Take(b)
	}
	if err != nil || !b.Complete {
		return err
	}
	at := binary.BigEndian.Uint64(b.At[8:])
	if at < r.last {
		return fmt.Errorf("position decreased from %d to %d", r.last, at)
	}
	r.last = at
	want, whole := make(map[string]tiers.Change), true
	for path, z := range r.states[at] {
		if !tiers.AtOrBelow(path, r.path) {
			continue
		}
		if class := newClass("", z.ACL); class.visibility(r.caller) != hidden {
			want[path] = class.redact(z, class.visibility(r.caller))
		} else {
			whole = false
		}
	}
	if b.Whole != whole {
		return fmt.Errorf("at %d: Whole = %v, want %v", at, b.Whole, whole)
	}
	same := maps.EqualFunc(r.copy.Znodes, want, func(a, b tiers.Change) bool {
		return a.Stat == b.Stat && string(a.Data) == string(b.Data) &&
			fmt.Sprint(a.ACL) == fmt.Sprint(b.ACL)
	})
	if !same {
		return fmt.Errorf("at %d: cache = %v, want %v", at, r.copy.Znodes, want)
	}
	return nil
}
