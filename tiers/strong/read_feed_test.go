package strong

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
)

// runFeedScenario runs caches that follow feeds at random members during partitions, while
// transactions write /a and /b together. It returns the violations that the caches observe.
func runFeedScenario(t *testing.T, seed uint64, inject func(*Tier)) (violations []string) {
	r := rand.New(rand.NewPCG(seed, 1))
	c := newCluster(t, 3)
	c.form()
	c.members[0].do(t, 0, create("/a", "", tiers.Persistent), create("/b", "", tiers.Persistent))
	for _, m := range c.members {
		c.ready(m)
		if inject != nil {
			inject(m.tier)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var mu sync.Mutex
	var acked []struct {
		zxid tiers.Zxid
		at   time.Time
	}
	var work sync.WaitGroup
	for i := range 3 {
		pause := rand.New(rand.NewPCG(seed, uint64(i)+10))
		pick := rand.New(rand.NewPCG(seed, uint64(i)+20))
		work.Go(func() {
			for ctx.Err() == nil {
				txn := tiers.Txn{Ops: []tiers.Op{set("/a", fmt.Sprint(i)), set("/b", fmt.Sprint(i))}}
				once, end := context.WithTimeout(ctx, time.Second)
				if x, err := tiers.Do(once, c.members[i].tier, txn); err == nil {
					mu.Lock()
					acked = append(acked, struct {
						zxid tiers.Zxid
						at   time.Time
					}{x.Zxid, time.Now()})
					mu.Unlock()
				}
				end()
				<-time.After(time.Duration(pause.IntN(100)) * time.Millisecond)
			}
		})
		work.Go(func() {
			var x tiertest.Copy
			last := tiers.Zxid(0)
			for ctx.Err() == nil {
				f, err := c.members[pick.IntN(3)].tier.Feed(x.Query("/", nil, false))
				if err != nil {
					continue
				}
				once, end := context.WithTimeout(ctx, time.Duration(pick.IntN(2000))*time.Millisecond)
				for {
					if err = x.Follow(once, f, func() bool { return true }); err != nil {
						break
					}
					a, b := x.Znodes["/a"].Stat.Mzxid, x.Znodes["/b"].Stat.Mzxid
					mu.Lock()
					if a != b {
						violations = append(violations,
							fmt.Sprintf("partial transaction: /a at %v, /b at %v", a, b))
					}
					if a < last {
						violations = append(violations,
							fmt.Sprintf("zxid decreased from %v to %v", last, a))
					}
					for _, w := range acked {
						if w.zxid > a && w.at.Before(x.Fresh) {
							violations = append(violations,
								fmt.Sprintf("%v is missing, %v after it was acknowledged",
									w.zxid, x.Fresh.Sub(w.at)))
							break
						}
					}
					mu.Unlock()
					last = a
				}
				if end(); !errors.Is(err, context.DeadlineExceeded) &&
					!errors.Is(err, tiers.ErrUnavailable) {
					t.Error(err)
				}
				f.Close()
			}
		})
	}
	for ctx.Err() == nil {
		c.isolate(c.members[r.IntN(3)])
		<-time.After(time.Duration(r.IntN(5000)) * time.Millisecond)
		c.net.Heal()
		<-time.After(time.Duration(r.IntN(3000)) * time.Millisecond)
	}
	work.Wait()
	if len(acked) < 100 {
		t.Errorf("%d transactions were acknowledged, want at least 100", len(acked))
	}
	return violations
}

// Caches observe whole transactions, never move backward, and are as fresh as they report.
func TestFeedsStayConsistentUnderPartitions(t *testing.T) {
	longtest.Require(t)
	for seed := range uint64(3) {
		faketime.Test(t, func(t *testing.T) {
			for _, w := range runFeedScenario(t, seed, nil) {
				t.Errorf("seed %d: %s", seed, w)
			}
		})
	}
}

// runFeedScenario must detect a feed that overstates its freshness, and one that loses its reader's
// position.
func TestInjectedBugsInFeedAreDetected(t *testing.T) {
	longtest.Require(t)
	now := func() (time.Time, bool) { return time.Now(), true }
	for name, inject := range map[string]func(*Tier) feed.Options{
		"Fresh": func(x *Tier) feed.Options {
			return feed.Options{Tree: x.tree, Fresh: now, Order: func() uint64 { return 1 }}
		},
		"Position": func(x *Tier) feed.Options {
			return feed.Options{Tree: x.tree, Fresh: x.CaughtUp, Order: rand.Uint64}
		},
	} {
		t.Run(name, func(t *testing.T) {
			found := false
			for seed := uint64(0); seed < 5 && !found; seed++ {
				faketime.Test(t, func(t *testing.T) {
					found = len(runFeedScenario(t, seed, func(x *Tier) {
						x.feeder.Close()
						x.feeder = feed.New(inject(x))
					})) > 0
				})
			}
			if !found {
				t.Error("none of 5 seeds detected the bug, want at least one")
			}
		})
	}
}

func TestFeedSendsDifferencesAfterRestore(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		m := c.members[0]
		for i := range 200 {
			m.do(t, 0, create(fmt.Sprint("/n", i), "old", tiers.Persistent))
		}
		raw := backupOf(t, m.tier)
		m.do(t, 0, set("/n7", "new"))
		m.do(t, 0, create("/later", "", tiers.Persistent))
		var x tiertest.Copy
		follow := func() error {
			f, err := m.tier.Feed(x.Query("/", nil, false))
			if err != nil {
				return err
			}
			defer f.Close()
			for err == nil && string(x.Znodes["/n7"].Data) != "old" {
				err = x.Follow(t.Context(), f, func() bool { return true })
				if err == nil && len(raw) > 0 {
					_, err = m.tier.restoreSeekable(t.Context(), bytes.NewReader(raw))
					raw = nil
				}
			}
			return err
		}
		if err := follow(); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("feed during a restore = %v, want ErrUnavailable", err)
		}
		x.Told = 0
		if err := follow(); err != nil || x.Told > 120 {
			t.Errorf("resumed feed sent %d znodes with error %v, want at most 120 and nil",
				x.Told, err)
		}
		if _, has := x.Znodes["/later"]; has || len(x.Znodes) != 204 {
			t.Errorf("cache has %d znodes, has /later = %v; want 204, false", len(x.Znodes), has)
		}
	})
}
