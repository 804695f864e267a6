package discovery

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// verdict turns a sequence of probe results into a health status, applying the check's thresholds
// and flap damping. It does not use a clock.
type verdict struct {
	healthy  bool
	failures int // consecutive failures
	passes   int // consecutive successes while unhealthy
	since    int // successes since the instance became healthy
	flaps    int // number of failures that closely followed a recovery
}

const (
	// stablePasses is the number of successful probes after which an instance's earlier flapping
	// between healthy and unhealthy is forgotten.
	stablePasses = 10
	// freeFlaps is how often an instance may fail soon after recovering without a penalty. Each
	// further time, up to maxFlaps, doubles the successful probes that it needs to recover.
	freeFlaps, maxFlaps = 2, 6
)

// add records a probe result and reports whether the health status has changed.
func (v *verdict) add(c *Check, err error) (changed bool) {
	if err == nil || errors.Is(err, ErrWarning) {
		v.failures = 0
		if v.healthy {
			v.since++
			if v.since >= stablePasses {
				v.flaps = 0
			}
			return false
		}
		v.passes++
		if v.passes < c.Passes<<max(v.flaps-freeFlaps, 0) {
			return false
		}
		v.healthy, v.since = true, 0
		return true
	}
	v.passes = 0
	v.failures++
	if !v.healthy || v.failures < c.Failures {
		return false
	}
	v.healthy = false
	if v.since < stablePasses {
		v.flaps = min(v.flaps+1, maxFlaps)
	}
	return true
}

// prober runs the probes of one check, one at a time. It is not safe for concurrent use.
type prober struct {
	hangs chan error // result of a probe that has timed out and is still running, or nil
	began time.Time  // when the last probe started
}

// returnTime is how long a probe may take to return after its context is canceled.
const returnTime = 100 * time.Millisecond

// run performs one probe. It fails without probing if the previous probe has not returned.
func (p *prober) run(ctx context.Context, probe func(context.Context) error,
	timeout time.Duration,
) error {
	if p.hangs != nil {
		select {
		case <-p.hangs:
			p.hangs = nil
		default:
			return p.hanging()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	result := make(chan error, 1)
	p.began = time.Now()
	go func() {
		defer cancel()
		result <- probe(ctx)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return err
	case <-time.After(returnTime):
		p.hangs = result
		return p.hanging()
	}
}

func (p *prober) hanging() error {
	return fmt.Errorf("check: probe has not returned after %v: %w",
		time.Since(p.began).Round(time.Second),
		context.DeadlineExceeded)
}

// end waits up to closeTimeout for a hung probe to return.
func (p *prober) end() {
	if p.hangs == nil {
		return
	}
	select {
	case <-p.hangs:
	case <-time.After(closeTimeout): // the application's probe ignores its context and cannot be stopped
	}
}

// spread shortens an interval by a random amount of up to 10%.
func spread(every time.Duration) time.Duration { return every - rand.N(every/10+1) }
