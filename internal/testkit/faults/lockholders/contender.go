package lockholders

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// Contender is a Go client that acquires, holds and releases locks. It is used by one goroutine.
type Contender struct {
	Name   string
	Node   lock.Node
	Ledger *Ledger
	Rand   *rand.Rand
	// MaxWait and MaxHold limit the random times for which it waits for a lock and holds it.
	MaxWait, MaxHold time.Duration
	// Impatient makes some attempts use a recipe's Try method, or cancel their call of Acquire or
	// Release while its requests are in flight.
	Impatient bool
	// ReactionTime is how long it still acts as the holder after the lock's context is canceled. It
	// must be below the margin by which that cancellation precedes the end of the lease.
	ReactionTime time.Duration
}

// Outcome is the result of [Contender.Contend].
type Outcome int

// The outcomes.
const (
	NotGranted Outcome = iota
	Released
	Lost
)

// Contend makes one attempt to acquire a lock, and then holds and releases it. It returns an error
// if a call fails for a reason other than a timeout, a busy lock or a lost lock. The cancellation
// of ctx stands for a crash of the client's process.
func (c *Contender) Contend(ctx context.Context, recipe Recipe) (Outcome, error) {
	held, grant, err := c.acquire(ctx, recipe)
	if held == nil {
		return NotGranted, err
	}
	grant.Token = held.Token()
	c.hold(ctx, held, grant)
	outcome := choose(held.State().Phase == lock.Lost, Lost, Released)
	return outcome, c.release(ctx, held)
}

// acquire returns neither a lock nor an error if the attempt fails in an expected way.
func (c *Contender) acquire(ctx context.Context, recipe Recipe) (*lock.Held, Grant, error) {
	maxWait, try := c.MaxWait, false
	if c.Impatient {
		maxWait = pick(c.Rand, 4*time.Millisecond, 300*time.Millisecond, maxWait, maxWait, maxWait)
		try = c.Rand.IntN(4) == 0
	}
	ctx, cancel := context.WithTimeout(ctx, upTo(c.Rand, maxWait))
	defer cancel()
	held, grant, err := recipe(ctx, Attempt{Node: c.Node, Rand: c.Rand, Try: try})
	switch {
	case err == nil:
		return held, grant, nil
	case errors.Is(err, context.DeadlineExceeded),
		try && (errors.Is(err, lock.ErrHeld) || errors.Is(err, tiers.ErrUnavailable)):
		return nil, grant, nil
	}
	return nil, grant, fmt.Errorf("%s: acquire %s: %w", c.Name, grant.Lock, err)
}

func (c *Contender) hold(ctx context.Context, held *lock.Held, grant Grant) {
	if ctx.Err() != nil {
		return // the goroutines of a crashed process keep running
	}
	h := &holding{Grant: grant, client: c.Name, active: func() bool {
		return ctx.Err() == nil && (c.ReactionTime > 0 || held.Context().Err() == nil)
	}}
	c.Ledger.begin(h)
	defer c.Ledger.end(h)
	select {
	case <-time.After(upTo(c.Rand, c.MaxHold)):
	case <-ctx.Done():
	case <-held.Context().Done():
		sleep(ctx, c.ReactionTime)
	}
}

func (c *Contender) release(ctx context.Context, held *lock.Held) error {
	if c.Impatient {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, pick(c.Rand, 0, time.Millisecond, 5*time.Second))
		defer cancel()
	}
	err := held.Release(ctx)
	if err == nil || ctx.Err() != nil || errors.Is(err, lock.ErrLost) ||
		errors.Is(err, tiers.ErrSessionExpired) {
		return nil
	}
	return fmt.Errorf("%s: release %s: %w", c.Name, held.Path(), err)
}

// sleep waits until d has passed or ctx is canceled.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func upTo(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }
