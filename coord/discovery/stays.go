package discovery

import (
	"context"
	"sync"
)

// stays tells callers who wait for an instance when it has left the service without having said so.
type stays struct {
	mu  sync.Mutex
	all map[string]*stay // of those that somebody waits for, by id; guarded by mu
}

// stay ends when its instance has left.
type stay struct {
	context.Context
	end context.CancelFunc
}

// stay returns a context that ends when i does not get calls any more, and not because it drains.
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
	// Who leaves is taken out of the set first, and then told to those who wait.
	if s := w.Set(); s.ready.get(i.ID) == nil {
		if now := s.all.get(i.ID); now == nil || now.State != Draining {
			over, end := context.WithCancel(context.Background())
			end()
			return over
		}
	}
	return x
}

// tell ends the stays of instances that are ready in was and not in is, unless they are draining.
// drained lists instances that were removed after they announced a drain.
func (s *stays) tell(was, is *Set, drained []string) {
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
