package zkcompat

import (
	"sync"
	"sync/atomic"
	"time"
)

// replyMemory divides Config.MaxMemory among the replies of all connections; see [replyFlow]. It is
// safe for concurrent use.
//
// Copies are counted apart from memory.used, because a shortage there closes a connection after
// half a second without progress, which is too short for a client that is only slow.
type replyMemory struct {
	limit int          // Config.MaxMemory; immutable
	load  atomic.Int64 // the approximate sum of the connections' loads

	mu     sync.Mutex
	copied int // the size of the charged copies; guarded by mu
	// sharers counts the charged copies of each replyCopy.data. It is guarded by mu.
	sharers   map[any]int
	checkedAt time.Time // when closeStalledReaders last ran; guarded by mu
}

// replyCopy is the memory of one large result that an agent has received from its member. The
// output.mu of its connection guards it.
type replyCopy struct {
	size int
	// data is the address of the result's value or list, or nil. Clients whose reads the agent has
	// combined receive the same one, which is charged once.
	data    any
	charged bool // size is part of replyMemory.copied
	// discarded is set while the result lacks its data. digest then identifies that data, and
	// requested is set once it is being fetched again.
	discarded, requested bool
	digest               uint64
	next                 *replyCopy // see replyFlow.copies
}

const (
	// replyStallTime is how long a client that holds copies may accept no output while another
	// connection waits for memory.
	replyStallTime = 5 * time.Second
	// stallCheckInterval is the minimum time between two searches for such clients.
	stallCheckInterval = 250 * time.Millisecond
)

// maxLoad returns the total load from which the connections' budgets are taken.
func (m *replyMemory) maxLoad() int { return min(m.limit/2, maxTotalLoad) }

// budget returns the load below which a connection may start a read.
func (m *replyMemory) budget() int { return max((m.maxLoad()-int(m.load.Load()))/4, minBudget) }

// maxPerConn returns the most that one connection retains in copies. It is at least twice the
// budget, so only a wrong forecast reaches it.
func (m *replyMemory) maxPerConn() int { return m.limit / 4 }

// charge counts x toward the limit, unless it does not fit. other is the memory in use for other
// purposes. The last quarter of the limit is reserved for replies that are next to be sent, and
// those may have any size. They need only their client to be released, so waiting for them cannot
// deadlock.
func (m *replyMemory) charge(x *replyCopy, next bool, other int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.sharers[x.data] > 0:
	case next && m.copied < m.limit, other+m.copied+x.size <= m.limit-m.limit/4:
		m.copied += x.size
	default:
		return false
	}
	if x.data != nil {
		if m.sharers == nil {
			m.sharers = make(map[any]int)
		}
		m.sharers[x.data]++
	}
	x.charged = true
	return true
}

// release undoes charge. It does nothing if x is not charged.
func (m *replyMemory) release(x *replyCopy) {
	if !x.charged {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	x.charged = false
	if m.sharers[x.data] > 1 {
		m.sharers[x.data]--
		return
	}
	delete(m.sharers, x.data)
	m.copied -= x.size
}

// stallCheckDue reports whether the caller is the one to search for stalled clients now.
func (m *replyMemory) stallCheckDue() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.checkedAt) < stallCheckInterval {
		return false
	}
	m.checkedAt = time.Now()
	return true
}

// closeStalledReaders closes the connections that hold copies and have accepted no output for
// replyStallTime. A connection calls it while it waits for the memory to send its next reply.
func (s *Server) closeStalledReaders() {
	if !s.replies.stallCheckDue() {
		return
	}
	var stalled []*conn
	for _, c := range s.clients.list() {
		if c.out.stallsWithCopies() {
			stalled = append(stalled, c)
		}
	}
	if len(stalled) > 0 {
		s.closeEvicted(stalled)
	}
}

// stallsWithCopies reports whether the connection holds copies and has been blocked in one write
// for replyStallTime.
func (o *output) stallsWithCopies() bool {
	f := flowOf(o.conn)
	if f == nil {
		return false
	}
	began := time.Duration(f.writingSince.Load())
	if began == 0 || time.Since(o.conn.since)-began < replyStallTime {
		return false
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	holds := f.copies != nil
	for _, s := range o.slots {
		holds = holds || s.copy != nil && s.copy.charged
	}
	return holds && o.dead == nil
}
