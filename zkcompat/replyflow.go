package zkcompat

import (
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/sys/errno"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// replyFlow is the flow control of one connection's reads on an agent. A request of 20 bytes can
// have a reply of a megabyte, which stays in memory until the client reads it. Each such reply is a
// separate copy, and arrives on a link to the member that all clients share. That link must never
// wait for one client, so a read can only be delayed before it starts. Members need no flow
// control, because their results share memory with the tree.
//
// The rule is: count what a connection retains; at the limit, start no further read; close the
// connection only if it makes no progress.
//
// # Counting
//
// A connection's load is the size of its unsent replies, plus a [forecast] for its reads in flight.
// Its budget is (maxLoad − the loads of all connections) / 4, and at least minBudget, where
// maxLoad is half of Config.MaxMemory, up to maxTotalLoad. A single connection thus gets a fifth of
// maxLoad, and paused clients always leave a part for the next one.
//
// # Pausing
//
// While the load is at the budget, the connection's next read waits, and so do all requests after
// it. The reader keeps receiving them, and answers the pings among them; see readahead.go. The
// connection continues as soon as the client has read enough, or the forecast has fallen. A client
// that keeps accepting its replies also keeps its session; see renewWhileReceiving.
//
// # Wrong forecasts
//
// A client can follow a thousand small reads with a thousand large ones in the same directory,
// which then all start. The agent therefore charges each large result to Config.MaxMemory, as a
// replyCopy. If the copy does not fit, the agent discards the data, keeps the rest of the result,
// and fetches the data again when the client is ready for it; see refetch.go. The memory limit
// therefore does not depend on the forecast.
//
// # Writes
//
// A client that pipelines get(x) and delete(x) would lose the value if the agent discarded it. So a
// write waits while an earlier result is discarded, and once it has started, the earlier results
// are kept. Those that do not fit go to an overdraft of another Config.MaxMemory, and are discarded
// only if that is full too. A write never waits for reads in flight.
//
// # Closing
//
// While a connection waits for the memory to send its next reply, the server closes those that
// hold copies and have accepted no output for replyStallTime. Otherwise a client that does not read
// stays connected for as long as its session lives.
//
// A client can send closeSession and close its socket while that request is still paused. A reset
// therefore does not close a delayed connection immediately. The sender drops its output, and the
// reader receives the remaining input. If that includes closeSession, the reader continues in
// order, but skips the reads. Otherwise it drops the input, because the client may resume its
// session and repeat the requests.
//
// # Example
//
// With 64 MiB of memory, a client sends 900 reads of 1 MB and stops reading. The agent forwards
// seven of them, and one more for each reply that the socket accepts. It then retains seven replies
// and the remaining requests. Other clients have a budget of about 5 MiB.
//
// A connection has no replyFlow before its first read. output.mu guards the fields, unless their
// comments state otherwise.
type replyFlow struct {
	// full is set if the load had reached the budget at its last change. It lets the reader start
	// most reads without a further lock.
	full atomic.Bool
	// writingSince is the connection's age when its current blocking write began, or 0 if there is
	// none. The sender writes it without output.mu.
	writingSince atomic.Int64
	// reset is set once the client has reset a delayed connection. It is written under output.mu.
	reset atomic.Bool

	paused     bool        // the reader is waiting in pause
	pausedOp   jute.Opcode // the request for which it waits
	refetching bool        // the goroutine of conn.refetch is running
	discarded  int32       // the number of replies whose data must be fetched again

	delayedAt   time.Duration // the connection's age when a request last had to wait, or 0
	beforeWrite uint64        // the seq of the last request before the latest write

	acknowledged   uint32        // the last result of Server.acknowledged
	acknowledgedAt time.Duration // the connection's age when that result last changed

	expected forecast
	retained int        // the size of the unsent replies to reads, including sending
	sending  int        // the part of retained that the sender has taken
	copies   *replyCopy // the list of the copies in sending
	reported int        // the connection's part of replyMemory.load

	ahead     readAhead    // owned by the reader
	receiving receiveCheck // has its own mutex
}

const (
	// minBudget is the load below which a connection may always start a read.
	minBudget = 256 << 10
	// maxTotalLoad keeps the expected replies below the 128 MiB of unsent responses at which a
	// member disconnects an agent, if they are copies that it cannot borrow from its tree.
	maxTotalLoad = 96 << 20
	// coldShares is the number of connections whose unconfirmed forecasts can fill maxLoad.
	coldShares = 32
	// stringOverhead is the approximate memory of a string, apart from its bytes.
	stringOverhead = 24
)

// readsStoredData reports whether the size of a reply depends on the znodes instead of its request.
func readsStoredData(op jute.Opcode) bool {
	switch op {
	case jute.OpGetData, jute.OpGetChildren, jute.OpGetChildren2, jute.OpGetACL,
		jute.OpGetEphemerals, jute.OpMultiRead:
		return true
	}
	return false
}

// changesStoredData reports whether a request can change the result of an earlier read.
func changesStoredData(op jute.Opcode) bool {
	switch op {
	case jute.OpCreate, jute.OpCreate2, jute.OpCreateContainer, jute.OpCreateTTL, jute.OpDelete,
		jute.OpSetData, jute.OpSetACL, jute.OpMulti, jute.OpReconfig, jute.OpCloseSession:
		return true
	}
	return false
}

// reads returns the number of reads in s that flow control counts.
func (s *slot) reads() int {
	switch {
	case s.op == jute.OpMultiRead:
		return len(s.parts)
	case readsStoredData(s.op):
		return 1
	}
	return 0
}

// memorySize estimates the memory that the result in s retains.
func (s *slot) memorySize() int {
	strings := len(s.receipt.View.Children) + 2*len(s.receipt.View.ACL)
	for i := range s.parts {
		strings += len(s.parts[i].view.Children)
	}
	return s.size() + stringOverhead*strings
}

// flowOf returns the replyFlow of c, or nil if it has none. c may be nil.
func flowOf(c *conn) *replyFlow {
	if c != nil {
		if a := c.lease.Load(); a != nil {
			return a.flow.Load()
		}
	}
	return nil
}

// startReads counts the reads of s, which has just been queued. Callers hold mu.
func (o *output) startReads(s *slot) {
	n, c := s.reads(), o.conn
	if n == 0 || c == nil || !c.srv.cfg.SessionsWait {
		return
	}
	f := flowOf(c)
	if f == nil {
		f = new(replyFlow)
		c.lease.Load().flow.Store(f)
		if o.claimed { // the sender may already be blocked
			f.beginWrite(c)
		}
	}

	s.kind = kindOf(s, c.srv.hashSeed)
	f.expected.start(s, n, s.at.Sub(c.since))
	o.updateLoad(f)
}

// finishReads replaces the forecast for the reads of s with their result. Callers hold mu.
func (o *output) finishReads(s *slot) {
	n, f := s.reads(), flowOf(o.conn)
	if n == 0 || f == nil || o.retired {
		return
	}
	size := s.memorySize()
	f.expected.finish(s, n, size/n)
	if o.keepResult(f, s, size) {
		s.retained = size
		f.retained += size
	}
	o.updateLoad(f)
}

// beginSending records that the sender has taken s from the reply queue. Callers hold mu.
func (o *output) beginSending(s *slot) {
	if s.retained == 0 {
		return
	}
	f := flowOf(o.conn)
	f.sending += s.retained
	if s.copy != nil {
		s.copy.next, f.copies = f.copies, s.copy
	}
}

// finishSending releases the replies that the sender had taken. Callers hold mu.
func (o *output) finishSending() {
	f := flowOf(o.conn)
	if f == nil {
		return
	}
	if f.writingSince.Load() != 0 {
		f.writingSince.Store(0)
	}
	if f.sending == 0 {
		return
	}
	for ; f.copies != nil; f.copies = f.copies.next {
		o.conn.srv.replies.release(f.copies)
	}
	f.retained -= f.sending
	f.sending = 0
	o.updateLoad(f)
}

// releaseReplies releases all that a closed connection has counted. Callers hold mu.
func (o *output) releaseReplies() {
	f := flowOf(o.conn)
	if f == nil {
		return
	}
	o.finishSending()
	for _, s := range o.slots {
		if s.copy != nil {
			o.conn.srv.replies.release(s.copy)
		}
	}
	f.expected, f.retained = forecast{}, 0
	o.updateLoad(f)
}

// updateLoad reports a changed load to the server, compares it with the budget, and wakes the
// paused reader if it may continue. Callers hold mu.
func (o *output) updateLoad(f *replyFlow) {
	all := &o.conn.srv.replies
	load := f.retained + f.expected.bytes()

	// A client that does not pipeline, and small changes, cause no write to the shared counter. The
	// caps keep a wrong forecast, or a few cold ones, from taking the budget of all other
	// connections.
	shared := f.retained
	if f.expected.reads() > 1 {
		shared = min(load, f.retained+f.expected.confirmedBytes()+all.maxLoad()/coldShares)
	}
	shared = min(shared, all.maxLoad()/4)
	if shared <= minBudget {
		shared = 0
	}
	if change := shared - f.reported; max(change, -change) > f.reported/8 {
		all.load.Add(int64(change))
		f.reported = shared
	}

	full := f.discarded > 0 || load >= minBudget && load >= all.budget()
	if full {
		f.expected.limited()
	}
	if full != f.full.Load() {
		f.full.Store(full)
	}
	if f.paused && !f.delays(f.pausedOp) {
		o.broadcast()
	}
}

// beginWrite records that the sender starts a blocking write, so the previous one has made
// progress. f may be nil.
func (f *replyFlow) beginWrite(c *conn) {
	if f != nil {
		f.writingSince.Store(int64(max(time.Since(c.since), 1)))
	}
}

// retainsLargeReplies reports whether the unsent replies to reads exceed freeBytes.
func (o *output) retainsLargeReplies(f *replyFlow) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return f.retained > freeBytes
}

