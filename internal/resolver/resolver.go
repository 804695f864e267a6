// Package resolver resolves host names and dials them, so that a slow name server delays only the
// first use of a name.
//
// A lookup can take much longer than a dial may. With the first of two name servers down, the
// system's resolver needs 5 s for each lookup, and remembers nothing. If a lookup ended with the
// dial that started it, no dial would ever succeed. A [Resolver] therefore follows three rules:
//
//   - A lookup outlives its caller, and its result is kept. Each name has at most one in flight.
//   - Every use of a name starts a lookup, and waits briefly for it. With working DNS, a changed
//     address is thus used immediately, and no TTL is involved.
//   - After that wait, the known addresses are used. They survive a failed lookup, unless the name
//     server reports that the name does not exist.
//
// For example, if lookups take 5 s and dials may take 2 s, the first two dials of a name fail. The
// third connects at second 5, and later ones take at most 250 ms longer than with an IP address.
//
// Each node, agent and command owns one Resolver, and closes it. Code that does not have its owner
// at hand receives it in a context; see [NewContext].
package resolver

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupTimeout limits one lookup. The system's resolver needs 5 s for each silent name server
	// and each search domain.
	lookupTimeout = 30 * time.Second
	// minWait is how long the users of a name with known addresses wait for a lookup, counted from
	// its start. If the previous lookup took at most workingLookup, they wait twice that time
	// longer, because a distant name server is not a broken one.
	minWait       = 250 * time.Millisecond
	workingLookup = time.Second
	// maxLookups limits the concurrent lookups. Further ones wait for their turn.
	maxLookups = 64
	// maxNames limits the cache, which evicts the least recently used name.
	maxNames = 20_000
)

// LookupFunc returns the IP addresses of a host, in order of preference. It must return when ctx is
// done.
type LookupFunc func(ctx context.Context, host string) ([]string, error)

// System is the LookupFunc of the operating system.
func System(ctx context.Context, host string) (ips []string, err error) {
	addrs, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	for _, addr := range addrs {
		ips = append(ips, addr.String())
	}
	return ips, err
}

// Resolver looks up names in the background, and caches the results. It is safe for concurrent use,
// and runs goroutines only while lookups are in flight.
type Resolver struct {
	// Simulated, if not nil, replaces the system's network for every [Dialer] that uses the
	// Resolver. It receives host names unresolved. Set it before the first use.
	Simulated DialFunc

	lookup LookupFunc
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	slots  chan struct{} // a semaphore for lookups
	work   sync.WaitGroup

	mu     sync.Mutex // guards the fields below and all entries
	names  map[string]*entry
	recent list.List // of *entry, with the most recently used first
	// waiters counts the callers that wait for the first lookup of a name, and waited is when the
	// last of them returned. See WithTimeout.
	waiters int
	waited  time.Time
}

type entry struct {
	State
	host    string
	took    time.Duration // by the last lookup
	element *list.Element
}

// State is what a Resolver knows about a name.
type State struct {
	// IPs are the known addresses. The caller must not modify them.
	IPs []string
	// Err is a *net.DNSError if the last lookup has failed, or the first one is in flight.
	Err error
	// Finished is when the last lookup finished. It is zero during the first one.
	Finished time.Time
	// Started is when the lookup in flight started, and Done is closed when it finishes. Done is
	// nil if there is none.
	Started time.Time
	Done    <-chan struct{}
}

