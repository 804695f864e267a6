package steps

import "sync"

// Once is like [sync.Once], for a function that sends requests. Concurrent callers wait on a
// channel, because a goroutine that waits for a mutex stops the clock of testing/synctest, and the
// request would never complete in an application's test. The zero value is ready to use.
type Once struct {
	mu   sync.Mutex
	done chan struct{} // created by the first call, and closed when it returns; guarded by mu
}

// Do calls f if this is the first call, and otherwise waits until the first call has returned.
func (o *Once) Do(f func()) {
	o.mu.Lock()
	done := o.done
	if done != nil {
		o.mu.Unlock()
		<-done
		return
	}
	done = make(chan struct{})
	o.done = done
	o.mu.Unlock()
	defer close(done)
	f()
}
