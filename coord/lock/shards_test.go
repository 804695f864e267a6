package lock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// ownershipLog records the owners of all shards, and a history that checks for overlapping grants.
type ownershipLog struct {
	rec *history.Recorder

	mu     sync.Mutex
	open   map[*holding]func() // guarded by mu
	grants int                 // guarded by mu
}

type holding struct {
	ctx    context.Context
	client string
	shard  int
}

func newOwnershipLog() *ownershipLog {
	return &ownershipLog{rec: history.New(), open: make(map[*holding]func())}
}

// own returns a Primary callback that keeps each shard until it is revoked or timeout elapses.
func (l *ownershipLog) own(
	client string, timeout func() time.Duration,
) func(context.Context, int, int64, func()) {
	return func(ctx context.Context, shard int, token int64, ready func()) {
		h := &holding{ctx, client, shard}
		l.mu.Lock()
		// First end the grants whose contexts are canceled, because their callbacks may not have
		// been scheduled since.
		for other, endGrant := range l.open {
			if other.ctx.Err() != nil {
				endGrant()
				delete(l.open, other)
			}
		}
		if ctx.Err() == nil {
			l.open[h] = l.rec.Grant(fmt.Sprint("shard ", shard), client, token)
			l.grants++
		}
		l.mu.Unlock()
		ready()
		select {
		case <-ctx.Done():
		case <-time.After(timeout()):
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if endGrant := l.open[h]; endGrant != nil {
			endGrant()
			delete(l.open, h)
		}
	}
}

func forever() time.Duration { return 1 << 60 }

// owned returns the current shards of each client.
func (l *ownershipLog) owned() map[string][]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make(map[string][]int)
	for h := range l.open {
		if h.ctx.Err() == nil {
			all[h.client] = append(all[h.client], h.shard)
		}
	}
	for _, shards := range all {
		slices.Sort(shards)
	}
	return all
}

// join runs an instance in the background. leave closes it, or cancels its Join, and waits for that.
func (l *ownershipLog) join(
	t *testing.T, m *member, client string, cfg shard.Config, timeout func() time.Duration,
) (leave func()) {
	cfg.Name, cfg.Primary = client, l.own(client, timeout)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		instance, err := shard.Join(ctx, m, path, cfg)
		if err == nil {
			<-ctx.Done()
			err = instance.Close()
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("%s: Join and Close = %v, want nil", client, err)
		}
	}()
	return func() { cancel(); <-done }
}

// withFeed adds the change feed that a wrapper of the tier hides.
type withFeed struct {
	tiers.Tier
	tiers.Feeder
}

func shardQueues(count int) []string {
	dirs := []string{path + "/instances", path + "/shard-coordinator"}
	for i := range count {
		dirs = append(dirs, fmt.Sprint(path, "/shards/", i))
	}
	return dirs
}

// Package shard grants ownership with mutexes. Responses are lost, sessions expire, instances leave
// and rejoin, and callbacks return early. No shard has two primaries, and tokens increase. After the
// faults, the assignment is complete, balanced and stable.
func TestShardsHaveAtMostOneOwnerUnderRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "grants")
	const count = 7
	eachSeed(t, 9, func(t *testing.T, seed uint64) {
		cfg := shard.Config{Spec: shard.Spec{Shards: count},
			RestartGrace: time.Duration(seed%3) * 10 * time.Second}
		withCluster(t, func(t *testing.T, c *cluster) {
			l := newOwnershipLog()
			var wg sync.WaitGroup
			recovered := make(chan struct{})
			for i := range uint64(4) {
				m := c.partitionableMember()
				m.Backend = withFeed{newLossy(m.Backend, seed, i), c.Tier}
				defer m.Leave()
				rng := rand.New(rand.NewPCG(seed, 100+i))
				pause := func(maxMillis int) { <-time.After(time.Duration(rng.IntN(maxMillis)) * time.Millisecond) }
				name := fmt.Sprint("m", i)
				wg.Go(func() {
					for range 8 {
						leave := l.join(t, m, name, cfg,
							func() time.Duration { return rand.N(30 * time.Second) })
						for range 3 {
							m.renewals.setPartitioned(rng.IntN(3) == 0)
							pause(15_000)
						}
						leave()
					}
					m.renewals.setPartitioned(false)
					leave := l.join(t, m, name, cfg, forever)
					<-recovered
					leave()
				})
			}
			<-time.After(20 * time.Minute)
			before := l.owned()
			all := 0
			for name, shards := range before {
				if all += len(shards); len(shards) < 1 || len(shards) > 2 {
					longtest.Livenessf(t, "%s owns %v, want 1 or 2 shards", name, shards)
				}
			}
			if all != count {
				longtest.Livenessf(t, "after the faults, owned shards = %v, want all assigned", before)
			}
			<-time.After(5 * time.Minute)
			if now := l.owned(); fmt.Sprint(now) != fmt.Sprint(before) {
				longtest.Livenessf(t, "without faults, owned shards changed from %v to %v", before, now)
			}
			l.mu.Lock()
			checked.Add("grants", l.grants)
			if l.grants < 50 {
				longtest.Livenessf(t, "%d grants, want at least 50", l.grants)
			}
			l.mu.Unlock()
			close(recovered)
			wg.Wait()
			<-time.After(time.Minute)
			expectCleanup(t, c, shardQueues(count)...)
			if err := l.rec.Check(history.Options{}); err != nil {
				t.Error(err)
			}
		})
	})
}
