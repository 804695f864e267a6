package protocol

import (
	"fmt"
	"sync"
	"time"
)

const (
	// minWindow is the window of a link that is idle or slow, in bytes.
	minWindow = 32 << 10
	// burstWindow replaces minWindow for messages below longBody, so that many clients can send a
	// request at the same time.
	burstWindow = 96 << 10
	// Otherwise, the window is windowGain times the bytes that the peer has confirmed within one
	// rateInterval.
	windowGain   = 3
	rateInterval = 150 * time.Millisecond
	// maxWindow limits what a peer has to buffer after it has stopped sending receipts. It exceeds
	// the usual limits of TCP's own window.
	maxWindow = 32 << 20
	// partsPerWindow is the number of writes, and of receipts, that a full window consists of.
	partsPerWindow = 8
	// maxPart limits the body of a KindPart frame.
	maxPart = 256 << 10
	// maxMonitoredPart replaces maxPart for a message with Message.Written. If a fast link becomes
	// slow, the parts in flight would otherwise produce no receipt for many seconds. A smaller part
	// would not help with TLS, whose records have this size.
	maxMonitoredPart = 16 << 10
)

// window limits the bytes that a link has sent, but that the peer's process has not yet read.
//
// A byte that was written to a socket can no longer be overtaken. Without a limit, the buffers of
// the kernels and of relays would accept megabytes, and a heartbeat would wait until a slow link
// had carried all of them. A fixed limit would instead cost a busy, distant agent extra round
// trips.
//
// The window therefore follows the rate at which the peer confirms data: it holds what the link
// carries in 450 ms, between minWindow and maxWindow. That is also the longest queue ahead of an
// urgent message. A window that is too small triples with each round trip, which is faster than
// TCP's own. The measured rate is forgotten after 300 ms, because the link may have become slower.
//
// The rate is measured on the peer's clock. Receipts can wait behind a transfer in the opposite
// direction and then arrive together, which would look like a fast link.
//
// For example, a link of 200 kB/s confirms 30 kB per interval, so its window is 90 kB. A value of
// 900 kB is sent in parts of 11 kB, and a heartbeat waits for eight of those instead of 4.5 s.
//
// The sender requests a receipt after each part. Smaller writes share a request, and count toward
// the window only from then on. A window is safe for concurrent use.
type window struct {
	mu          sync.Mutex // guards the remaining fields
	unrequested int        // bytes written since the last request for a receipt
	lastWrite   time.Time
	// requested and confirmed are the byte counts in the latest request and the latest receipt.
	requested, confirmed uint64
	lastReceipt          time.Time
	// current is the bytes that the peer read in the interval that started at begun, on its clock,
	// and previous is those of the interval before.
	current, previous int
	begun             time.Duration
}

// nextPart returns the size of the next write, or 0 if the window is full. floor is the smallest
// window that applies.
func (w *window) nextPart(floor int, now time.Time) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	size := minWindow
	if now.Sub(w.lastReceipt) < 2*rateInterval {
		size = min(max(size, windowGain*max(w.current, w.previous)), maxWindow)
	}
	if w.requested-w.confirmed >= uint64(max(size, floor)) {
		return 0
	}
	return min(size/partsPerWindow, maxPart)
}

// recordWrite counts n bytes that are about to be written. Once they add up to part, it returns the
// number for a KindConfirm frame, and otherwise 0.
func (w *window) recordWrite(n, part int, now time.Time) (request uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.lastWrite) >= 2*rateInterval {
		w.unrequested = 0 // the end of an old burst says nothing about the link's present rate
	}
	w.lastWrite = now
	w.unrequested += n
	if w.unrequested < part {
		return 0
	}
	w.requested += uint64(w.unrequested)
	w.unrequested = 0
	return w.requested
}

// recordReceipt processes a KindReceipt frame, which the peer sent at peerTime on its own clock.
func (w *window) recordReceipt(confirmed uint64, peerTime time.Duration, now time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if confirmed > w.requested {
		return fmt.Errorf("%w: a receipt for %d bytes, but only %d were sent",
			ErrFrame, confirmed, w.requested)
	}
	if confirmed <= w.confirmed {
		return nil
	}
	switch age := peerTime - w.begun; {
	case age >= 2*rateInterval:
		w.begun, w.current, w.previous = peerTime, 0, 0
	case age >= rateInterval:
		w.begun, w.current, w.previous = w.begun+rateInterval, 0, w.current
	}
	w.current += int(confirmed - w.confirmed)
	w.confirmed, w.lastReceipt = confirmed, now
	return nil
}
