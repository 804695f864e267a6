// Package leasectx provides the contexts of sessions and lock holders, which check their lease when
// the application polls them.
package leasectx

import "context"

// checkedContext is a context whose Err and Done methods check a deadline themselves.
//
// A goroutine cancels a holder's context when the lease runs out. In a process at its CPU limit,
// that goroutine waits for a processor behind the application's own, which would find the context
// alive for seconds after the lock has passed to another client. Both methods therefore first call
// check, which cancels the embedded context if the deadline has passed.
//
// The contexts of the standard library do not call these methods of their parent. Strata uses
// [WithCancel] and [Join] for the contexts that it derives and passes to the application.
type checkedContext struct {
	context.Context
	check func()
	held  func() bool // see HeldBy; if nil, the embedded context decides
}

type heldKey struct{}

func (c *checkedContext) Err() error {
	c.checkIfAlive()
	return c.Context.Err()
}

func (c *checkedContext) Done() <-chan struct{} {
	c.checkIfAlive()
	return c.Context.Done()
}

func (c *checkedContext) checkIfAlive() {
	if c.Context.Err() == nil {
		c.check()
	}
}

func (c *checkedContext) Value(key any) any {
	if key == (heldKey{}) && c.held != nil {
		return c.held()
	}
	return c.Context.Value(key)
}

// Checked returns ctx with Err and Done methods that first call check, which must cancel ctx if its
// deadline has passed. Until then, check must take no lock, because these methods are called in
// tight loops and with arbitrary locks held.
func Checked(ctx context.Context, check func()) context.Context {
	return &checkedContext{Context: ctx, check: check}
}

// Held is like [Checked] for the context of a lock, which [HeldBy] recognizes.
func Held(ctx context.Context, check func()) context.Context {
	return &checkedContext{Context: ctx, check: check, held: func() bool { return ctx.Err() == nil }}
}

// HeldBy reports whether ctx derives from the context of a lock, election, lease or shard that is
// still held. It takes no lock.
func HeldBy(ctx context.Context) bool {
	held, _ := ctx.Value(heldKey{}).(bool)
	return held
}

// WithCancel is like [context.WithCancelCause], but keeps the parent's check of its lease.
func WithCancel(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	return Checked(ctx, func() { _ = parent.Err() }), cancel // a canceled parent cancels ctx
}

// Join returns a child of parent that is also canceled, with the same cause, when other is done. It
// keeps the lease checks of both, and counts as held if either does.
func Join(parent, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	joined := &checkedContext{
		Context: ctx,
		check: func() {
			_ = parent.Err()                                 // a canceled parent cancels ctx
			if cause := context.Cause(other); cause != nil { // AfterFunc cancels asynchronously
				cancel(cause)
			}
		},
		held: func() bool { return HeldBy(parent) || HeldBy(other) },
	}
	return joined, func() {
		stop()
		cancel(context.Canceled)
	}
}
