package protocol

import (
	"encoding/binary"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/internal/yield"
)

const (
	// writeTimeout is how long the peer may accept no data. At least half of it remains when a
	// write starts.
	writeTimeout = 20 * time.Second
	// maxSharedWrite limits the bytes that bypass the window in the write of an urgent message.
	maxSharedWrite = 1 << 10
	// minSharedValue is the size from which a Message.Shared is worth a map entry.
	minSharedValue = 16 << 10
	// busyInterval is the time between two writes below which the writer tries to batch messages.
	busyInterval = 50 * time.Microsecond
	// maxPooledOutput and maxPooledMessages are the capacities above which a batch is not reused.
	maxPooledOutput, maxPooledMessages = 2 * maxPart, 4096
)

// batch holds the messages that are written together. Batches are pooled, so that an idle link has
// no buffers and a busy one allocates none.
type batch struct {
	messages []Message
	retained int         // estimated bytes that the messages retain
	owned    int         // the part of retained that is not borrowed
	shared   map[any]int // the index of the last message that references each Shared
	out      []byte
	codec    wire.Codec
}

var batches = sync.Pool{New: func() any { return new(batch) }}

// add appends a copy of m, and returns by how much that has increased b.retained.
func (b *batch) add(m *Message) (added int) {
	m.retained = m.Size + HeaderSize
	added = m.retained
	if key := m.Shared.first; key != nil {
		// A shared value is retained until its last message is written, so that one pays for it.
		if previous, ok := b.shared[key]; ok {
			b.messages[previous].retained -= m.Shared.size
			added -= m.Shared.size
		} else if b.shared == nil {
			b.shared = make(map[any]int)
		}
		b.shared[key] = len(b.messages)
	}

	b.messages = append(b.messages, *m)
	b.retained += added
	b.owned += min(added, m.retained-m.Borrowed)
	return added
}

// release returns b to the pool.
func (b *batch) release() {
	if cap(b.out) <= maxPooledOutput && cap(b.messages) <= maxPooledMessages {
		clear(b.messages)
		*b = batch{messages: b.messages[:0], out: b.out[:0]}
		batches.Put(b)
	}
}

// Departure is a time before which a message cannot have reached the peer. It advances while the
// message waits behind a transfer, and the message can be withdrawn until its own transfer begins.
type Departure struct {
	queued time.Time
	delay  atomic.Int64
	taken  atomic.Bool // by the writer or by Withdraw, whichever is first
}

// Reset records when the message is queued. No link may be writing it.
func (d *Departure) Reset(queued time.Time) {
	d.queued = queued
	d.delay.Store(0)
	d.taken.Store(false)
}

// Withdraw keeps the queued message from being sent. It returns false if that is too late.
func (d *Departure) Withdraw() bool { return !d.taken.Swap(true) }

// begin reports whether the message is still to be sent, and then prevents its withdrawal. d may be
// nil.
func (d *Departure) begin() bool { return d == nil || !d.taken.Swap(true) }

// Time returns the time of the departure.
func (d *Departure) Time() time.Time { return d.queued.Add(time.Duration(d.delay.Load())) }

// postpone records that the message was still incomplete at the given time. d may be nil.
func (d *Departure) postpone(at time.Time) {
	if d != nil && at.After(d.queued) {
		d.delay.Store(int64(at.Sub(d.queued)))
	}
}

// write drains the queues and returns, so that an idle link has no writer goroutine.
func (l *Link) write() { l.writeQueued(false) }

// writeQueued implements write. If once is set, it writes one batch, and starts another writer for
// any messages that have been queued meanwhile.
func (l *Link) writeQueued(once bool) {
	defer l.writing.Done()
	if time.Since(l.lastWrite) < busyInterval {
		// A new goroutine runs before those that are already waiting. Let them add their messages,
		// or each would need its own system call.
		runtime.Gosched()
	}
	for wrote := false; ; wrote = true {
		l.mu.Lock()
		if once && wrote && (l.queue != nil || l.urgent != nil) {
			l.mu.Unlock()
			l.writing.Add(1)
			go l.write()
			return
		}
		l.shareUrgentWrite()
		b, active := l.queue, l.queue != nil || l.urgent != nil
		l.queue, l.writerActive = nil, active
		l.mu.Unlock()
		var err error
		switch {
		case !active:
			return
		case b == nil:
			err = l.writeUrgent()
		default:
			err = l.writeBatch(b)
			b.release()
		}
		if err != nil {
			l.Fail(err)
		}
	}
}

// shareUrgentWrite moves a few messages of a Flusher after the urgent ones, which saves an idle
// agent's connection a write. Only the writer calls it, with mu held and between two batches, so the
// messages keep their order.
func (l *Link) shareUrgentWrite() {
	if b := l.queue; b != nil && l.urgent != nil && l.flushPending && b.retained <= maxSharedWrite {
		l.urgent.messages = append(l.urgent.messages, b.messages...)
		l.queue = nil
		l.reduceRetained(b.retained)
		b.release()
	}
}

// writeUrgent writes the queued urgent messages, if there are any.
func (l *Link) writeUrgent() (err error) {
	l.mu.Lock()
	b := l.urgent
	l.urgent = nil
	l.mu.Unlock()
	if b == nil {
		return nil
	}
	defer b.release()
	for i := range b.messages {
		if !b.messages[i].Departure.begin() {
			continue
		}
		if b.out, err = appendMessage(b.out, &b.messages[i], &b.codec, false); err != nil {
			return err
		}
	}
	return l.Flush(b.out)
}

