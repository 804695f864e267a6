package strong

import (
	"context"
	"net"

	"github.com/strata-coord/strata/internal/peernet"
)

// What members ask each other, on peernet's protocol Strong: the question; the answer.
const (
	methodForward        byte = iota + 1 // a tree.Batch for the leader; nothing: it is queued
	methodReadIndex                      // see readIndex.vouch; the commit index of a read round
	methodTerm                           // nothing; the current term
	methodHeartbeats                     // []heartbeat; a heartbeatReply
	methodLastSeen                       // session ids; a heardReply
	methodRegister                       // an introduction; nothing: it is in the leader's tree
	methodStatus                         // nothing; a PeerStatus
	methodCommitted                      // a notification; it is not answered
	methodProbe                          // a room; see elections.handleLeads
	methodLongPoll                       // nothing; nothing, when the member does not lead any more
	methodPreVote                        // nothing; a preVote
	methodSeal                           // a sealing for the leader; nothing: it is applied there
	methodLastWrite                      // nothing; see seals.handleGiven
	methodCampaign                       // a term; nothing: the member campaigns, or has moved on
	methodVerifyIdentity                 // an introduction; nothing: the leader knows it
	methodStage                          // an entry with a tree.Stage; nothing: it is committed
	methodTrace                          // a tracedTxn for the leader; nothing
)

// PeerStatus is what a member tells others of itself.
type PeerStatus struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Term      uint64
	LastIndex uint64
	Applied   uint64
	Disk      string // why it should not lead: what is wrong with its disk; empty: nothing
	// CertificateExpired is set if the member's certificate or CA has expired. Its open connections
	// still work, but it cannot take part in an election that needs new ones.
	// It travels as a second value, because release 0.1.0 rejects a longer record.
	CertificateExpired bool `msgpack:"-"`
}

// accepting makes a handler of a function that answers with nothing, or an error.
func ackHandler(f func(body []byte) error) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) { return nil, f(body) }
}

// answering makes a handler of a function that answers at once.
func replyHandler(f func(body []byte) ([]byte, error)) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) { return f(body) }
}

// serving makes a handler of a function that may wait.
func blockingHandler(f func(ctx context.Context, body []byte) ([]byte, error)) peernet.Handler {
	return func(ctx context.Context, _ net.Addr, body []byte) ([]byte, error) {
		return f(ctx, body)
	}
}
