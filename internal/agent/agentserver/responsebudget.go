package agentserver

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// memoryShare divides a member's memory limit to give the limit of its responseBudget, which is
	// defaultResponseLimit without a memory limit.
	memoryShare          = 8
	defaultResponseLimit = 256 << 20
	// oldestEvery is the number of grants of which one goes to the oldest waiting read.
	oldestEvery = 4
)

// responseBudget limits the memory of the large subtree responses that a server has not yet sent.
// Each reader gets its own copy of a subtree, which stays in memory for as long as the reader is
// paused or slow. It is safe for concurrent use, and the zero value has the default limit.
//
// The size of a response is known only after the read, so a read proceeds as follows:
//
//  1. It executes. A small response is sent immediately, and never waits for other connections.
//  2. A large response needs a reservation. That is granted if the total is below the limit, so a
//     response of any size fits. A connection requests one at a time; see [subtreeReads].
//  3. Otherwise the read discards its result, waits for the reservation, and executes again. It
//     waits on its own goroutine, without a turn or any of the agent's quota, so heartbeats and
//     other requests continue. It has no session, so no request is ordered after it.
//  4. The reservation ends when the response has been written, or the connection closes.
//
// While a read waits, a connection that has an unsent large response is closed if nothing has
// arrived from it for stallTimeout. A write to the socket is no sign of progress, because kernels
// and relays accept data for a paused process. The agent's receipts are, and so are its heartbeats.
//
// Each paused reader thus keeps its reservation for stallTimeout. If five responses fit, a reader
// that arrived after a hundred paused ones would wait 100 s for its place in order. Capacity
// therefore goes to the newest read whose agent is not silent, which shortens that wait to about
// 5 s. Some grants go to the oldest read instead, so that none waits indefinitely.
type responseBudget struct {
	limit int64 // in bytes; immutable

	mu      sync.Mutex     // guards the remaining fields, and the sizes of the reservations
	total   int64          // of the granted reservations
	waiting []*reservation // the oldest first
	grants  uint           // the number of reservations that were granted after waiting
}

// reservation is one response's share of a responseBudget.
type reservation struct {
	size    int64         // 0 once released
	granted chan struct{} // closed when a wait ends
	written chan struct{} // see protocol.Message.Written
	silent  atomic.Bool   // nothing has arrived from the waiting agent recently
}

// reserve returns a reservation of a positive size, which the caller must release. Unless it is
// granted immediately, the caller must wait for r.granted before using it.
func (b *responseBudget) reserve(size int) (r *reservation, granted bool) {
	r = &reservation{size: int64(size), granted: make(chan struct{}), written: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.full() {
		b.waiting = append(b.waiting, r)
		return r, false
	}
	b.total += r.size
	return r, true
}

// resize corrects the size of a granted reservation, unless it has been released.
func (b *responseBudget) resize(r *reservation, size int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.size != 0 {
		b.total += int64(size) - r.size
		r.size = int64(size)
		b.grant()
	}
}

// release ends a reservation, whether it is granted or waiting.
func (b *responseBudget) release(r *reservation) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.waiting, r); i >= 0 {
		b.waiting = slices.Delete(b.waiting, i, i+1)
	} else {
		b.total -= r.size
	}
	r.size = 0
	b.grant()
}

// contended reports whether a read is waiting.
func (b *responseBudget) contended() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiting) > 0
}

// full reports whether the total has reached the limit. Callers hold mu.
func (b *responseBudget) full() bool { return b.total >= cmp.Or(b.limit, defaultResponseLimit) }

// grant gives the free capacity to waiting reads. Callers hold mu.
func (b *responseBudget) grant() {
	for len(b.waiting) > 0 && !b.full() {
		b.grants++
		i := b.next()
		b.total += b.waiting[i].size
		close(b.waiting[i].granted)
		b.waiting = slices.Delete(b.waiting, i, i+1)
	}
}

// next returns the index of the waiting read that gets the current grant. Callers hold mu.
func (b *responseBudget) next() int {
	if b.grants%oldestEvery == 0 {
		return 0
	}
	for i, r := range slices.Backward(b.waiting) {
		if !r.silent.Load() {
			return i
		}
	}
	return len(b.waiting) - 1 // a healthy agent that is receiving other data sends no pings
}
