// Package wiretap decodes the traffic between simulated members, and counts the mechanisms that it
// shows. A search uses the counts to prove that it has reached that code, so the product needs no
// counters for its tests. Streams with TLS or a cluster key are not decoded.
package wiretap

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/internal/wire"
)

// These are the subjects that a Counter counts.
const (
	// DirectRounds are the read rounds in which the reader has obtained the leader's state, to
	// confirm the term itself.
	DirectRounds = "direct rounds"
	// OverlappingRounds are the read rounds that a follower has started before its previous one
	// could finish.
	OverlappingRounds = "overlapping rounds"
	// PipelinedAppends are the AppendEntries requests beyond the window of a local network.
	PipelinedAppends = "pipelined appends"
	// MergedAppends are the requests that repeat the entries of several pipelined ones, for a
	// follower whose disk has become slow.
	MergedAppends = "merged appends"
	// SnapshotInstalls are the snapshots that a follower has accepted.
	SnapshotInstalls = "snapshot installs"
	// Resends are the forwarded batches that begin with a write that was forwarded before.
	Resends = "resent batches"
	// SyncPages are the sync responses of the eventual tier that omit records, so that the
	// requester must fetch another page.
	SyncPages = "sync pages"
	// RunSummaries are the large sync responses whose version vector summarizes a member's old
	// runs.
	RunSummaries = "summaries of old runs"
)

// Counter counts the mechanisms in one network. It is safe for concurrent use.
type Counter struct {
	add func(subject string, n int)

	mu        sync.Mutex               // guards the fields below, and the state of each Stream
	pipelines map[[2]string]*raftState // by leader and follower, the latest with a large window
	forwarded map[origin]uint64        // the highest number of a forwarded write
	buffer    *bufio.Reader            // reused for each Raft message
}

// New returns a Counter that reports to add, which is usually longtest.Coverage.Add.
func New(add func(subject string, n int)) *Counter {
	return &Counter{
		add: add, pipelines: make(map[[2]string]*raftState), forwarded: make(map[origin]uint64),
		buffer: bufio.NewReader(nil),
	}
}

// Attach makes c observe the connections that are opened from now on, in place of the network's
// other taps. Traffic that cannot be decoded fails the test.
func (c *Counter) Attach(t testing.TB, network *simnet.Net) {
	network.SetTaps(func(dialer, listener string) simnet.Tap {
		stream := c.NewStream(dialer, listener)
		return func(data []byte, reply bool) time.Duration {
			if _, err := stream.Observe(data, reply); err != nil {
				t.Error(err)
			}
			return 0
		}
	})
}

// Stream decodes one connection.
type Stream struct {
	counter *Counter
	hosts   [2]string // the dialer and the listener

	protocol          peernet.Protocol // 0 until the first write
	awaitsIdentity    bool             // the listener has yet to finish the identity handshake
	requests, replies []byte           // the starts of incomplete messages
	raft              raftState
	rounds            []round
}

// NewStream returns the decoder for a new connection. Only a test with its own simnet.Tap needs it.
func (c *Counter) NewStream(dialer, listener string) *Stream {
	return &Stream{counter: c, hosts: [2]string{dialer, listener}}
}

const (
	// identified precedes the identity handshake of package peernet, which names the protocol.
	identified peernet.Protocol = 'I'
	// ignored marks a stream whose remaining data is not decoded.
	ignored peernet.Protocol = 0xff
)

var errIncomplete = errors.New("the message is incomplete")

// Observe takes the arguments of a simnet.Tap, and returns the Raft messages that data completes.
// After an error, it ignores the rest of the stream.
func (s *Stream) Observe(data []byte, reply bool) (messages []*RaftMessage, err error) {
	s.counter.mu.Lock()
	defer s.counter.mu.Unlock()
	if s.protocol == 0 && len(data) > 0 {
		// A ZooKeeper client starts with a zero.
		s.protocol, data = cmp.Or(peernet.Protocol(data[0]), ignored), data[1:]
	}
	buffer := &s.requests
	if reply {
		buffer = &s.replies
	}
	*buffer = append(*buffer, data...)
	for len(*buffer) > 0 {
		var n int
		var m *RaftMessage
		switch {
		case s.protocol == identified, reply && s.awaitsIdentity:
			n, err = s.decodeIdentity(*buffer, reply)
		case s.protocol == peernet.Raft:
			m, n, err = s.decodeRaft(*buffer, reply)
		case s.protocol == peernet.Strong:
			n, err = s.decodeFrame(*buffer, reply)
		case s.protocol == peernet.Records:
			n, err = s.decodeRecordsFrame(*buffer, reply)
		default:
			n = len(*buffer)
		}
		if errors.Is(err, errIncomplete) {
			break
		}
		if err != nil {
			err = fmt.Errorf("decode the stream %v from %s to %s: %w",
				s.protocol, s.hosts[0], s.hosts[1], err)
			s.protocol = ignored
			return messages, err
		}
		if m != nil {
			messages = append(messages, m)
		}
		*buffer = (*buffer)[n:]
	}
	return messages, nil
}

// decodeIdentity consumes one record of the identity handshake, and returns its length.
func (s *Stream) decodeIdentity(b []byte, reply bool) (int, error) {
	if len(b) < 2 || len(b) < 2+int(binary.BigEndian.Uint16(b)) {
		return 0, errIncomplete
	}
	record := b[2 : 2+int(binary.BigEndian.Uint16(b))]
	s.awaitsIdentity = !reply
	if !reply {
		var request struct {
			_msgpack struct{} `msgpack:",as_array"`
			Protocol peernet.Protocol
		}
		if err := wire.Unmarshal(record, &request); err != nil {
			return 0, err
		}
		s.protocol = request.Protocol
	}
	return 2 + len(record), nil
}
