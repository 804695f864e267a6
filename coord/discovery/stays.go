package discovery

import (
	"context"
	"sync"
)

// stays provides contexts that are canceled when an instance leaves the service without draining,
// so that in-flight requests to it can fail over.
type stays struct {
	mu  sync.Mutex
	all map[string]*stay // by instance ID, created on demand; guarded by mu
}

// stay is a context that is canceled when its instance leaves the service.
type stay struct {
	context.Context
	end context.CancelFunc
}

// stay returns a context that is canceled when i stops being ready for any reason other than a
// drain.
func (w *Watcher) stay(i *Instance) context.Context {
	w.stays.mu.Lock()
	x := w.stays.all[i.ID]
	if x == nil {
		x = new(stay)
		x.Context, x.end = context.WithCancel(context.Background())
		if w.stays.all == nil {
			w.stays.all = make(map[string]*stay)
		}
		w.stays.all[i.ID] = x
	}
	w.stays.mu.Unlock()
	// The instance may have left the service before its context was added above, in which case
	// nothing would cancel that context. Checking the current Set detects this, because the watcher
	// publishes each Set before it cancels the contexts of departed instances.
	if s := w.Set(); s.ready.get(i.ID) == nil {
		if now := s.all.get(i.ID); now == nil || now.State != Draining {
			over, end := context.WithCancel(context.Background())
			end()
			return over
		}
	}
	return x
}

// cancelDeparted cancels the requests to instances that have stopped being ready, so that they can
// fail over. It spares instances that are Draining or Starting, or were removed in one of those
// states.
func (s *stays) cancelDeparted(was, is *Set, drained []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) == 0 || was.ready == is.ready {
		return
	}
	for _, id := range drained {
		delete(s.all, id)
	}
	compare(was.ready, is.ready, func(before, after *Instance) {
		if after != nil || s.all[before.ID] == nil {
			return
		}
		x := s.all[before.ID]
		delete(s.all, before.ID)
		if now := is.Get(before.ID); now == nil || now.State != Draining && now.State != Starting {
			x.end()
		}
	})
}
