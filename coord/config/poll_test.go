package config_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

// distantTier records when its reads begin, and delays them by a round trip.
type distantTier struct {
	tiers.Tier
	roundTrip func(path string) time.Duration

	mu    sync.Mutex
	reads []time.Time
}

func (d *distantTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	d.mu.Lock()
	d.reads = append(d.reads, time.Now())
	d.mu.Unlock()
	select {
	case <-time.After(d.roundTrip(q.Path)):
	case <-ctx.Done():
	}
	return d.Tier.Read(ctx, q)
}

// observe returns the number of reads in the given time, and of the instants at which they began.
func (d *distantTier) observe(period time.Duration) (reads, instants int) {
	start := time.Now()
	time.Sleep(period)
	d.mu.Lock()
	defer d.mu.Unlock()
	seen := make(map[int64]bool)
	for _, at := range d.reads {
		if at.After(start) {
			reads++
			seen[at.UnixNano()] = true
		}
	}
	return reads, len(seen)
}

func TestIdleValuesPollTogether(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		const values, seconds = 100, 20
		n.write(t, "1")
		tier := &distantTier{Tier: n, roundTrip: func(string) time.Duration { return time.Millisecond }}
		for range values {
			defer bindInt(t, reader{tier}, path).Close()
		}
		reads, wakeups := tier.observe(seconds * time.Second)
		if want := values * seconds; reads < want*9/10 || reads > want*11/10 {
			t.Errorf("reads = %d, want about %d", reads, want)
		}
		if want := 8 * seconds; wakeups > want {
			t.Errorf("wake-ups = %d, want at most %d", wakeups, want)
		}
	})
}

func TestValuesOfGroupThatWakeTogetherShareOneRead(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		const values, seconds = 100, 20
		n.write(t, "1")
		tier := &distantTier{Tier: n, roundTrip: func(string) time.Duration { return time.Millisecond }}
		all := config.NewGroup(reader{tier})
		for range values {
			defer bindInt(t, all, path).Close()
		}
		if reads, _ := tier.observe(seconds * time.Second); reads > 2*seconds {
			t.Errorf("reads = %d, want at most %d", reads, 2*seconds)
		}
	})
}

func TestBlockedReadDoesNotMakeOtherValuesOfGroupStale(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, "1")
		blockedFrom := time.Now().Add(time.Second)
		tier := &distantTier{Tier: n, roundTrip: func(p string) time.Duration {
			if p != path && time.Now().After(blockedFrom) {
				return time.Hour
			}
			return 0
		}}
		all := config.NewGroup(reader{tier})
		for i := range 50 {
			defer bindInt(t, all, fmt.Sprint("/blocked", i)).Close()
		}
		v := bindInt(t, all, path)
		defer v.Close()
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			if age := time.Since(v.Status().AsOf); age > 2*time.Second {
				t.Fatalf("age of the readable value = %v, want at most 2s", age)
			}
		}
	})
}
