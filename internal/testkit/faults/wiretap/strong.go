package wiretap

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/wire"
)

// These describe the frames of the protocol peernet.Strong. Adjacent releases interoperate, so the
// numbers do not change.
const (
	frameHeader = 4 + 8 + 1 // the remaining length, the call ID, and the method or reply type
	batchHeader = 1 + 4     // the version and the checksum

	methodForward     = 1
	methodReadIndex   = 2
	methodLeaderState = 22
	replyOK           = 0xf0
)

// roundLifetime is how long an unanswered request proves that its round is still open. It is
// shorter than the timeout after which a member abandons a round and starts the next.
const roundLifetime = 150 * time.Millisecond

// round is an unanswered request for a read index.
type round struct {
	call   uint64
	method byte
	sent   time.Time
}

// origin identifies the process that has numbered a write.
type origin struct {
	host                string
	member, incarnation uint64
}

// frameSize returns the length of the frame at the start of b.
func frameSize(b []byte) (int, error) {
	if len(b) < frameHeader {
		return 0, errIncomplete
	}
	size := 4 + int(binary.BigEndian.Uint32(b))
	if size < frameHeader {
		return 0, fmt.Errorf("a frame has only %d bytes", size)
	}
	if len(b) < size {
		return 0, errIncomplete
	}
	return size, nil
}

// decodeFrame consumes one frame, and returns its length.
func (s *Stream) decodeFrame(b []byte, reply bool) (int, error) {
	size, err := frameSize(b)
	if err != nil {
		return 0, err
	}
	call, method := binary.BigEndian.Uint64(b[4:]), b[frameHeader-1]
	switch {
	case reply:
		s.endRound(call, method == replyOK)
	case method == methodReadIndex, method == methodLeaderState:
		s.beginRound(round{call, method, time.Now()})
	case method == methodForward:
		return size, s.recordBatch(b[frameHeader:size])
	}
	return size, nil
}

func (s *Stream) beginRound(r round) {
	open := 0
	for _, earlier := range s.rounds {
		if earlier.method == r.method && r.sent.Sub(earlier.sent) < roundLifetime {
			open++
		}
	}
	// One request of methodReadIndex may only bound the member's staleness, and serve no read.
	if open > 1 || open == 1 && r.method == methodLeaderState {
		s.counter.add(OverlappingRounds, 1)
	}
	s.rounds = append(s.rounds, r)
}

func (s *Stream) endRound(call uint64, ok bool) {
	i := slices.IndexFunc(s.rounds, func(r round) bool { return r.call == call })
	if i < 0 {
		return
	}
	if ok && s.rounds[i].method == methodLeaderState {
		s.counter.add(DirectRounds, 1)
	}
	s.rounds = slices.Delete(s.rounds, i, i+1)
}

// recordBatch reads the origin of a forwarded batch, and the numbers of its writes.
func (s *Stream) recordBatch(body []byte) error {
	var batch struct {
		_msgpack                   struct{} `msgpack:",as_array"`
		Member, Incarnation, First uint64
		Writes                     []struct {
			_msgpack struct{} `msgpack:",as_array"`
		}
	}
	if err := wire.Unmarshal(body[min(batchHeader, len(body)):], &batch); err != nil {
		return err
	}
	from, highest := origin{s.hosts[0], batch.Member, batch.Incarnation}, s.counter.forwarded
	if batch.First <= highest[from] {
		s.counter.add(Resends, 1)
	}
	highest[from] = max(highest[from], batch.First+uint64(len(batch.Writes))-1)
	return nil
}
