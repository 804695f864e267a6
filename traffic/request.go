package traffic

import (
	"hash/maphash"
	"net/netip"
	"time"
)

// Request records one client request and its result.
type Request struct {
	// For is the sampling weight: the number of requests that this one represents in statistics. It
	// is 1 without sampling, and 0 if the request must not be counted.
	For  int
	At   time.Time     // when the server had received the entire request
	Took time.Duration // latency until the response, or negative if there was none
	Held time.Duration // how long a rate limit delayed the request before At
	Op   string        // the ZooKeeper operation name, such as "getData"
	Path string        // the znode path, if any; for a multi, that of its first operation
	// Client is the source address of the request. The port may be 0.
	Client   netip.AddrPort
	Session  int64
	Identity string // the client's identity without secrets, such as "digest:alice", if known
	Tag      string // the client's self-assigned tag, if any
	In, Out  int    // sizes of the request and the response, in bytes
	Error    string // the error name, such as "NoNode", or empty on success
	Watch    bool   // whether the request sets a watch
	Value    uint64 // a hash of the data that a write stores, or 0 if unknown
	// Ephemeral and Sequential are the flags of a create request.
	Ephemeral, Sequential bool
	// Conditional is set for a setData, setACL or delete request that expects a version.
	Conditional bool
	// Recipe is set for a read that Strata's own code has made, such as a lock or file sync. That code
	// reads after a watch event or a request of its own, and its users cannot change how.
	Recipe bool
	// Whole is true if every request of this connection is currently reported, not just a sample.
	Whole bool
	// Multi describes the operations of a multi. It may be nil if they all have the same Path.
	Multi *Multi
	// Agent names the agent that forwarded the request to this member, such as
	// "x509:CN=web at 10.0.0.5". It is empty for a client of this process.
	Agent string
}

// Multi describes a request that has several operations. It must not be modified once it is shared.
type Multi struct {
	Paths []string // the path of each operation
}

// These values of Request.Op represent connection handshakes.
const (
	OpConnect   = "connect"   // opens a new session
	OpReconnect = "reconnect" // resumes an existing session
)

var seed = maphash.MakeSeed()

// ValueOf hashes data for Request.Value. Hashes are comparable only within one process.
func ValueOf(data []byte) uint64 {
	if len(data) == 0 {
		return 0
	}
	return max(1, maphash.Bytes(seed, data))
}

// Answered reports whether the request received a response.
func (r *Request) Answered() bool { return r.Took >= 0 }

// Event records a watch event that was sent to a client.
type Event struct {
	For    int // the sampling weight; see Request.For
	At     time.Time
	Path   string
	Client netip.AddrPort
}

// Left records that a client disconnected without closing its session.
type Left struct {
	At     time.Time
	Client netip.AddrPort
	Tag    string
}

// Sink receives a server's requests and watch events for traffic analysis. Its methods are called
// concurrently on the request path, and must return quickly.
type Sink interface {
	// Sample decides whether to record the next request or event of a connection, given a stable
	// identifier of that connection. The last result is the decision. If it is true, the other
	// results are the values for [Request.For] and [Request.Whole].
	Sample(of uint32) (weight int, whole, wanted bool)
	// Record receives a sampled request or a connection handshake. It must not retain its argument.
	Record(*Request)
	RecordEvent(*Event)
	RecordLeft(*Left)
}
