package resolver

import (
	"context"
	"iter"
	"net"
	"time"
)

type contextKey struct{}

// NewContext returns a context that carries a new Resolver for lookup, and the function that closes
// that Resolver.
func NewContext(ctx context.Context, lookup LookupFunc) (_ context.Context, closeResolver func()) {
	r := New(lookup)
	return context.WithValue(ctx, contextKey{}, r), r.Close
}

// FromContext returns the Resolver of ctx, or nil.
func FromContext(ctx context.Context) *Resolver {
	r, _ := ctx.Value(contextKey{}).(*Resolver)
	return r
}

// Dialer is a net.Dialer that resolves names with the Resolver of the dial's context. If that has
// none, the lookup ends with the dial. Timeout limits each connection attempt, but not the lookup.
type Dialer net.Dialer

// DialContext is like [net.Dialer.DialContext], for the networks "tcp" and "udp".
func (d *Dialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	r := FromContext(ctx)
	if r == nil {
		r = New(System)
		defer r.Close()
	}
	if r.Simulated != nil {
		return r.Simulated(ctx, addr)
	}
	return r.Dial(ctx, addr, func(ctx context.Context, addr string) (net.Conn, error) {
		return (*net.Dialer)(d).DialContext(ctx, network, addr)
	})
}

// ResolvedFirst looks up the names in addrs concurrently, with the Resolver of ctx. It yields addrs
// in order, except that names whose first lookup takes longer than wait come last. A caller that
// tries one address after another thus waits for a slow name only if it needs that name.
func ResolvedFirst(ctx context.Context, addrs []string, wait time.Duration) iter.Seq[string] {
	return func(yield func(string) bool) {
		r := FromContext(ctx)
		if r != nil {
			r.Prefetch(addrs...)
		}
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		var slow []string
		for _, addr := range addrs {
			if host, _, ok := nameIn(addr); ok && r != nil && r.await(ctx, host).Finished.IsZero() {
				slow = append(slow, addr)
			} else if !yield(addr) {
				return
			}
		}
		for _, addr := range slow {
			if !yield(addr) {
				return
			}
		}
	}
}

// WithTimeout is like [context.WithTimeout], but the timeout restarts whenever a user of the
// Resolver of ctx has waited for the first lookup of a name. It is for a limit on a peer's response
// that would otherwise be spent on finding the peer. Each name can extend it by at most one lookup.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	r := FromContext(ctx)
	if r == nil {
		return context.WithTimeout(ctx, timeout)
	}
	ctx, cancel := context.WithCancel(ctx)
	c := &timeoutContext{Context: ctx, done: make(chan struct{})}
	go func() {
		defer close(c.done)
		for left := timeout; left > 0; left = timeout - r.sinceLastWait() {
			select {
			case <-time.After(left):
			case <-ctx.Done():
				c.err = ctx.Err()
				return
			}
		}
		c.err = context.DeadlineExceeded
	}()
	return c, func() {
		cancel()
		<-c.done
	}
}

// sinceLastWait returns for how long no caller has waited for the first lookup of a name.
func (r *Resolver) sinceLastWait() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waiters > 0 {
		return 0
	}
	return time.Since(r.waited)
}

// timeoutContext is a context that can expire without having announced a deadline.
type timeoutContext struct {
	context.Context
	done chan struct{}
	err  error // set before done is closed
}

func (c *timeoutContext) Done() <-chan struct{} { return c.done }

func (c *timeoutContext) Err() error {
	select {
	case <-c.done:
		return c.err
	default:
		return nil
	}
}
