package agentclient

import (
	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

// sessionWindow is the largest window that an agent requests for a ZooKeeper session; see
// sessionWindow in package agentserver.
const sessionWindow = 4 << 20

// windowOf returns the protocol.Attach.Window for the session of a client. Go callers have none.
func windowOf(client *sessioninfo.Record) int {
	if r := client.Receiver(); r != nil {
		return min(r.Window(), sessionWindow)
	}
	return 0
}

// confirmResponses answers a KindSessionConfirm frame from l, once the session's client has
// accepted the responses that preceded it. It runs in the inbox goroutine, after their callbacks.
func (t *sessionTable) confirmResponses(l *protocol.Link, attachment uint64) {
	send := func() {
		l.Send(protocol.Message{Kind: protocol.KindSessionReceipt, Number: attachment, Urgent: true})
	}
	var receiver sessioninfo.Receiver
	t.mu.Lock()
	if h := t.byAttachment[attachment]; h != nil {
		receiver = h.client.Receiver()
	}
	t.mu.Unlock()
	if receiver != nil {
		receiver.AfterReplies(send, hasArrived)
	} else {
		send()
	}
}

// hasArrived reports whether the request of p has completed in this client. A tier above it may
// still be delaying p, as the cache does until it has delivered the events that a result shows.
func hasArrived(p *tiers.Pending) bool {
	x, ok := p.Place().Order.(*call)
	return ok && x.pending.Answered()
}
