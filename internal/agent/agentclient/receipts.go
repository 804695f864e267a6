package agentclient

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
)

const (
	// maxUndelivered is the size of the responses in the inbox above which receipts are delayed.
	maxUndelivered = 8 << 20
	// minCountedResponse is the size from which a response counts. A smaller one needs about as
	// much memory as its call, which the client retains anyway.
	minCountedResponse = 1 << 10
	// deliveryReportInterval is the minimum time between two progress reports for a delayed
	// receipt.
	deliveryReportInterval = 500 * time.Millisecond
)

// receiptQueue delays the receipts for a member's data while the inbox is behind. It is the agent's
// part of the flow control that the comment on pause in package agentserver explains. The zero
// value is ready to use, and it is safe for concurrent use.
//
// A receipt is sent once the inbox has delivered all but maxUndelivered of the responses that
// preceded its request. The member's window thus follows the rate at which the callbacks run, and
// the inbox holds at most maxUndelivered plus that window and one response. While a receipt waits,
// each delivery counts as progress, so that the member keeps the connection open.
//
// A callback that waits for the member would deadlock: its response needs the window, which needs a
// receipt, which needs the callback to return. The same holds if the callback waits for a goroutine
// that waits for the member. Every wait for a response that bypasses the inbox, but not the window,
// therefore calls suspend. The inbox then buffers the responses that precede that one.
type receiptQueue struct {
	// arrived and delivered are the total sizes of the counted responses.
	arrived, delivered atomic.Int64
	delaying           atomic.Bool // delayed may not be empty; changes under mu

	mu        sync.Mutex       // guards the remaining fields; precedes the mutex of a link
	link      *protocol.Link   // the connection to which delayed belongs
	delayed   []delayedReceipt // the oldest first
	suspended int              // the calls of suspend that resume has not followed yet
	reported  time.Time        // the latest progress report
}

type delayedReceipt struct {
	number uint64
	due    int64 // the value of receiptQueue.delivered from which it is sent
}

// recordArrival counts a response of the given size that is about to enter the inbox.
func (q *receiptQueue) recordArrival(size int) {
	if size >= minCountedResponse {
		q.arrived.Add(int64(size))
	}
}

// recordDelivery records that the inbox has run a callback, and sends the receipts that are then
// due. size is that of the callback's response, or 0.
func (q *receiptQueue) recordDelivery(size int) {
	if size >= minCountedResponse {
		q.delivered.Add(int64(size))
	}
	if !q.delaying.Load() {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.sendDue()
	if len(q.delayed) > 0 && time.Since(q.reported) >= deliveryReportInterval {
		q.reported = time.Now()
		q.link.SendReceipt(0)
	}
}

// confirm responds to a KindConfirm frame from l, either now or once the receipt is due.
func (q *receiptQueue) confirm(l *protocol.Link, number uint64) {
	due := q.arrived.Load() - maxUndelivered
	if due <= q.delivered.Load() && !q.delaying.Load() {
		l.SendReceipt(number)
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.link != l {
		q.link, q.delayed = l, nil
	}
	if n := len(q.delayed); n > 0 && q.delayed[n-1].due == due {
		q.delayed = q.delayed[:n-1] // a receipt confirms all earlier data too
	}
	q.delayed = append(q.delayed, delayedReceipt{number, due})

	// A concurrent recordDelivery either sees the flag, or has updated the count that sendDue
	// reads.
	q.delaying.Store(true)
	q.sendDue()
}

// suspend sends the delayed receipts, and delays no others until resume is called.
func (q *receiptQueue) suspend() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.suspended++
	q.sendDue()
}

// resume ends the effect of one call of suspend.
func (q *receiptQueue) resume() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.suspended--
}

// sendDue sends the latest receipt that is due, if any. Callers hold mu.
func (q *receiptQueue) sendDue() {
	n, delivered := 0, q.delivered.Load()
	for n < len(q.delayed) && (q.suspended > 0 || q.delayed[n].due <= delivered) {
		n++
	}
	if n > 0 {
		q.link.SendReceipt(q.delayed[n-1].number)
		q.delayed = q.delayed[n:]
	}
	if len(q.delayed) == 0 {
		q.link, q.delayed = nil, nil
		q.delaying.Store(false)
	}
}
