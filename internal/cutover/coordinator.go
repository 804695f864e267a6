package cutover

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// minGrace is the least time for which a step waits for the remaining servers once a majority
	// has completed it. Servers that take longer catch up by themselves.
	minGrace = 500 * time.Millisecond
	// readyTimeout limits the wait for ZooKeeper or Strata to serve clients after a switch starts
	// it.
	readyTimeout = 2 * time.Minute
	// verifyTimeout replaces readyTimeout when a command only checks that ZooKeeper or Strata
	// serves clients, without having started it.
	verifyTimeout = 10 * time.Second
)

// Coordinator drives the agents through a switch.
type Coordinator struct {
	Peers     []Peer
	Transport Transport
	// Progress, if not nil, is called when a majority has completed a step.
	Progress func(Step)
	// Waiting, if not nil, is called before the coordinator waits for system s to serve clients.
	// limit is the timeout of that wait.
	Waiting func(s System, limit time.Duration)
}

// Result is one server's response to a step. Exactly one of Response and Err is set.
type Result struct {
	Peer
	*Response
	Err error
}

// Outcome describes a completed switch.
type Outcome struct {
	Plan Plan
	// Pause is the time from the first request to stop, even by an interrupted command, until a
	// majority served clients again. It is 0 if no switch was needed.
	Pause time.Duration
}

func (c *Coordinator) voters() (n int) {
	for _, p := range c.Peers {
		if p.Voter {
			n++
		}
	}
	return n
}

// isMajority reports whether a majority of the voters responded with a result that satisfies ok.
func (c *Coordinator) isMajority(results []Result, ok func(*Result) bool) bool {
	n := 0
	for i := range results {
		if r := &results[i]; r.Voter && r.Err == nil && ok(r) {
			n++
		}
	}
	return n > c.voters()/2
}

func responded(*Result) bool     { return true }
func hasPosition(r *Result) bool { return r.Position != nil }

// broadcast sends q to all servers. Once the results satisfy enough, which may be nil, it waits for
// the others only for the duration that grace returns.
func (c *Coordinator) broadcast(
	ctx context.Context, q Request, enough func(*Result) bool,
	grace func(took time.Duration) time.Duration,
) []Result {
	q.Peers = c.Peers
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	start, arrived := time.Now(), make(chan Result, len(c.Peers))
	for _, p := range c.Peers {
		calls.Go(func() {
			r, err := c.Transport.Call(ctx, p.Name, &q)
			if err != nil {
				r = nil
			}
			arrived <- Result{p, r, err}
		})
	}
	var results []Result
	remaining := c.voters() // those that have not failed
	for range c.Peers {
		r := <-arrived
		results = append(results, r)
		if r.Voter && r.Err != nil {
			remaining--
		}
		if q.Step == StepReady && remaining <= c.voters()/2 {
			enough = nil
			defer time.AfterFunc(minGrace, cancel).Stop() // the others wait for a quorum in vain
		}
		if enough != nil && c.isMajority(results, enough) {
			enough = nil
			timer := time.AfterFunc(grace(time.Since(start)), cancel)
			defer timer.Stop()
		}
	}
	slices.SortFunc(results, func(a, b Result) int { return strings.Compare(a.Name, b.Name) })
	return results
}

// step sends the request q to all agents, and returns ErrNoMajority unless a majority responded.
func (c *Coordinator) step(
	ctx context.Context, q Request, enough func(*Result) bool,
) ([]Result, error) {
	results := c.broadcast(ctx, q, enough, func(took time.Duration) time.Duration {
		if q.Step == StepReady {
			return 0
		}
		return max(minGrace, took)
	})
	if !c.isMajority(results, responded) {
		return results, fmt.Errorf("%s: %w: %s", q.Step, ErrNoMajority, failures(results))
	}
	if c.Progress != nil {
		c.Progress(q.Step)
	}
	return results, nil
}

func failures(results []Result) string {
	var all []string
	for _, r := range results {
		if errors.Is(r.Err, context.Canceled) {
			all = append(all, r.Name+": no response yet")
		} else if r.Err != nil {
			all = append(all, fmt.Sprintf("%s: %v", r.Name, r.Err))
		} else if r.Failure != "" {
			all = append(all, r.Name+": "+r.Failure)
		}
	}
	return strings.Join(all, "; ")
}

