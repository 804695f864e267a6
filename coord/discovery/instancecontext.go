package discovery

import (
	"context"
	"sync"
)

// instanceContexts provides contexts that are canceled when an instance leaves the service without
// draining, so that in-flight requests to it can fail over.
type instanceContexts struct {
	mu  sync.Mutex
	all map[string]*instanceContext // by instance ID, created on demand; guarded by mu
}

// instanceContext is a context that is canceled when its instance leaves the service.
type instanceContext struct {
	context.Context
	end context.CancelFunc
}

// instanceContext returns a context that is canceled when i stops being ready for any reason other
// than a drain.
func (w *Watcher) instanceContext(i *Instance) context.Context {
	w.contexts.mu.Lock()
	x := w.contexts.all[i.ID]
	if x == nil {
		x = new(instanceContext)
		x.Context, x.end = context.WithCancel(context.Background())
		if w.contexts.all == nil {
			w.contexts.all = make(map[string]*instanceContext)
		}
		w.contexts.all[i.ID] = x
	}
	w.contexts.mu.Unlock()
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
// fail over. It spares instances that are Draining or Starting, were removed in one of those
// states, or have stopped matching the selection.
func (s *instanceContexts) cancelDeparted(old, cur *Set, drained []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) == 0 || old.ready == cur.ready {
		return
	}
	for _, id := range drained {
		delete(s.all, id)
	}
	compare(old.ready, cur.ready, func(before, after *Instance) {
		if after != nil || s.all[before.ID] == nil {
			return
		}
		x := s.all[before.ID]
		delete(s.all, before.ID)
		if now := cur.Get(before.ID); now == nil || now.State != Draining && now.State != Starting {
			x.end()
		}
	})
}