// delays reports whether a request with the given opcode must wait. Callers hold output.mu.
func (f *replyFlow) delays(op jute.Opcode) bool {
	return readsStoredData(op) && f.full.Load() || changesStoredData(op) && f.discarded > 0
}

// mustFindClose reports whether the connection may only continue if its input includes
// closeSession. Only the reader calls it.
func (f *replyFlow) mustFindClose() bool { return f.reset.Load() && !f.ahead.closes }

// skipsReads reports whether the client can no longer receive replies. f may be nil.
func (f *replyFlow) skipsReads() bool { return f != nil && f.reset.Load() }

// mustPause reports whether the request in body must wait in pause. Only the reader calls it.
func (c *conn) mustPause(body []byte) bool {
	f := flowOf(c)
	if f == nil {
		return false
	}
	op := opcodeOf(body)
	if f.mustFindClose() {
		return true
	}
	if !f.full.Load() && !changesStoredData(op) {
		return false
	}
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	return !c.out.admit(f, op)
}

// admit reports whether a request may start. It announces a write in the same critical section, so
// that no earlier result is discarded in between. Callers hold mu.
func (o *output) admit(f *replyFlow, op jute.Opcode) bool {
	if f.delays(op) {
		f.delayedAt = max(time.Since(o.conn.since), 1)
		return false
	}
	if changesStoredData(op) {
		f.beforeWrite = o.lastSeq()
	}
	return true
}

