package protocol

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
)

const (
	// HeaderSize is the size of a frame's kind and request number.
	HeaderSize = 9
	// MaxFrame limits the size of a frame. A transaction has at most 63 MiB.
	MaxFrame = 64 << 20
	// maxQueued limits the bytes queued on one link, except for Message.Borrowed. A peer that reads
	// more slowly is disconnected.
	maxQueued = 128 << 20
	// fullSize is the size of the unwritten messages above which a link is full. The rest of
	// maxQueued is left for the results of work that had already started.
	fullSize = maxQueued / 2
)

var (
	// ErrFrame reports a protocol violation. It closes the connection.
	ErrFrame   = errors.New("malformed frame")
	errSlow    = errors.New("send queue full: the peer reads too slowly")
	errStalled = errors.New("the peer has stopped confirming the data that is sent to it")
)

// Link is a framed connection with a send queue. Its methods are safe for concurrent use, except
// for Read and Flush.
//
// Messages arrive in the order in which they are queued. An urgent message overtakes all others,
// however long their transfer takes: long frames are sent in parts, and a [window] keeps the rest
// in the queue.
//
// The embedded structs group the fields by their owner. All goroutines share the remaining ones.
type Link struct {
	dialInfo
	readState
	writeState
	sendQueue

	conn   net.Conn  // immutable
	opened time.Time // the origin of the clock in receipts; immutable

	window window
	wake   notify.Signal // wakes a writer that awaits the window

	// retained is the estimated size of the unwritten messages that are not urgent, including those
	// of the batch that the writer has taken.
	retained atomic.Int64
	drained  notify.Signal // see Drained

	arrivals, progress atomic.Uint64 // see the methods of the same names
}

// dialInfo is set by the client that has dialed a link. It is zero for an accepted connection. Only
// RoundTrip changes after the handshake.
type dialInfo struct {
	Addr      string       // the dialed address
	Instance  uint64       // the peer's Welcome.Instance
	RoundTrip atomic.Int64 // the duration of the handshake or of the latest ping
	// Unlimited exempts the send queue from maxQueued. A client retains its requests anyway, and
	// would queue them all again on the next connection.
	Unlimited bool
}

// readState is owned by the goroutine that calls Read.
type readState struct {
	MaxBody int  // the longest body that Read returns
	Borrow  bool // Read may return a body that is valid only until the next Read
	// ReturnConfirms makes Read return KindConfirm frames, which the caller must answer with
	// SendReceipt.
	ReturnConfirms bool
	// ReportProgress makes Read send receipts while a long frame arrives, which shows the peer that
	// this process is alive.
	ReportProgress bool

	in       *reader
	assembly assembly
}

// writeState is owned by the writer, which is the goroutine that claimWriter has selected.
type writeState struct {
	writeDeadline time.Time
	lastWrite     time.Time // when the previous write began
}

// sendQueue passes messages from the senders to the writer.
type sendQueue struct {
	writing sync.WaitGroup // counts running calls of write
	done    chan struct{}  // closed by Fail

	mu           sync.Mutex // guards the remaining fields
	queue        *batch     // nil if no message is queued
	urgent       *batch     // likewise, for the messages that overtake the queue
	writerActive bool       // see claimWriter
	flushPending bool       // see claimFlush
	err          error      // see Fail
}

// NewLink returns a link over c whose idle read buffer has the given size.
func NewLink(c net.Conn, buffer int) *Link {
	return &Link{
		in: newReader(c, buffer), MaxBody: MaxFrame,
		done: make(chan struct{}),
		conn: c, opened: time.Now(), wake: notify.NewSignal(), drained: notify.NewSignal(),
	}
}

// Conn returns the link's connection. The caller must not read, write or close it.
func (l *Link) Conn() net.Conn { return l.conn }

// Done returns a channel that is closed when the link fails.
func (l *Link) Done() <-chan struct{} { return l.done }

// Arrivals returns a counter that grows whenever a frame, or some of a long one, arrives.
func (l *Link) Arrivals() uint64 { return l.arrivals.Load() }

// Progress returns a counter that grows while a transfer advances in either direction. Occasional
// short messages do not count.
func (l *Link) Progress() uint64 { return l.progress.Load() }

// Full reports whether the unwritten messages retain so much that the caller should start no work
// that adds to them.
func (l *Link) Full() bool { return l.retained.Load() > fullSize }

// Drained returns a channel that receives a value when the link is no longer full. The value can be
// outdated, so the receiver must call Full again. Only one goroutine at a time may receive.
func (l *Link) Drained() <-chan struct{} { return l.drained }

// Send queues m without blocking. It does nothing once the link has failed.
func (l *Link) Send(m Message) {
	if l.enqueue(m, l.claimWriter) {
		go l.write()
	}
}

// SendWithNext queues m until another message is written.
func (l *Link) SendWithNext(m Message) { l.enqueue(m, func() bool { return false }) }

// SendInline is like Send, but writes on the calling goroutine if no writer is active. This saves a
// goroutine wakeup, and may block until the peer reads. It leaves later messages to a new writer,
// because a busy link would otherwise detain the caller indefinitely.
func (l *Link) SendInline(m Message) {
	if l.enqueue(m, l.claimWriter) {
		l.writeQueued(true)
	}
}

// enqueue queues m, calls claim with mu held, and returns its result. If the link has failed, it
// does neither, and returns false.
func (l *Link) enqueue(m Message, claim func() bool) bool {
	l.mu.Lock()
	if l.err != nil {
		l.mu.Unlock()
		return false
	}
	queue := &l.queue
	if m.Urgent {
		queue = &l.urgent
		l.wake.Set()
	}
	if *queue == nil {
		*queue = batches.Get().(*batch)
	}
	b := *queue
	added := b.add(&m)
	if queue == &l.queue {
		l.retained.Add(int64(added))
	}
	slow := b.owned > maxQueued && !l.Unlimited
	claimed := claim()
	l.mu.Unlock()
	if slow {
		l.Fail(errSlow)
	}
	return claimed
}

// claimWriter reports whether the caller has become the writer and must call write. Callers hold
// mu.
func (l *Link) claimWriter() bool {
	if l.writerActive {
		return false
	}
	l.writerActive = true
	l.writing.Add(1)
	return true
}

// claimFlush reports whether the caller must call writeDelayed, because nothing else is about to
// write the queue. Callers hold mu.
func (l *Link) claimFlush() bool {
	if l.writerActive || l.flushPending {
		return false
	}
	l.flushPending = true
	return true
}

// writeDelayed starts writing the messages that a Flusher queued, unless they have been written.
func (l *Link) writeDelayed() {
	l.mu.Lock()
	l.flushPending = false
	writes := l.queue != nil && l.claimWriter()
	l.mu.Unlock()
	if writes {
		go l.write()
	}
}

// Fail closes the connection and records err as the cause. Later calls do nothing.
func (l *Link) Fail(err error) {
	l.mu.Lock()
	first := l.err == nil
	if first {
		l.err, l.queue, l.urgent = err, nil, nil
		close(l.done)
	}
	l.mu.Unlock()
	if first {
		l.conn.Close()
	}
}

// Err returns the error passed to Fail, or nil while the link is open.
func (l *Link) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// Wait blocks until the writer has exited.
func (l *Link) Wait() { l.writing.Wait() }
