package discovery

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// initialProbeInterval is the first interval between probes of an instance that has not yet passed
// its check. It doubles up to Check.Every. Probing starts fast because applications often register
// while they are still starting.
const initialProbeInterval = 250 * time.Millisecond

// probe runs the health check periodically and updates the registration, until ctx is done.
func (r *Registration) probe(ctx context.Context, p *prober) {
	ctx, closeResolver := probeContext(ctx, r.tier)
	defer closeResolver()
	defer p.end()
	check, early := &r.check, initialProbeInterval
	pause := func() time.Duration {
		if r.passed || early >= check.Every {
			return spread(check.Every)
		}
		defer func() { early *= 2 }()
		return spread(early)
	}
	next := time.NewTimer(pause())
	defer next.Stop()
	for ; ; next.Reset(pause()) {
		select {
		case <-next.C:
		case <-ctx.Done():
			return
		}
		is, _ := r.desired()
		err := p.run(ctx, check.probeFor(&is), r.probeTimeout())
		if ctx.Err() != nil {
			return
		}
		r.applyCheckResult(err)
	}
}

// probeTimeout returns the timeout of the next probe. A probe that follows a failure never gets the
// longer default, or Check.Failures would multiply it. Only Register and probe may call it.
func (r *Registration) probeTimeout() time.Duration {
	if r.verdict.healthy && r.verdict.failures == 0 {
		return r.check.timeout(minHealthyProbeTimeout)
	}
	return r.check.timeout(minProbeTimeout)
}

// awaitHeartbeats applies each heartbeat, and counts each TTL without one as a failure. It
// runs until ctx is done.
func (r *Registration) awaitHeartbeats(ctx context.Context) {
	silent := time.NewTimer(r.check.TTL)
	defer silent.Stop()
	for {
		select {
		case err := <-r.beats:
			r.applyCheckResult(err)
		case <-silent.C:
			r.applyCheckResult(fmt.Errorf("check: the application has sent no heartbeat for %v", r.check.TTL))
		case <-ctx.Done():
			return
		}
		silent.Reset(r.check.TTL)
	}
}

// Heartbeat reports the instance's health: nil if it is healthy, or an error with the same meaning
// as for [Check.Probe]. It has no effect unless the registration's Check has a TTL. It does not
// block.
func (r *Registration) Heartbeat(err error) {
	if r.check.TTL == 0 {
		return
	}
	for {
		select {
		case r.beats <- err:
			return
		default:
		}
		select { // discard the unread heartbeat, because only the latest matters
		case <-r.beats:
		default:
		}
	}
}

// errRecovering is the reason why an instance is not registered although its last probe succeeded:
// it needs more consecutive successes.
var errRecovering = errors.New("check: passing, but more consecutive successes are required")

// applyCheckResult updates the registration with the result of one probe or heartbeat. Register
// makes the first call; afterwards only probe or awaitHeartbeats calls it.
func (r *Registration) applyCheckResult(err error) {
	v := &r.verdict
	changed := v.add(&r.check, err)
	deferred := r.defersTakeover
	r.defersTakeover = deferred && !v.healthy && v.failures == 0
	r.updateState(err) // first, so that the instance does not register with its previous state

	r.mu.Lock()
	switch {
	case v.healthy, r.check.Mark && !r.defersTakeover:
		r.checkErr = nil
	case err != nil:
		r.checkErr = err
	default:
		r.checkErr = errRecovering
	}
	r.failure = nil
	if v.failures >= r.check.Failures {
		r.failure = err
	}
	r.mu.Unlock()

	if changed || deferred || v.failures == r.check.Failures {
		r.wake.Set()
	}
}

// updateState sets the instance's state from the verdict, which includes the result err.
func (r *Registration) updateState(err error) {
	v := &r.verdict
	state := Passing
	switch {
	case !v.healthy && !r.check.Mark:
		return // the instance is deregistered, so it has no state to update
	case !v.healthy && !r.passed:
		state = Starting
	case !v.healthy:
		state = Critical
	case errors.Is(err, ErrWarning):
		state = Warning
	case err != nil:
		return // still below the failure threshold
	}
	r.passed = r.passed || v.healthy
	r.setCheckedState(state, err)
}

// byCheck is shown as the author of the state (Instance.By) when the health check set it. It is
// stored in znodes.
const byCheck = "its check"

// setCheckedState records the state that the health check determined, and publishes it unless the
// instance is draining.
func (r *Registration) setCheckedState(state State, err error) {
	r.updating.Lock()
	defer r.updating.Unlock()
	r.mu.Lock()
	was, found := r.is, r.found
	r.found = state
	r.mu.Unlock()

	// The application may have set a ready state since the check began to fail, to end its drain.
	overridden := was.State.TakesCalls() && !state.TakesCalls()
	if state == found && !overridden || was.State == Draining {
		return
	}
	next := was.clone()
	next.State, next.Since, next.By, next.Why = state, time.Now(), byCheck, ""
	if err != nil {
		next.Why = err.Error()
	}
	_, _ = r.setDesired(&was, &next) // cannot fail: only the state of a valid instance changed
}