// writeBatch writes the messages of b in order, and urgent messages in between.
func (l *Link) writeBatch(b *batch) error {
	b.shared = nil // its keys would retain the values of written messages
	for rest := b.messages; len(rest) > 0; {
		unwritten := rest
		floor := minWindow
		if rest[0].Size < longBody {
			floor = burstWindow
		}
		part, now, err := l.awaitWindow(floor)
		if err != nil {
			return err
		}
		var last *Message
		var begin int               // the offset of last's frame
		var omitted []wire.Omission // from that frame
		for b.out = b.out[:0]; len(rest) > 0 && len(b.out) < part && omitted == nil; rest = rest[1:] {
			if !rest[0].Departure.begin() {
				continue
			}
			last, begin = &rest[0], len(b.out)
			last.Departure.postpone(now)
			// The values in a response are immutable. Copying them all at once would cost a member up
			// to 32 MiB for each connection that reads a subtree.
			gather := last.Size >= maxPart && last.Kind == KindResponse
			if b.out, err = appendMessage(b.out, last, &b.codec, gather); err != nil {
				return err
			}
			omitted = b.codec.Omitted()
		}
		if len(b.out)-begin > part || omitted != nil {
			err = l.writeInParts(b.out[:begin], insertOmitted(b.out, begin, omitted), last)
		} else {
			b.out = l.requestReceipt(b.out, 0, part, now)
			err = l.Flush(b.out)
		}
		if err != nil {
			return err
		}
		l.forget(b, unwritten[:len(unwritten)-len(rest)])
	}
	return nil
}

// forget drops the references to messages of b that have been written. The rest of a batch can take
// minutes on a slow link.
func (l *Link) forget(b *batch, written []Message) {
	size := 0
	for i := range written {
		size += written[i].retained
		if done := written[i].Written; done != nil {
			b.out, b.codec = nil, wire.Codec{} // they hold the encoded message
			close(done)
		}
	}
	clear(written)
	l.reduceRetained(size)
}

// reduceRetained subtracts size from l.retained, and signals if the link is then no longer full.
func (l *Link) reduceRetained(size int) {
	if left := l.retained.Add(-int64(size)); left <= fullSize && left+int64(size) > fullSize {
		l.drained.Set()
	}
}

// insertOmitted returns the frame that starts at out[begin], with the omitted slices in place.
func insertOmitted(out []byte, begin int, omitted []wire.Omission) net.Buffers {
	frame := make(net.Buffers, 0, 2*len(omitted)+1)
	for _, o := range omitted {
		frame, begin = append(frame, out[begin:o.At], o.Data), o.At
	}
	return append(frame, out[begin:])
}

// writeInParts writes the complete frames in before, and then the frame of m as KindPart frames.
func (l *Link) writeInParts(before []byte, frame net.Buffers, m *Message) error {
	b := batches.Get().(*batch)
	defer b.release()
	b.out = append(b.out, before...)
	left := 0
	for _, s := range frame {
		left += len(s)
	}
	for left > 0 {
		part, now, err := l.awaitWindow(minWindow)
		if err != nil {
			return err
		}
		n := min(part, left)
		m.Departure.postpone(now)
		if m.Written != nil {
			part = min(part, maxMonitoredPart) // several parts then share the write
		}
		for rest, counted := n, 0; rest > 0; rest -= part {
			size := min(part, rest)
			b.out = slices.Grow(appendPrefix(b.out, KindPart, 0, size), size)
			b.out = b.out[:len(b.out)+size]
			_, _ = frame.Read(b.out[len(b.out)-size:]) // at least size bytes are left
			b.out = l.requestReceipt(b.out, counted, part, now)
			counted = len(b.out)
		}
		if err := l.Flush(b.out); err != nil {
			return err
		}
		b.out, left = b.out[:0], left-n
		yield.InBurst() // hundreds of transfers must not each fill their window before a heartbeat runs
	}
	return nil
}

// requestReceipt counts out[from:] toward the window, and appends any KindConfirm frame that is due.
func (l *Link) requestReceipt(out []byte, from, part int, now time.Time) []byte {
	if request := l.window.recordWrite(len(out)-from, part, now); request != 0 {
		return appendPrefix(out, KindConfirm, request, 0)
	}
	return out
}

// appendPrefix appends the start of a frame whose body has the given size.
func appendPrefix(b []byte, k Kind, number uint64, size int) []byte {
	b = append(binary.BigEndian.AppendUint32(b, uint32(HeaderSize+size)), byte(k))
	return binary.BigEndian.AppendUint64(b, number)
}

// awaitWindow writes urgent messages until the window, which is at least floor, has capacity. It
// returns the size of the next write, and the current time.
func (l *Link) awaitWindow(floor int) (part int, now time.Time, err error) {
	var stalled <-chan time.Time
	var progress uint64 // the value of l.progress when stalled was set
	for {
		if err := l.writeUrgent(); err != nil {
			return 0, now, err
		}
		now = time.Now()
		if part = l.window.nextPart(floor, now); part > 0 {
			return part, now, nil
		}
		if p := l.progress.Load(); stalled == nil || p != progress {
			stalled, progress = time.After(writeTimeout), p
		}
		select {
		case <-l.wake:
		case <-stalled:
			return 0, now, errStalled
		case <-l.done:
			return 0, now, l.Err()
		}
	}
}

// Flush writes b directly, and bypasses the window. Outside this package, use it only for the
// handshake, while no message is queued.
func (l *Link) Flush(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	// Setting a deadline costs about as much as encoding a response, so extend it only occasionally.
	l.lastWrite = time.Now()
	if l.writeDeadline.Sub(l.lastWrite) < writeTimeout/2 {
		l.writeDeadline = l.lastWrite.Add(writeTimeout)
		if err := l.conn.SetWriteDeadline(l.writeDeadline); err != nil {
			return err
		}
	}
	_, err := l.conn.Write(b)
	return err
}