// pause blocks until a request with the given opcode may start, or the connection starts to close.
// Meanwhile it calls receive at intervals of readAheadInterval. Only the reader calls it, and must
// call memory.unprotect after handling the request.
func (c *conn) pause(op jute.Opcode, receive func()) error {
	if c.stored > 0 { // the request is complete, so its client must not be closed as stalled
		c.srv.memory.protect(c, int(c.stored))
	}
	f := flowOf(c)
	f.ahead.closes = f.ahead.closes || op == jute.OpCloseSession
	for {
		// The interval spans pauses, because a slow client causes many short ones.
		reset := f.mustFindClose()
		if age := time.Since(c.since); age >= f.ahead.due || reset {
			f.ahead.due = age + readAheadInterval
			receive()
		}
		if reset && !f.ahead.closes {
			c.out.kill(errGone)
		}

		admitted := c.out.awaitAdmission(f, op, f.ahead.due-time.Since(c.since))
		if err := c.closeReason(); err != nil {
			return err
		}
		if admitted {
			c.receivedAt = time.Now()
			return nil
		}
	}
}

// awaitAdmission blocks for at most the given time while a request must wait, and reports whether
// it may start.
func (o *output) awaitAdmission(f *replyFlow, op jute.Opcode, limit time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	expired := false // guarded by mu
	timer := time.AfterFunc(limit, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		expired = true
		o.broadcast()
	})
	defer timer.Stop()

	o.updateLoad(f) // other connections may have left a larger budget
	o.yieldToWriters()
	f.paused, f.pausedOp = true, op
	for !o.admit(f, op) && !f.mustFindClose() && !expired && o.dead == nil && !o.leaving {
		o.await()
	}
	f.paused = false
	return !f.mustFindClose() && o.admit(f, op)
}

// outlivesReset reports whether the sender must drop its output and continue after the given write
// error, because flow control may have delayed a closeSession request.
func (o *output) outlivesReset(err error) bool {
	f := flowOf(o.conn)
	if f == nil {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	delayed := f.paused || f.delayedAt > 0 && time.Since(o.conn.since)-f.delayedAt < backlogTime
	if delayed && errno.Is(err, syscall.ECONNRESET, syscall.EPIPE) {
		f.reset.Store(true)
		o.broadcast()
	}
	return f.reset.Load()
}
