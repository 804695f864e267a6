package tiers

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/delayed"
)

// Pending is a future for the result of [Tier.Submit] or [Tier.Follow]. It completes exactly once.
// Its methods are safe for concurrent use.
type Pending struct {
	write WriteID // immutable

	mu      sync.Mutex
	done    atomic.Bool // set under mu, after which receipt and err are immutable
	receipt storedReceipt
	err     error
	first   func(Receipt, error)   // first completion callback; avoids a slice in the common case
	then    []func(Receipt, error) // further completion callbacks, called in order
	ch      chan struct{}          // created by the first call to Done; closed on completion
	place   Place                  // guarded by mu once the Pending is shared
	route   route                  // set by the last router that returned this Pending
}

// Completed returns a Pending that has already completed with the given result.
func Completed(r Receipt, err error) *Pending {
	p := &Pending{err: err}
	p.receipt.store(&r)
	p.done.Store(true)
	return p
}

// NewPending returns an incomplete Pending for the transaction with ID w. It is intended for tier
// implementations.
func NewPending(w WriteID) *Pending { return &Pending{write: w} }

// Write returns the ID of the transaction, or zero if it has none yet. See [WriteID].
func (p *Pending) Write() WriteID {
	if p.write == (WriteID{}) {
		if h, ok := p.Place().Order.(delayed.Txn[WriteID]); ok {
			return h.WriteID()
		}
	}
	return p.write
}

// withdraw cancels a transaction whose caller has stopped waiting, provided that it is still queued
// on its member. It reports whether the transaction was canceled.
func (p *Pending) withdraw(cause error) bool {
	h, ok := p.Place().Order.(delayed.Txn[WriteID])
	return ok && h.Withdraw(cause)
}

// Unknown returns the *[UnknownOutcomeError] to report when a caller stops waiting for p. The error
// includes the transaction's ID.
func (p *Pending) Unknown(cause error) error {
	if w, ok := p.Place().Order.(delayed.Flusher); ok {
		w.Flush() // a write that is still being prechecked has no ID yet
	}
	return &UnknownOutcomeError{Cause: cause, Write: p.Write()}
}

// Complete sets the result and runs the completion callbacks. If p has already completed, it does
// nothing and returns false. It is intended for tier implementations.
func (p *Pending) Complete(r Receipt, err error) bool {
	p.mu.Lock()
	if p.done.Load() {
		p.mu.Unlock()
		return false
	}
	p.receipt.store(&r)
	p.err = err
	p.done.Store(true)
	first, then, ch := p.first, p.then, p.ch
	p.first, p.then = nil, nil
	p.mu.Unlock()
	if first != nil {
		first(r, err)
	}
	for _, f := range then {
		f(r, err)
	}
	if ch != nil {
		close(ch)
	}
	return true
}

// EndWith arranges for p to complete with [ErrUnknownOutcome] if ctx is done before the result
// arrives. If the transaction is still queued on its member at that time, it is canceled instead
// and p completes with a *[LimitedError]. EndWith is intended for tier implementations.
func (p *Pending) EndWith(ctx context.Context) {
	if ctx.Done() == nil || p.Answered() {
		return
	}
	end := func() {
		if cause := ctxerr.Of(ctx); !p.withdraw(cause) {
			p.Complete(Receipt{}, p.Unknown(cause))
		}
	}
	if ctx.Err() != nil {
		end()
		return
	}
	stop := context.AfterFunc(ctx, end)
	p.Then(func(Receipt, error) { stop() })
}

// Then registers f to be called with the result. If p has already completed, f is called
// immediately; otherwise it is called by the goroutine that completes p. f must not block.
func (p *Pending) Then(f func(Receipt, error)) {
	p.mu.Lock()
	switch {
	case p.done.Load():
		p.mu.Unlock()
		f(p.receipt.load(), p.err)
		return
	case p.first == nil:
		p.first = f
	default:
		p.then = append(p.then, f)
	}
	p.mu.Unlock()
}

// Done returns a channel that is closed when p completes.
func (p *Pending) Done() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ch == nil {
		p.ch = make(chan struct{})
		if p.done.Load() {
			close(p.ch)
		}
	}
	return p.ch
}

// Wait blocks until p completes and returns its result. If ctx is done first, Wait returns an error
// that matches [ErrUnknownOutcome] and the context's error.
func (p *Pending) Wait(ctx context.Context) (Receipt, error) {
	select {
	case <-p.Done():
		return p.receipt.load(), p.err
	case <-ctx.Done():
		return Receipt{}, p.Unknown(ctxerr.Of(ctx))
	}
}

// Result returns the result without blocking. done is false if p has not completed yet.
func (p *Pending) Result() (r Receipt, err error, done bool) {
	if !p.done.Load() {
		return Receipt{}, nil, false
	}
	return p.receipt.load(), p.err, true
}

// Answered reports whether p has completed.
func (p *Pending) Answered() bool { return p.done.Load() }
