package protocol

// Attach is the request to open a new session (KindOpen) or to resume an existing one on this
// connection (KindAttach).
type Attach struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Password []byte
	Timeout  int64 // nanoseconds
	Seen     int64 // the highest zxid that the session's client has seen; 0 if unknown
	Counts   bool  // the session is subject to rate limits; the agent retries if throttled
	// Connection and ConnectedAt are the fields of a sideband.Connection. ConnectedAt is 0 for a
	// client's own handshake.
	Connection  uint64
	ConnectedAt int64
	// MayBackOff is unused. It only keeps the position of the next field.
	MayBackOff bool
	Client     ClientClaim
	// Window is the size of the session's responses, in bytes, that the member may send beyond
	// those that a KindSessionReceipt has confirmed. 0 means no limit.
	Window int
}

// CloseSession is the request to close a session. If the session is not attached to this
// connection, the member first attaches it with the ID and password in the Lease field.
type CloseSession struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Attachment uint64
	Lease      Attach
}

// AttachResponse is the response to a request that opens or attaches a session. Later messages
// refer to the attached session by that request's number.
type AttachResponse struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Session  int64
	Password []byte
	Timeout  int64 // nanoseconds
	Safe     LeaseReport
	// Local is set if the session owns no ephemeral znode in any tier.
	Local bool
}

// TouchResponse is the response to a batch of session heartbeats. It has one lease report for each
// session, in the order of the request.
type TouchResponse struct {
	_msgpack struct{} `msgpack:",as_array"`
	Safe     []LeaseReport
	// Stalled is for how many nanoseconds the member's writes have not been reaching the leader.
	Stalled int64
}

// LeaseRenewal is the wire form of a sideband.LeaseRenewal.
type LeaseRenewal struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Password []byte
	Timeout  int64 // nanoseconds
	Seen     int64
}

// LeaseRenewalResponse is the response to a LeaseRenewal.
type LeaseRenewalResponse struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	For      int64 // the length of the lease from the request's arrival, in nanoseconds
}

// LeaseReport states for how long a session is guaranteed not to expire, counted from the request's
// arrival at the member. The agent counts from the time it sent the request, so its deadline is
// never too late.
type LeaseReport struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Owns      bool     // the session owns ephemeral znodes, such as locks, that need a lease
	For       int64    // time until the lease ends, in nanoseconds; may be negative
	Certainty Certainty
}

// Certainty states whether the member knows for sure if a session owns ephemeral znodes, as
// reported in LeaseReport.Owns. The values are part of the wire format.
type Certainty uint8

const (
	// CertaintyKnown means that Owns is reliable.
	CertaintyKnown Certainty = 1
	// CertaintyUnknown means that the member cannot determine what the session owns.
	CertaintyUnknown Certainty = 2
)
