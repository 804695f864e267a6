package cutover

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"
)

// fallbackTimeout returns how long system s may take to serve before the coordinator falls back.
// took is the duration of the switch so far, which grows with the data and the load, as a start
// does. Strata has loaded its data when its start returns, whereas ZooKeeper has not.
func fallbackTimeout(s System, took time.Duration) time.Duration {
	base := 15 * time.Second
	if s == ZooKeeper {
		base = 30 * time.Second
	}
	return min(base+10*took, 2*readyTimeout)
}

// Switch moves the ensemble to the given system, ZooKeeper or Strata, resuming an interrupted
// switch if there is one. A new switch requires a successful rehearsal and, unless partial is set,
// responses from all servers. Switch returns ErrAborted if it had to restart the previous system,
// and ErrUnresolved if it could not.
func (c *Coordinator) Switch(ctx context.Context, to System, partial bool) (Outcome, error) {
	r, err := c.current(ctx)
	switch {
	case err != nil:
		return Outcome{}, err
	case r.Promised != 0:
		return c.run(ctx, &r, to)
	case r.Plan.System == to:
		return c.awaitServing(ctx, &r, time.Time{}, readyTimeout)
	case r.Tentative && c.ready(ctx, &r.Plan, verifyTimeout) != nil:
		return c.run(ctx, &r, to) // nothing serves, so a rehearsal would protect nothing
	}
	results, err := c.rehearse(ctx, &r, partial)
	if err != nil {
		return Outcome{}, err
	}
	for _, x := range results {
		if x.Err == nil {
			for _, text := range x.Report.Warnings {
				c.warn(x.Name + ": " + text)
			}
		}
	}
	if c.Progress != nil {
		c.Progress(StepPreflight)
	}
	r.Tentative = false
	return c.run(ctx, &r, to)
}

// Abort ends an interrupted switch by restarting the previous system, and falls back if a completed
// switch never served. If the switch may already have been decided, it completes the switch
// instead, and returns an error. Otherwise it returns ErrNotServing unless the current system
// serves clients.
func (c *Coordinator) Abort(ctx context.Context) (Outcome, error) {
	r, err := c.current(ctx)
	switch {
	case err != nil:
		return Outcome{}, err
	case r.Promised != 0 && r.Tentative: // the interrupted switch is itself a fallback
		return c.run(ctx, &r, r.Plan.System.other())
	case r.Promised != 0:
		return c.run(ctx, &r, r.Plan.System)
	}
	done, err := c.awaitServing(ctx, &r, time.Time{}, verifyTimeout)
	if errors.Is(err, ErrAborted) {
		err = nil // as requested
	}
	return done, err
}

// run switches from the record r to the given system, and tries to end with one system serving.
func (c *Coordinator) run(ctx context.Context, r *Record, to System) (Outcome, error) {
	start := time.Now()
	b, err := c.decide(ctx, r, to)
	if err != nil && to != r.Plan.System {
		// Abort, unless another command has taken over.
		now, failed := c.current(ctx)
		if failed == nil && b.prepared && now.Generation == r.Generation && now.Promised == r.Promised+1 {
			cause := err
			if b, err = c.decide(ctx, &now, r.Plan.System); b.obstacle == nil {
				b.obstacle = cause
			}
		}
	}
	if err != nil {
		return Outcome{}, fmt.Errorf("%w: %w", err, ErrUnresolved)
	}
	next := Record{Plan: b.plan, Tentative: b.plan.ID != r.Plan.ID && !b.plan.Fallback}
	wait := readyTimeout
	if next.Tentative {
		wait = fallbackTimeout(b.plan.System, time.Since(start))
	}
	done, err := c.awaitServing(ctx, &next, b.stopped, wait)
	switch {
	case b.plan.System == to:
		return done, err
	case err != nil:
		return done, errors.Join(b.obstacle, err)
	case b.plan.ID == r.Plan.ID:
		return done, fmt.Errorf("%w, and %s serves again: %w", ErrAborted, b.plan.System, b.obstacle)
	}
	return done, fmt.Errorf("the switch to %s was completed: %w", b.plan.System, b.obstacle)
}

// awaitServing waits until the plan of r serves clients, and otherwise falls back if r is
// tentative. stopped is when the pause began, or zero if this command has stopped nothing.
func (c *Coordinator) awaitServing(
	ctx context.Context, r *Record, stopped time.Time, wait time.Duration,
) (Outcome, error) {
	if r.Tentative && stopped.IsZero() {
		wait = min(wait, fallbackTimeout(r.Plan.System, 0))
	}
	cause := c.ready(ctx, &r.Plan, wait)
	switch {
	case cause == nil && stopped.IsZero():
		return Outcome{Plan: r.Plan}, nil
	case cause == nil:
		return Outcome{Plan: r.Plan, Pause: time.Since(stopped)}, nil
	case !r.Tentative && stopped.IsZero():
		return Outcome{}, cause
	case !r.Tentative:
		return Outcome{}, fmt.Errorf("%w: %w", cause, ErrUnresolved)
	}
	now, err := c.current(ctx)
	if err == nil && (now.Plan.ID != r.Plan.ID || now.Promised != 0) {
		err = errSuperseded
	}
	if err != nil {
		return Outcome{}, fmt.Errorf("%w; cannot fall back: %w: %w", cause, err, ErrUnresolved)
	}
	previous := r.Plan.System.other()
	c.warn(fmt.Sprintf("returning to %s, because %v", previous, cause))
	now.Tentative = true
	done, err := c.run(ctx, &now, previous)
	if done.Plan.ID != "" && !stopped.IsZero() {
		done.Pause = time.Since(stopped)
	}
	switch {
	case err == nil:
		return done, fmt.Errorf("%w, and %s serves again: %w", ErrAborted, previous, cause)
	case errors.Is(err, ErrAborted): // the fallback was impossible, but the second start succeeded
		return done, nil
	}
	return done, fmt.Errorf("%w; the return to %s failed: %w", cause, previous, err)
}

