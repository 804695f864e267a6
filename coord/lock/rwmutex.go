package lock

import "context"

// RWMutex is a distributed lock that is held by any number of readers or by a single writer. It is
// fair: requests are served in arrival order, so readers cannot starve a writer. When a writer
// releases the lock, the readers queued directly behind it acquire it together.
//
// An RWMutex keeps no local state; each acquisition is a separate contender. It is not reentrant: a
// caller that requests the write lock while holding the read lock deadlocks.
type RWMutex struct{ read, write queue }

// NewRW returns the read-write lock at path. It does not contact the cluster.
func NewRW(node Node, path string, opts ...Option) *RWMutex {
	o := newOptions(opts)
	q := newMutexQueue(node, path, o, "a lock")
	m := &RWMutex{read: q, write: q}
	m.read.name = func(id string) string { return o.rwName(id, "__rlock__", "__READ__") }
	m.read.waitsFor = isWriter
	m.write.name = func(id string) string { return o.rwName(id, "__lock__", "__WRIT__") }
	return m
}

func (o *options) rwName(id, kazoo, curator string) string {
	if o.curator {
		return curatorName(id, curator)
	}
	return id + kazoo
}

// RLock acquires the lock for reading, after all earlier writers have released it. Cancellation and
// retries work as in [Mutex.Acquire]. The fencing token is greater than those of earlier writers
// and less than those of later writers. Concurrent readers have different tokens.
func (m *RWMutex) RLock(ctx context.Context) (*Held, error) { return m.read.take(ctx) }

// TryRLock is like RLock, but fails with [ErrHeld] if a writer holds the lock or is waiting for it.
func (m *RWMutex) TryRLock(ctx context.Context) (*Held, error) {
	return m.read.tryTake(ctx)
}

// Lock acquires the lock for writing, after all earlier readers and writers have released it.
// Cancellation and retries work as in [Mutex.Acquire].
func (m *RWMutex) Lock(ctx context.Context) (*Held, error) { return m.write.take(ctx) }

// TryLock is like Lock, but fails with [ErrHeld] if any contender holds the lock or is waiting for
// it.
func (m *RWMutex) TryLock(ctx context.Context) (*Held, error) {
	return m.write.tryTake(ctx)
}
