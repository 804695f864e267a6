package config_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

// readCounter is a tier that counts reads.
type readCounter struct {
	tiers.Tier
	reads atomic.Int64
}

func (c *readCounter) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	c.reads.Add(1)
	return c.Tier.Read(ctx, q)
}

// The values of a group share one freshness check, and all of them still detect staleness.
func TestGroupSharesFreshnessChecks(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		tier := &readCounter{Tier: n}
		all := config.NewGroup(reader{tier})
		const values = 50
		var vs []*config.Value[int]
		for i := range values {
			v, err := config.Bind[int](t.Context(), all, fmt.Sprint("/config/", i), config.JSON)
			if err != nil {
				t.Fatal(err)
			}
			defer v.Close()
			if err := v.Set(t.Context(), i); err != nil {
				t.Fatal(err)
			}
			vs = append(vs, v)
		}
		<-time.After(time.Second)
		const seconds = 120
		before := tier.reads.Load()
		for range seconds {
			<-time.After(time.Second)
			for _, s := range all.Status() {
				if age := time.Since(s.AsOf); s.Err != nil || age > 1500*time.Millisecond {
					t.Fatalf("%s is %v old with error %v, want at most 1.5s and no error",
						s.Path, age, s.Err)
				}
			}
		}
		// Each value polls every 30 seconds, and the group polls once per second.
		if reads := tier.reads.Load() - before; reads > 2*seconds+values*seconds/30*2 {
			t.Errorf("%d reads in %d s for %d values, want about one per second plus one per value every 30 s",
				reads, seconds, values)
		}
		if err := vs[7].Set(t.Context(), 100); err != nil {
			t.Fatal(err)
		}
		n.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		<-time.After(7 * time.Second)
		for i, v := range vs {
			if err := v.Err(); !errors.Is(err, tiers.ErrStale) {
				t.Errorf("value %d: Err during the outage = %v, want ErrStale", i, err)
			}
		}
		n.SetUnavailable(nil)
		<-time.After(5 * time.Second)
		synctest.Wait()
		for i, v := range vs {
			if err := v.Err(); err != nil || v.Load() != i && v.Load() != 100 {
				t.Errorf("value %d after recovery = %d, %v, want its last value and no error",
					i, v.Load(), err)
			}
		}
	})
}

// staleTier serves the state of one instant, like an offline agent. It counts the calls of
// Contract, which a group makes for each value that it visits.
type staleTier struct {
	tiers.Tier
	asOf   time.Time
	visits atomic.Int64
}

func (s *staleTier) Contract(path string) tiers.Contract {
	s.visits.Add(1)
	return s.Tier.Contract(path)
}

func (s *staleTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := s.Tier.Read(ctx, q)
	v.Staleness = time.Since(s.asOf)
	return v, err
}

func TestGroupDoesLinearWorkDuringOutage(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		const values, seconds, maxVisitsPerSecond = 100, 10, 5
		op.put(path, "1")
		tier := &staleTier{Tier: app, asOf: time.Now()}
		all := config.NewGroup(reader{tier})
		for range values {
			bindInt(t, all, path)
		}
		<-time.After(seconds * time.Second)
		if got, limit := tier.visits.Load(), int64(values*seconds*maxVisitsPerSecond); got > limit {
			t.Errorf("the group visited its values %d times, want at most %d", got, limit)
		}
		for _, s := range all.Status() {
			if !errors.Is(s.Err, tiers.ErrStale) {
				t.Fatalf("Err = %v, want ErrStale", s.Err)
			}
		}
	})
}