// Status returns the record of each server.
func (c *Coordinator) Status(ctx context.Context) []Result {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return c.broadcast(ctx, Request{Step: StepStatus}, nil, nil)
}

// newestRecord returns the record with the highest generation and, within it, the highest promise.
func newestRecord(results []Result) (newest Record, ok bool) {
	for _, r := range results {
		if r.Err == nil && (!ok || r.Record.Generation > newest.Generation ||
			r.Record.Generation == newest.Generation && r.Record.Promised > newest.Promised) {
			newest, ok = r.Record, true
		}
	}
	return newest, ok
}

// current queries a majority of the agents and returns the newest of their records. It first
// commits that record's plan on any agent that has missed the last switch or not started the plan.
func (c *Coordinator) current(ctx context.Context) (Record, error) {
	results := c.Status(ctx)
	if !c.isMajority(results, responded) {
		return Record{}, fmt.Errorf("%s: %w: %s", StepStatus, ErrNoMajority, failures(results))
	}
	r, _ := newestRecord(results)
	if slices.ContainsFunc(results, func(x Result) bool {
		return x.Err == nil && (x.Record.Generation < r.Generation || !x.Record.Started)
	}) {
		// Ignore the error: a server that fails to catch up just does not count toward the majority
		// in the next step.
		_, _ = c.step(ctx, Request{Step: StepCommit, Generation: r.Generation, Plan: r.Plan}, responded)
	}
	return r, nil
}

// Preflight returns each server's report on the switch away from the current system. It also fails
// if that system is not serving clients.
func (c *Coordinator) Preflight(ctx context.Context) ([]Result, error) {
	r, err := c.current(ctx)
	if err != nil {
		return nil, err
	}
	if r.Promised != 0 {
		return nil, fmt.Errorf("%w: a switch is in progress: repeat its command, or run \"strata "+
			"migrate abort\"", ErrPreflight)
	}
	results, err := c.preflight(ctx, &r, false)
	return results, errors.Join(err, c.ready(ctx, &r.Plan, verifyTimeout))
}

func (c *Coordinator) preflight(ctx context.Context, r *Record, partial bool) ([]Result, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	results := c.broadcast(ctx, Request{Step: StepPreflight, Generation: r.Generation}, nil, nil)
	var problems []string
	missing := false
	first := "" // the first server's settings
	for _, x := range results {
		if x.Err == nil {
			if first = cmp.Or(first, x.Report.Settings); x.Report.Settings != first {
				problems = append(problems, fmt.Sprintf("%s has %s, but another server has %s",
					x.Name, x.Report.Settings, first))
			}
			for _, p := range x.Report.Problems {
				problems = append(problems, x.Name+": "+p)
			}
		} else if !partial || !c.isMajority(results, responded) {
			problems, missing = append(problems, fmt.Sprintf("%s: %v", x.Name, x.Err)), true
		}
	}
	if missing && c.isMajority(results, responded) {
		return results, fmt.Errorf("%w: %s; %w", ErrPreflight, strings.Join(problems, "; "),
			ErrUnreachable)
	} else if len(problems) > 0 {
		return results, fmt.Errorf("%w: %s", ErrPreflight, strings.Join(problems, "; "))
	}
	return results, nil
}

// Switch moves the ensemble to the given system, ZooKeeper or Strata, resuming an interrupted
// switch if there is one. Unless partial is set, a new switch requires all servers to respond.
// Switch returns ErrAborted if it had to restart the previous system. After ErrNoMajority, servers
// may be stopped: call Switch or Abort again.
func (c *Coordinator) Switch(ctx context.Context, to System, partial bool) (Outcome, error) {
	r, err := c.current(ctx)
	switch {
	case err != nil:
		return Outcome{}, err
	case r.Promised == 0 && r.Plan.System == to:
		return Outcome{Plan: r.Plan}, c.ready(ctx, &r.Plan, readyTimeout)
	case r.Promised == 0:
		if _, err := c.preflight(ctx, &r, partial); err != nil {
			return Outcome{}, err
		}
		if c.Progress != nil {
			c.Progress(StepPreflight)
		}
	}
	return c.decide(ctx, &r, to)
}

// Abort ends an interrupted switch by restarting the previous system. If the switch may already
// have been decided, it completes the switch instead, and returns an error. Without a switch in
// progress, it returns ErrNotServing unless the current system serves clients.
func (c *Coordinator) Abort(ctx context.Context) (Outcome, error) {
	r, err := c.current(ctx)
	switch {
	case err != nil:
		return Outcome{}, err
	case r.Promised == 0:
		return Outcome{Plan: r.Plan}, c.ready(ctx, &r.Plan, verifyTimeout)
	}
	return c.decide(ctx, &r, r.Plan.System)
}

