package agentserver

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

const (
	// windowParts is the number of receipts that a full sessionWindow consists of.
	windowParts = 16
	// maxHeldResponses limits the responses that the windows of one connection hold. Their size has
	// no limit, as for the member's own clients.
	maxHeldResponses = 1 << 16
)

var errHeldLimit = errors.New("the member holds too many responses that this agent's clients have not read")

// sessionWindow limits the responses that an agent has to buffer for one ZooKeeper client, as a
// stream's window does in HTTP/2. agentConn.mu guards it.
//
// The agent cannot know the size of a response before it arrives, and must not stop reading its
// link for one client. The member knows the size, and its responses share their values with the
// tree. So the member executes all requests as usual, and only their responses wait, in the
// order of the requests. Events and other sessions' responses overtake them, possibly by minutes.
//
// After each part of the window, the member requests a receipt, which the agent sends once it has
// written those responses to the client. A window is in one of these states:
//
//   - Open: responses are sent immediately, unless too many have overtaken a request; see below.
//   - Closed: the client has yet to accept a whole window. Responses are held until a receipt
//     arrives. They count toward neither the link's limits nor the agent's quota.
//   - Ended: the attachment is over, or has exceeded the limit, so no receipt will arrive. Instead
//     of waiting, a read's response is replaced by an error, and a write's is sent as it is.
//
// A client receives its replies in order, so responses that overtake a running request, such as a
// create that waits for other members, cannot be written yet. The agent confirms them regardless,
// because otherwise they could keep the window closed for the response that they wait for. So only
// one window of responses may overtake a request, and the others are held until it completes.
//
// A failover loses the held responses. The agent repeats their reads, unless a later write of the
// session may have been applied. It therefore delays a delete until the client has been sent the
// znode's value; see valueReads in package zkcompat.
//
// For example, a client reads 900 values of 1 MB and stops reading. Beyond the socket's buffer, the
// agent receives five of them. The other responses wait here, at a few hundred bytes each.
type sessionWindow struct {
	holder *holder // immutable
	size   int     // see protocol.Attach.Window; immutable
	ended  bool

	unconfirmed int   // the bytes that were sent, and that no receipt has confirmed
	parts       []int // the bytes that each outstanding receipt will confirm, the oldest first
	unrequested int   // the rest of unconfirmed

	running       []uint64 // the numbers of the incomplete ordered requests, ascending
	overtaking    int      // the bytes that were sent ahead of those requests
	lastOvertaker uint64   // the highest request number among those bytes

	held []heldResponse // by ascending request number
}

// heldResponse is the response to a request, on its way through a sessionWindow.
type heldResponse struct {
	message protocol.Message
	size    int // its share of the window
	since   time.Time
}

// isOpen reports whether the next response fits. The allowance of one part is for earlier responses
// that were too small for a receipt, which must not delay a pipeline that fits the window.
func (w *sessionWindow) isOpen() bool { return w.unconfirmed < w.size+w.size/windowParts }

// overtakes reports whether a request before the one with number n is still running.
func (w *sessionWindow) overtakes(n uint64) bool { return len(w.running) > 0 && w.running[0] < n }

// mustHold reports whether the response to request n has to wait.
func (w *sessionWindow) mustHold(n uint64) bool {
	return !w.ended && (!w.isOpen() || w.overtakes(n) && w.overtaking >= w.size)
}

// start records that request n is running, until its response is passed to send. It acquires
// agentConn.mu.
func (w *sessionWindow) start(n uint64) {
	w.holder.ac.mu.Lock()
	defer w.holder.ac.mu.Unlock()
	i, _ := slices.BinarySearch(w.running, n)
	w.running = slices.Insert(w.running, i, n)
}

// finish records that request n is not running.
func (w *sessionWindow) finish(n uint64) {
	switch i, found := slices.BinarySearch(w.running, n); {
	case !found:
	case i == 0:
		w.running = w.running[1:]
	default:
		w.running = slices.Delete(w.running, i, i+1)
	}
	if !w.overtakes(w.lastOvertaker) {
		w.overtaking = 0
	}
}

