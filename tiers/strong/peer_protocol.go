package strong

import (
	"context"
	"net"

	"github.com/strata-coord/strata/internal/peernet"
)

// These are the RPC methods of the peernet.Strong protocol. Each comment gives the request and then
// the response.
const (
	methodForward        byte = iota + 1 // tree.Batch → empty, once the leader has queued it
	methodReadIndex                      // see readIndex.requestBody → confirmed commit index
	methodTerm                           // empty → current term
	methodHeartbeats                     // []heartbeat → heartbeatReply
	methodLastSeen                       // session IDs → lastSeenReply
	methodRegister                       // memberIdentity → empty, once the leader applied it
	methodStatus                         // empty → PeerStatus
	methodCommitted                      // notification → no response
	methodProbe                          // diskSpace → see elections.handleProbe
	methodLongPoll                       // empty → empty, once the member stops leading
	methodPreVote                        // empty → preVote
	methodSeal                           // sealRequest → empty, once the leader applied it
	methodLastWrite                      // empty → see seals.handleLastWrite
	methodCampaign                       // term → empty; campaigns if still in that term
	methodVerifyIdentity                 // memberIdentity → empty, if the leader knows it
	methodStage                          // entry with a tree.Stage → empty, once committed
	methodTrace                          // tracedTxn → empty
	methodChecksum                       // checksumRequest → checksumReply
	methodListing                        // listingRequest → listingReply
	methodRelay                          // relayedBatch → the leader's heartbeatReply
	methodLastStage                      // lastStepRequest → empty, once committed
	methodLeaderState                    // empty → leaderState, which is not confirmed
	methodTerminate                      // session ID → see expiry.handleTerminate
	methodTimeReport                     // empty → timeReport
	methodRestoreAlive                   // restore ID → empty; see senderWatch
)

// PeerStatus is the Raft and health status that a member reports to other members.
type PeerStatus struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Term      uint64
	LastIndex uint64
	Applied   uint64
	Disk      string // disk problem that should keep the member from leading, or empty
	// CertificateExpired is set if the member's certificate or CA has expired. Its open connections
	// still work, but it cannot take part in an election that needs new ones. It travels as a
	// second value.
	CertificateExpired bool `msgpack:"-"`
	// Diverged is set if the member is quarantined; see Tier.DivergenceErr. It travels as a third
	// value. Disk is then set too, so that leadership is not transferred to the member.
	Diverged bool `msgpack:"-"`
	// clock is the member's wall-clock time in Unix milliseconds. It travels as a fourth value.
	clock int64
}

// ackHandler adapts a function that returns no response body to a peernet.Handler.
func ackHandler(f func(body []byte) error) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) { return nil, f(body) }
}

// replyHandler adapts a function that responds without blocking to a peernet.Handler.
func replyHandler(f func(body []byte) ([]byte, error)) peernet.Handler {
	return func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) { return f(body) }
}

// blockingHandler adapts a function that may block, and so needs a context, to a peernet.Handler.
func blockingHandler(f func(ctx context.Context, body []byte) ([]byte, error)) peernet.Handler {
	return func(ctx context.Context, _ net.Addr, body []byte) ([]byte, error) {
		return f(ctx, body)
	}
}
