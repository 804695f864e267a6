package discovery

import (
	"sync"
	"sync/atomic"
	"time"
)

// derivation caches the result of Derive for one key.
type derivation[V any] struct {
	last atomic.Pointer[derived[V]]
	mu   sync.Mutex // held while a new result is computed
}

// derived is one immutable result of Derive.
type derived[V any] struct {
	from  *Set
	value V
	next  time.Time // earliest time of the next computation
}

// deriveCooldownFactor is how long [Derive] waits before it recomputes a result, as a multiple of
// the last computation's duration. A large, constantly changing service thus uses at most about 5%
// of one CPU.
const deriveCooldownFactor = 20

// Derive returns the result of calling f on the watcher's current instances, and caches it until
// they change. Servers use it to precompute responses. While a new result is being computed, and
// for a short time afterwards, callers get the previous result. The key identifies the cache entry;
// it must be comparable and unique to f.
func Derive[V any](w *Watcher, key any, f func(*Set) V) V {
	kept, ok := w.derived.Load(key)
	if !ok {
		kept, _ = w.derived.LoadOrStore(key, new(derivation[V]))
	}
	d, ok := kept.(*derivation[V])
	if !ok { // the key is already used with another result type
		return f(w.Set())
	}
	set, last := w.Set(), d.last.Load()
	switch {
	case last == nil:
		d.mu.Lock()
	case last.from == set, time.Now().Before(last.next), !d.mu.TryLock():
		return last.value
	}
	defer d.mu.Unlock()
	if last = d.last.Load(); last != nil && last.from == set {
		return last.value
	}
	began := time.Now()
	next := &derived[V]{from: set, value: f(set)}
	now := time.Now()
	next.next = now.Add(deriveCooldownFactor * now.Sub(began))
	d.last.Store(next)
	return next.value
}
