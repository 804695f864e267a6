package config

import "sync"

// subscribers manages the OnChange callbacks of a Value. Each callback runs in its own goroutine,
// so a slow one delays neither the other callbacks nor updates of the value.
type subscribers[T any] struct {
	// idle is closed once the Value has been closed and all its callbacks have returned.
	idle chan struct{}

	mu      sync.Mutex
	all     []*subscriber[T] // guarded by mu
	running int              // number of callback goroutines; guarded by mu
	closed  bool             // no new callback may start; guarded by mu
}

type subscriber[T any] struct {
	f    func(T)
	next *T   // the latest undelivered value, or nil; guarded by subscribers.mu
	busy bool // a goroutine is running f; guarded by subscribers.mu
}

func (s *subscribers[T]) add(f func(T)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, &subscriber[T]{f: f})
}

// notify schedules a call of every callback with v, which must not be modified afterwards. It does
// not wait for the calls.
func (s *subscribers[T]) notify(v *T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	for _, x := range s.all {
		x.next = v
		if !x.busy {
			x.busy = true
			s.running++
			go s.call(x) // joined through s.idle
		}
	}
}

// call runs the subscriber's callback repeatedly, until no newer value is waiting for it.
func (s *subscribers[T]) call(x *subscriber[T]) {
	for v := s.take(x); v != nil; v = s.take(x) {
		x.f(*v)
	}
}

// take returns the next value to deliver to x. If it returns nil, the calling goroutine must exit.
func (s *subscribers[T]) take(x *subscriber[T]) *T {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := x.next
	x.next = nil
	if v != nil && !s.closed {
		return v
	}
	x.busy = false
	s.running--
	s.closeIfIdle()
	return nil
}

// close prevents further callbacks from starting. It is idempotent.
func (s *subscribers[T]) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.closed = true
		s.closeIfIdle()
	}
}

// closeIfIdle closes s.idle if s is closed and no callback is running. The caller must hold s.mu.
func (s *subscribers[T]) closeIfIdle() {
	if s.closed && s.running == 0 {
		close(s.idle)
	}
}