// send sends or holds m, which is the response with the given result. It acquires agentConn.mu.
func (w *sessionWindow) send(m *protocol.Message, r *tiers.Receipt) {
	x := heldResponse{message: *m, size: m.Size} // m.Size ignores the lengths of names and ACLs
	for _, name := range r.View.Children {
		x.size += len(name)
	}
	for _, entry := range r.View.ACL {
		x.size += len(entry.Who.Scheme) + len(entry.Who.ID)
	}

	ac := w.holder.ac
	ac.mu.Lock()
	defer ac.mu.Unlock()
	w.finish(m.Number)
	if len(w.held) == 0 && !w.mustHold(m.Number) {
		w.transmit(&x)
		return
	}

	x.since = time.Now()
	i, _ := slices.BinarySearchFunc(w.held, m.Number, func(h heldResponse, n uint64) int {
		return cmp.Compare(h.message.Number, n)
	})
	w.held = slices.Insert(w.held, i, x)
	ac.heldResponses++
	w.release()
	if ac.heldResponses > maxHeldResponses {
		w.disconnectLargest()
	}
}

// disconnectLargest ends the window that holds the most responses, among all of w's connection. The
// agent then disconnects its client. The attachment stays until that client resumes the session, or
// the session expires.
func (w *sessionWindow) disconnectLargest() {
	ac, largest := w.holder.ac, w
	for _, l := range ac.leases {
		if l.window != nil && len(l.window.held) > len(largest.held) {
			largest = l.window
		}
	}
	ac.server.log.Warn("disconnecting a ZooKeeper client of an agent because too many responses are waiting: make the client read faster, or pipeline fewer requests",
		"session", ac.leases[largest.holder.number].ID.String(), "responses", len(largest.held))
	largest.holder.notifyLoss(errHeldLimit)
	largest.end()
}

// confirm handles a KindSessionReceipt. w may be nil.
func (w *sessionWindow) confirm() {
	if w != nil && len(w.parts) > 0 {
		w.unconfirmed -= w.parts[0]
		w.parts = w.parts[1:]
		w.release()
	}
}

// end ends w, which may be nil.
func (w *sessionWindow) end() {
	if w != nil {
		w.ended = true
		w.release()
	}
}

// release sends the held responses that need not wait any longer.
func (w *sessionWindow) release() {
	for ; len(w.held) > 0 && !w.mustHold(w.held[0].message.Number); w.held = w.held[1:] {
		x := &w.held[0]
		x.message.Record.(*request).held = time.Since(x.since)
		w.transmit(x)
		w.holder.ac.heldResponses--
		*x = heldResponse{}
	}
	if len(w.held) == 0 {
		w.held = nil // release the memory
	}
}

// transmit queues a response on the link, and requests a receipt if it completes a part. w must be
// open or ended.
func (w *sessionWindow) transmit(x *heldResponse) {
	link := w.holder.ac.link
	r := x.message.Record.(*request)
	if isRead := r.arrival.IsZero(); isRead && !w.isOpen() {
		// The error still reports the read's watch, so that the agent removes it.
		result, _, _ := r.result.Result()
		result = tiers.Receipt{View: tiers.View{Armed: result.View.Armed}}
		r.result = tiers.Completed(result, tiers.ErrSessionMoved)
		link.Send(protocol.Message{Kind: protocol.KindResponse, Number: r.number, Size: 100, Record: r})
		return
	}

	link.Send(x.message)
	if w.overtakes(r.number) {
		w.overtaking += x.size
		w.lastOvertaker = max(w.lastOvertaker, r.number)
	}
	w.unconfirmed += x.size
	w.unrequested += x.size
	if w.unrequested >= w.size/windowParts {
		w.parts, w.unrequested = append(w.parts, w.unrequested), 0
		link.Send(protocol.Message{Kind: protocol.KindSessionConfirm, Number: w.holder.number})
	}
}
