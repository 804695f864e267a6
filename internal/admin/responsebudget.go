package admin

import (
	"container/list"
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

const (
	// A read waits for memory until no response has finished for maxIdleWait, which exceeds the
	// time that it takes to detect a stalled one. It waits for at most maxResponseWait, which is
	// less than the default timeout of common proxies.
	maxIdleWait, maxResponseWait = 20 * time.Second, 50 * time.Second
	// stallCheck is how often a shortage of memory checks for stalled responses.
	stallCheck = 250 * time.Millisecond
)

var errResponsesFull = httpjson.Errorf(http.StatusServiceUnavailable,
	"this server has no memory for another large response until slow clients have read theirs: retry, use another member, or raise the memory limit")

// responseBudget bounds the memory that large responses pin until their clients have read them.
//
// A buffer counts once, however many responses hold it, so the polls that share an encoding are
// admitted together. A response may take half of the free memory, which leaves room for smaller
// ones. One that does not fit takes the overdraft, if that is free. The overdraft has no limit, so
// a response may be larger than the budget.
//
// Any other read drops its response, and waits in a queue for a reservation of that size; see
// [response]. While reads wait, responses whose clients have stopped reading are ended. Those that
// make progress never are, because clients that retry would then keep ending each other.
//
// A stream holds the memory of its state for as long as its client likes. Streams therefore share
// half of the budget, and never take the overdraft, so that they cannot lock out the reads.
type responseBudget struct {
	maxBytes func() int64

	mu        sync.Mutex // guards the fields below, and those of each account
	used      int64      // the bytes that count against maxBytes
	streams   int64      // the part of used that streams hold
	overdraft int64      // the bytes that do not
	buffers   map[bufferID]*buffer
	accounts  map[*account]struct{} // those that have pinned memory
	queue     list.List             // of *reservation, oldest first
	finished  time.Time             // when a response last returned memory without being stalled
	checked   time.Time             // when endStalled last ran
}

// bufferID identifies a shared buffer.
type bufferID struct {
	first *byte
	size  int
}

func idOf(b []byte) bufferID { return bufferID{&b[0], len(b)} }

// buffer is the charge for a shared buffer. It can outlast the response that has caused it.
type buffer struct {
	holders int
	counter *int64 // responseBudget.used or responseBudget.overdraft
}

// account is the part of a responseBudget that one response holds.
type account struct {
	out     *delivery.Writer
	pinned  delivery.Memory
	counter *int64 // to which pinned.Own is charged; nil if nothing is pinned
	stalled bool   // the budget has ended the response
}

// reservation is a read that waits for memory.
type reservation struct {
	account *account
	bytes   int64
	granted chan struct{}
}

// An overrun is how far a response may exceed the budget.
type overrun int

const (
	noOverrun overrun = iota
	// A response that has started can only be aborted, so it may continue up to twice the budget.
	doubleOverrun
	anyOverrun
)

// pin replaces the memory that a has pinned with m, and reports whether that was possible.
func (b *responseBudget) pin(a *account, m delivery.Memory, limit overrun) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.grant(false)
	b.remove(a)

	cost := m.Own
	for _, data := range m.Shared {
		if b.buffers[idOf(data)] == nil {
			cost += int64(len(data))
		}
	}
	counter := b.counterFor(cost)
	if counter == nil {
		b.endStalled()
		if limit == noOverrun || limit == doubleOverrun && b.used/2 >= b.maxBytes() {
			return false
		}
		counter = &b.used
	}
	b.add(a, m, counter)
	return true
}

// unpin returns the memory that a has pinned.
func (b *responseBudget) unpin(a *account) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a.counter != nil && !a.stalled {
		b.finished = time.Now()
	}
	b.remove(a)
	b.grant(a.stalled)
}

// hold adds to the memory of the streams, and reports whether that was possible. A negative number
// of bytes always succeeds.
func (b *responseBudget) hold(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if bytes > 0 && b.streams+bytes > b.maxBytes()/2 {
		return false
	}
	b.streams += bytes
	b.used += bytes
	b.grant(false)
	return true
}

// reserve waits until a, which has pinned nothing, can pin the given number of bytes.
func (b *responseBudget) reserve(ctx context.Context, a *account, bytes int64) error {
	r := &reservation{account: a, bytes: bytes, granted: make(chan struct{})}
	b.mu.Lock()
	entry := b.queue.PushBack(r)
	b.grant(false)
	b.mu.Unlock()

	began, tick := time.Now(), time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-r.granted:
			return nil
		case <-ctx.Done():
		case <-tick.C:
		}
		if b.leaveQueue(ctx, entry, began) {
			return errResponsesFull // a concurrent grant lasts until the request ends
		}
	}
}

// leaveQueue removes an entry from the queue if its wait is over, and reports whether it is.
func (b *responseBudget) leaveQueue(ctx context.Context, entry *list.Element, began time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	waited := time.Since(began)
	idle := min(waited, time.Since(b.finished))
	if ctx.Err() == nil && idle < maxIdleWait && waited < maxResponseWait {
		b.endStalled()
		return false
	}
	b.queue.Remove(entry)
	b.grant(false)
	return true
}

// counterFor returns the counter to which further bytes can be charged, or nil. The caller must
// hold b.mu.
func (b *responseBudget) counterFor(bytes int64) *int64 {
	switch {
	case bytes == 0, bytes <= (b.maxBytes()-b.used)/2:
		return &b.used
	case b.overdraft == 0:
		return &b.overdraft
	}
	return nil
}

// add charges m to a, which has pinned nothing. The caller must hold b.mu.
func (b *responseBudget) add(a *account, m delivery.Memory, counter *int64) {
	b.accounts[a] = struct{}{}
	a.pinned, a.counter = m, counter
	*counter += m.Own
	for _, data := range m.Shared {
		shared := b.buffers[idOf(data)]
		if shared == nil {
			shared = &buffer{counter: counter}
			b.buffers[idOf(data)] = shared
			*counter += int64(len(data))
		}
		shared.holders++
	}
}

// remove undoes add, if a has pinned anything. The caller must hold b.mu.
func (b *responseBudget) remove(a *account) {
	if a.counter == nil {
		return
	}
	*a.counter -= a.pinned.Own
	for _, data := range a.pinned.Shared {
		shared := b.buffers[idOf(data)]
		shared.holders--
		if shared.holders == 0 {
			*shared.counter -= int64(len(data))
			delete(b.buffers, idOf(data))
		}
	}
	a.pinned, a.counter = delivery.Memory{}, nil
	delete(b.accounts, a)
}

// grant serves the queue while its next entry fits. The memory of a stalled response goes to the
// newest entries. Otherwise, a crowd of paused clients would stall one after another, ahead of
// every later read. The caller must hold b.mu.
func (b *responseBudget) grant(newestFirst bool) {
	for b.queue.Len() > 0 {
		entry := b.queue.Front()
		if newestFirst {
			entry = b.queue.Back()
		}
		r, _ := entry.Value.(*reservation)
		counter := b.counterFor(r.bytes)
		if counter == nil {
			return
		}
		b.queue.Remove(entry)
		b.add(r.account, delivery.Memory{Own: r.bytes}, counter)
		close(r.granted)
	}
}

// endStalled ends the responses that hold memory for a client that has stopped reading. Their
// handlers then return it. The caller must hold b.mu.
func (b *responseBudget) endStalled() {
	if time.Since(b.checked) < stallCheck {
		return
	}
	b.checked = time.Now()
	for a := range b.accounts {
		if a.out.EndIfStalled() {
			a.stalled = true
		}
	}
}