// ballot is the result of one Paxos ballot.
type ballot struct {
	prepared bool      // a majority has promised
	plan     Plan      // the proposed plan
	obstacle error     // why plan is not for the requested system
	stopped  time.Time // when the first server was stopped, even by an earlier command
}

// decide runs one Paxos ballot that tries to switch the ensemble to the given system. If it returns
// nil, the plan is chosen.
func (c *Coordinator) decide(ctx context.Context, r *Record, to System) (b ballot, err error) {
	start := time.Now()
	q := Request{Step: StepPrepare, Generation: r.Generation, Ballot: r.Promised + 1}
	promises, err := c.step(ctx, q, hasPosition)
	if err != nil {
		return b, err
	}
	var earlier time.Duration // the part of the pause that precedes this ballot
	for _, p := range promises {
		if p.Voter && p.Err == nil {
			earlier = max(earlier, p.StoppedFor)
		}
	}
	b = ballot{prepared: true, plan: r.Plan, stopped: start.Add(-earlier)}
	if accepted := c.possiblyChosen(promises); accepted != nil {
		b.plan, q.Overrule = *accepted, true
		b.obstacle = errors.New("an earlier attempt had already decided the outcome of the switch")
	} else if to != r.Plan.System {
		b.plan, b.obstacle = c.propose(r, promises)
	}
	q.Step, q.Plan = StepAccept, b.plan
	if _, err := c.step(ctx, q, responded); err != nil {
		return b, err
	}
	q.Step, q.Generation = StepCommit, r.Generation+1
	// Ignore the error: agents retry a failed start, and the wait for the system reports it.
	_, _ = c.step(ctx, q, responded)
	return b, nil
}

// possiblyChosen returns the plan that Paxos may already have chosen: the accepted one with the
// highest ballot. It returns nil if so many voters have accepted nothing that the others are not a
// majority, which proves that no plan was chosen.
func (c *Coordinator) possiblyChosen(promises []Result) *Plan {
	var latest Record
	others := c.voters()
	for _, r := range promises {
		switch {
		case !r.Voter || r.Err != nil:
		case r.Record.Accepted == nil:
			others--
		case r.Record.AcceptedBallot > latest.AcceptedBallot:
			latest = r.Record
		}
	}
	if others <= c.voters()/2 {
		return nil
	}
	return latest.Accepted
}

// mostAdvanced returns the voter whose log ends last, or nil if no voter has reported a position.
func mostAdvanced(results []Result) (best *Result) {
	for i := range results {
		r := &results[i]
		if r.Voter && r.Err == nil && r.Position != nil &&
			(best == nil || r.Position.compare(best.Position) > 0) {
			best = r
		}
	}
	return best
}

// newPlan returns a plan that starts the other system from the data of source, which may be nil.
func newPlan(id string, current *Plan, source *Result) Plan {
	p := Plan{
		ID: id, System: current.System.other(), Previous: current.ID,
		Time: time.Now().UTC().Truncate(time.Millisecond),
	}
	if source != nil {
		p.Source, p.Position = source.Name, *source.Position
	}
	if p.System == Strata {
		p.Key = make([]byte, 32)
		rand.Read(p.Key)
	}
	return p
}

// propose returns a plan that starts the other system from the data of the voter with the most
// advanced log. If that is impossible, it returns the current plan and the reason.
func (c *Coordinator) propose(r *Record, promises []Result) (Plan, error) {
	if !c.isMajority(promises, hasPosition) {
		return r.Plan, fmt.Errorf("too few servers were fenced: %s", failures(promises))
	}
	unused := func(x *Result) bool { return x.Position != nil && x.Position.Unused }
	if r.Tentative && c.isMajority(promises, unused) {
		return Plan{
			ID: r.Plan.Previous, System: r.Plan.System.other(), Previous: r.Plan.ID,
			Time: time.Now().UTC().Truncate(time.Millisecond), Fallback: true, Resumed: true,
		}, nil
	}
	best := mostAdvanced(promises)
	if best.Position.Obstacle != "" {
		return r.Plan, fmt.Errorf("%s: %s", best.Name, best.Position.Obstacle)
	}
	p := newPlan(strings.ToLower(rand.Text()[:12]), &r.Plan, best)
	p.Fallback = r.Tentative
	if !allUseConfig(promises) {
		p.Position.Config = ""
	}
	return p, nil
}