// New returns a Resolver that uses lookup. The caller must call Close.
func New(lookup LookupFunc) *Resolver {
	r := &Resolver{
		lookup: lookup, slots: make(chan struct{}, maxLookups), names: make(map[string]*entry),
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close cancels the lookups in flight and waits for them. Later lookups fail.
func (r *Resolver) Close() {
	r.mu.Lock()
	r.cancel() // under the lock, so that no lookup starts during Wait
	r.mu.Unlock()
	r.work.Wait()
}

// isName reports whether host needs a lookup.
func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return host != "" && err != nil
}

// nameIn returns the host of addr, and whether addr has the form NAME:PORT.
func nameIn(addr string) (host, port string, ok bool) {
	host, port, err := net.SplitHostPort(addr)
	return host, port, err == nil && isName(host)
}

// Prefetch starts to look up the names in addrs, which have the form HOST:PORT, so that their
// delays overlap.
func (r *Resolver) Prefetch(addrs ...string) {
	for _, addr := range addrs {
		if host, _, ok := nameIn(addr); ok {
			r.Refresh(host, 0)
		}
	}
}

// Refresh starts a lookup of a name, unless one is in flight or has finished less than maxAge ago.
// It returns the name's state without waiting.
func (r *Resolver) Refresh(host string, maxAge time.Duration) State {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refresh(host, maxAge).State
}

// Peek returns the state of a name without starting a lookup. It is zero for an unknown name.
func (r *Resolver) Peek(host string) State {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.names[host]; e != nil {
		return e.State
	}
	return State{}
}

// refresh implements Refresh. Callers hold mu.
func (r *Resolver) refresh(host string, maxAge time.Duration) *entry {
	failed := func(cause string) *entry {
		return &entry{Err: &net.DNSError{Err: cause, Name: host}, Finished: time.Now()}
	}
	if r.ctx.Err() != nil {
		return failed("the resolver is closed")
	}
	e := r.names[host]
	if e == nil {
		if len(r.names) == maxNames && !r.evict() {
			return failed("too many names are being looked up")
		}
		e = &entry{Err: pendingError(host, nil), host: host}
		e.element, r.names[host] = r.recent.PushFront(e), e
	}
	r.recent.MoveToFront(e.element)
	if e.Done == nil && time.Since(e.Finished) >= maxAge {
		done := make(chan struct{})
		e.Started, e.Done = time.Now(), done
		r.work.Go(func() {
			defer close(done)
			r.update(e)
		})
	}
	return e
}

// evict removes the least recently used name, unless its lookup is in flight. Callers hold mu.
func (r *Resolver) evict() bool {
	e := r.recent.Back().Value.(*entry)
	if e.Done != nil {
		return false
	}
	r.recent.Remove(e.element)
	delete(r.names, e.host)
	return true
}

// update performs one lookup and stores its result.
func (r *Resolver) update(e *entry) {
	r.slots <- struct{}{} // after Close, the holders return immediately
	ctx, cancel := context.WithTimeout(r.ctx, lookupTimeout)
	ips, err := r.lookup(ctx, e.host)
	cancel()
	<-r.slots

	failure := lookupError(e.host, ips, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case failure == nil:
		e.IPs, e.Err = ips, nil
	case failure.IsNotFound:
		e.IPs, e.Err = nil, failure
	default:
		e.Err = failure
	}
	e.Finished, e.took, e.Done = time.Now(), time.Since(e.Started), nil
}

// lookupError returns the error for the result of a lookup, or nil. It matches no context error,
// because a caller would mistake that for the end of its own context.
func lookupError(host string, ips []string, err error) *net.DNSError {
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		failure := *dns
		failure.UnwrapErr = nil
		return &failure
	}
	switch {
	case err != nil:
		timeout := errors.Is(err, context.DeadlineExceeded)
		return &net.DNSError{Err: err.Error(), Name: host, IsTimeout: timeout}
	case len(ips) == 0:
		return &net.DNSError{Err: "the DNS response has no addresses", Name: host, IsNotFound: true}
	}
	return nil
}

// LookupHost returns the addresses of host, which may be an IP address. If addresses are known, it
// waits only briefly for a current result, and for at most half of the time that ctx has left.
//
// The error is that of the last lookup, so it may come with addresses from an earlier one. Those
// are worth dialing, but are no evidence of what the name stands for now.
func (r *Resolver) LookupHost(ctx context.Context, host string) ([]string, error) {
	if !isName(host) {
		return []string{host}, nil
	}
	s := r.await(ctx, host)
	return s.IPs, s.Err
}

// await starts a lookup, and waits as LookupHost describes. The result has addresses or an error.
func (r *Resolver) await(ctx context.Context, host string) State {
	r.mu.Lock()
	e := r.refresh(host, 0)
	s, wait := e.State, e.remainingWait(ctx)
	first := s.Finished.IsZero()
	if first {
		r.waiters++
	}
	r.mu.Unlock()

	var expired <-chan time.Time
	if len(s.IPs) > 0 {
		expired = time.After(wait)
	}
	if s.Done != nil {
		select {
		case <-s.Done:
		case <-expired:
		case <-ctx.Done():
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if first {
		r.waiters--
		r.waited = time.Now()
	}
	if s = e.State; s.Finished.IsZero() {
		s.Err = pendingError(host, ctx.Err())
	}
	return s
}

// pendingError describes a name whose first lookup is in flight. cause may be nil.
func pendingError(host string, cause error) error {
	return &net.DNSError{
		Err: "no name server has responded yet", Name: host, UnwrapErr: cause,
		IsTimeout: true, IsTemporary: true,
	}
}

// remainingWait returns how long a caller waits for the lookup in flight before it uses the known
// addresses.
func (e *entry) remainingWait(ctx context.Context) time.Duration {
	wait := minWait - time.Since(e.Started)
	if e.took <= workingLookup {
		wait += 2 * e.took
	}
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	return wait
}

// ListenAddress returns addr with its name replaced by the address on which net.Listen would
// listen: the first IPv4 address, if there is one.
func (r *Resolver) ListenAddress(ctx context.Context, addr string) (string, error) {
	host, port, ok := nameIn(addr)
	if !ok {
		return addr, nil
	}
	ips, err := r.LookupHost(ctx, host)
	if len(ips) == 0 {
		return "", fmt.Errorf("listen on %s: %w", addr, err)
	}
	for _, ip := range ips {
		if !isIPv6(ip) {
			return net.JoinHostPort(ip, port), nil
		}
	}
	return net.JoinHostPort(ips[0], port), nil
}
