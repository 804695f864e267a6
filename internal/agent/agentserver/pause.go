package agentserver

import (
	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/notify"
)

// pause is the flow control for the responses of one connection. It is safe for concurrent use.
//
// A request of fifty bytes can have a response of a megabyte, so an agent can request data far
// faster than it receives it. Closing its connection would not help, because it would resend the
// same requests on the next one. The rule is therefore: count what the connection retains, start
// nothing new at the limit, and close the connection only if it makes no progress.
//
// For example, an agent reads 400 values of 1 MB:
//
//  1. The agent's callbacks fall behind, so it delays its receipts; see receiptQueue in package
//     agentclient. That closes the link's window, as a slow network would.
//  2. The unwritten responses exceed 64 MiB, so the link is full, and the connection is paused.
//  3. The reader keeps reading, because only the agent's receipts can end the pause. It handles
//     pings, heartbeats, clock requests and cancellations, so sessions and locks stay alive. All
//     other frames wait in the [backlog], in order.
//  4. Whenever the link is no longer full, the backlog's worker handles the next frames.
//
// The link's writer closes the connection if its window stays closed for 20 s without progress.
//
// Requests that have started still complete, and their responses can exceed the limit by far. Their
// values are borrowed: the tree held them when the requests ran, so they cost memory only once they
// have been replaced. Borrowed values never close the connection. Everything else also counts
// toward the link's hard limit of 128 MiB, because a pause cannot bound it: events need no request,
// and old versions, the listings of a changing parent and a relay's chunks are copies that the
// started requests would multiply.
//
// Neither the delay nor the pause works alone. Without the delay, a busy agent would have to buffer
// the whole burst. Without the pause, the delay would only make the member reach its hard limit
// sooner. A relay does not pause its connections for feeds, and borrows nothing.
//
// The reader must never wait for a paused worker, because it would then read no receipts. If the
// backlog is full, the worker therefore continues despite the pause. The requests that it starts
// then borrow nothing, so the hard limit bounds an agent that ignores its window.
type pause struct {
	link    *protocol.Link
	enabled bool          // see protocol.Welcome.Pauses; immutable once the connection is served
	recheck notify.Signal // makes wait evaluate its condition again
}

func (p *pause) init(l *protocol.Link) { p.link, p.recheck = l, notify.NewSignal() }

// applies reports whether the next frame must wait.
func (p *pause) applies() bool { return p.enabled && p.link.Full() }

// armed reports whether the connection is not paused, but will be once its link is full.
func (p *pause) armed() bool { return p.enabled && !p.link.Full() }

// wait blocks until the pause ends, the link fails or overridden returns true. Only the backlog's
// worker calls it.
func (p *pause) wait(overridden func() bool) {
	for p.applies() && !overridden() {
		select {
		case <-p.link.Drained():
		case <-p.recheck:
		case <-p.link.Done():
			return
		}
	}
}
