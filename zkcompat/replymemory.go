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
	copied int // the size of the charged copies, apart from overdraft; guarded by mu
	// overdraft is the size of the copies that did not fit, but precede a write. It is counted
	// apart, so that it delays no other client. It is guarded by mu.
	overdraft int
	charges   map[any]*copyCharge // the charge for each replyCopy.data; guarded by mu
	checkedAt time.Time           // when closeStalledReaders last ran; guarded by mu
}

// copyCharge is the memory of the copies that have the same data. replyMemory.mu guards it.
type copyCharge struct {
	total   *int // replyMemory.copied or replyMemory.overdraft
	size    int
	sharers int
}

// replyCopy is the memory of one large result that an agent has received from its member. The
// output.mu of its connection guards it.
type replyCopy struct {
	size int
	// data is the address of the result's value or list, or nil. Clients whose reads the agent has
	// combined receive the same one, which is charged once.
	data   any
	charge *copyCharge // nil unless the copy is charged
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

// maxPerConn returns the most that one connection retains in copies. It is at least four times the
// budget, so only a wrong forecast reaches it.
func (m *replyMemory) maxPerConn() int { return m.limit / 2 }

// charge counts x toward the limit, unless it does not fit. other is the memory in use for other
// purposes. The last quarter of the limit is reserved for replies that are next to be sent, and
// those may have any size. They need only their client to be released, so waiting for them cannot
// deadlock.
func (m *replyMemory) charge(x *replyCopy, next bool, other int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	fits := m.charges[x.data] != nil || next && m.copied < m.limit ||
		other+m.copied+x.size <= m.limit-m.limit/4
	if fits {
		m.add(x, &m.copied)
	}
	return fits
}

// overdraw counts x toward the overdraft, unless that would exceed the limit.
func (m *replyMemory) overdraw(x *replyCopy) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	fits := m.overdraft+x.size <= m.limit
	if fits {
		m.add(x, &m.overdraft)
	}
	return fits
}

// add adds the size of x to total, unless its data is already charged. Callers hold mu.
func (m *replyMemory) add(x *replyCopy, total *int) {
	x.charge = m.charges[x.data]
	if x.charge == nil {
		x.charge = &copyCharge{total: total, size: x.size}
		*total += x.size
	}
	x.charge.sharers++
	if x.data != nil {
		if m.charges == nil {
			m.charges = make(map[any]*copyCharge)
		}
		m.charges[x.data] = x.charge
	}
}

// release undoes charge or overdraw. It does nothing if x is not charged.
func (m *replyMemory) release(x *replyCopy) {
	if x.charge == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	x.charge.sharers--
	if x.charge.sharers == 0 {
		delete(m.charges, x.data)
		*x.charge.total -= x.charge.size
	}
	x.charge = nil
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

// stallsWithCopies reports whether the connection holds copies and has accepted no output for
// replyStallTime.
func (o *output) stallsWithCopies() bool {
	f := flowOf(o.conn)
	if f == nil || o.checkProgress(f) < replyStallTime {
		return false
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	holds := f.copies != nil
	for _, s := range o.slots {
		holds = holds || s.copy != nil && s.copy.charge != nil
	}
	return holds && o.dead == nil
}

// checkProgress returns how long the client has certainly accepted none of the pending output. A
// blocking write returns only once much of the socket's buffer is free, so the bytes that the
// client's host has acknowledged count too.
func (o *output) checkProgress(f *replyFlow) (stalled time.Duration) {
	if f.writingSince.Load() == 0 {
		return 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	c, began := o.conn, time.Duration(f.writingSince.Load())
	if began == 0 || !o.claimed { // the socket may be closed unless a sender is active
		return 0
	}
	age := time.Since(c.since)
	if n := c.srv.acknowledged(c); n != f.acknowledged {
		f.acknowledged, f.acknowledgedAt = n, age
	}
	return age - max(began, f.acknowledgedAt)
}