// decide runs one Paxos ballot that tries to switch the ensemble to the given system.
func (c *Coordinator) decide(ctx context.Context, r *Record, to System) (Outcome, error) {
	start := time.Now()
	q := Request{Step: StepPrepare, Generation: r.Generation, Ballot: r.Promised + 1}
	promises, err := c.step(ctx, q, hasPosition)
	if err != nil {
		return Outcome{}, err
	}
	var earlier time.Duration // the part of the pause that precedes this command
	for _, p := range promises {
		if p.Voter && p.Err == nil {
			earlier = max(earlier, p.StoppedFor)
		}
	}
	var obstacle error
	q.Step, q.Plan = StepAccept, r.Plan
	if accepted := c.possiblyChosen(promises); accepted != nil {
		q.Plan, obstacle = *accepted,
			errors.New("an earlier command had already decided the outcome of the switch")
	} else if to != r.Plan.System {
		q.Plan, obstacle = c.propose(&r.Plan, to, promises)
	}
	if _, err := c.step(ctx, q, responded); err != nil {
		return Outcome{}, err
	}
	q.Step, q.Generation = StepCommit, r.Generation+1
	if _, err := c.step(ctx, q, responded); err != nil {
		return Outcome{}, err
	}
	if err := c.ready(ctx, &q.Plan, readyTimeout); err != nil {
		return Outcome{}, err
	}
	done := Outcome{Plan: q.Plan, Pause: earlier + time.Since(start)}
	switch {
	case q.Plan.System == to:
		return done, nil
	case q.Plan.ID == r.Plan.ID:
		return done, fmt.Errorf("%w, and %s serves again: %w", ErrAborted, q.Plan.System, obstacle)
	}
	return done, fmt.Errorf("the switch to %s was completed: %w", q.Plan.System, obstacle)
}

// ready waits up to the given duration for a majority of the voters to serve clients. Otherwise it
// returns ErrNotServing with each server's reason.
func (c *Coordinator) ready(ctx context.Context, p *Plan, wait time.Duration) error {
	if c.Waiting != nil {
		c.Waiting(p.System, wait)
	}
	ctx, cancel := context.WithTimeout(ctx, wait+statusTimeout)
	defer cancel()
	results, err := c.step(ctx, Request{Step: StepReady, Plan: *p, Wait: wait}, responded)
	if err != nil {
		return fmt.Errorf("%s is %w: %s", p.System, ErrNotServing, failures(results))
	}
	return nil
}

// possiblyChosen returns the plan that Paxos may already have chosen: the accepted one with the
// highest ballot. It returns nil if a majority has accepted nothing, which proves that no plan was
// chosen.
func (c *Coordinator) possiblyChosen(promises []Result) *Plan {
	if c.isMajority(promises, func(r *Result) bool { return r.Record.Accepted == nil }) {
		return nil
	}
	var latest Record
	for _, r := range promises {
		if r.Voter && r.Err == nil && r.Record.AcceptedBallot > latest.AcceptedBallot {
			latest = r.Record
		}
	}
	return latest.Accepted
}

// propose returns a plan that starts the given system from the data of the voter with the most
// advanced log. If that is impossible, it returns the current plan and the reason.
func (c *Coordinator) propose(current *Plan, to System, promises []Result) (Plan, error) {
	if !c.isMajority(promises, hasPosition) {
		return *current, fmt.Errorf("too few servers were fenced: %s", failures(promises))
	}
	var best *Result
	for i := range promises {
		r := &promises[i]
		if r.Voter && r.Err == nil && r.Position != nil &&
			(best == nil || r.Position.compare(best.Position) > 0) {
			best = r
		}
	}
	if best.Position.Obstacle != "" {
		return *current, fmt.Errorf("%s: %s", best.Name, best.Position.Obstacle)
	}
	p := Plan{
		ID: strings.ToLower(rand.Text()[:12]), System: to, Previous: current.ID, Source: best.Name,
		Position: *best.Position, Time: time.Now().UTC().Truncate(time.Millisecond),
	}
	if to == Strata {
		p.Key = make([]byte, 32)
		rand.Read(p.Key)
	}
	return p, nil
}
