package wiretap

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/wire"
)

// RaftKind is the type byte that precedes a request of hashicorp/raft's NetworkTransport.
type RaftKind byte

// The kinds of Raft requests.
const (
	AppendEntries RaftKind = iota
	RequestVote
	InstallSnapshot
	TimeoutNow
	RequestPreVote
)

// localWindow is the number of AppendEntries requests that a leader keeps in flight to a follower
// on a local network.
const localWindow = 2

// RaftFields holds the fields of Raft's requests and responses that the tests use.
type RaftFields struct {
	Term                      uint64
	PrevLogEntry, PrevLogTerm uint64
	LeaderCommitIndex         uint64
	LastLogIndex, LastLogTerm uint64
	Size                      int64 // of the snapshot data that follows the request
	Granted, Success          bool
	Entries                   []struct {
		Index, Term uint64
		Type        raft.LogType
		Data        []byte
	}
}

// RaftMessage is a Raft request, or a response together with its request.
type RaftMessage struct {
	Kind     RaftKind // of the request
	Request  RaftFields
	Response *RaftFields // nil for a request
}

// raftState is the state of a Stream that carries Raft's messages.
type raftState struct {
	skip    int64          // the remaining bytes of a snapshot
	pending []*RaftMessage // the requests that await a response, oldest first
	// repeated is the last pending request whose entries another connection has carried too.
	repeated *RaftMessage
}

// decodeRaft consumes one message or a part of a snapshot, and returns its length.
func (s *Stream) decodeRaft(b []byte, reply bool) (m *RaftMessage, n int, err error) {
	if !reply && s.raft.skip > 0 {
		skipped := min(s.raft.skip, int64(len(b)))
		s.raft.skip -= skipped
		return nil, int(skipped), nil
	}
	// A wire.Stream reads ahead, but into this buffer, so the unread bytes can be counted.
	unread, r := bytes.NewReader(b), s.counter.buffer
	r.Reset(unread)
	if reply {
		m, err = s.decodeResponse(r)
	} else {
		m, err = s.decodeRequest(r)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errIncomplete
	}
	return m, len(b) - unread.Len() - r.Buffered(), err
}

func (s *Stream) decodeRequest(r *bufio.Reader) (*RaftMessage, error) {
	kind, err := r.ReadByte()
	if err != nil {
		return nil, err
	}
	m := &RaftMessage{Kind: RaftKind(kind)}
	if m.Kind > RequestPreVote {
		return nil, fmt.Errorf("unknown request type %d", kind)
	}
	if err := wire.NewStream(r, math.MaxInt).Decode(&m.Request); err != nil {
		return nil, err
	}
	s.raft.pending = append(s.raft.pending, m)
	switch {
	case m.Kind == InstallSnapshot:
		s.raft.skip = m.Request.Size
	case len(m.Request.Entries) > 0:
		s.recordAppend(&m.Request)
	}
	return m, nil
}

func (s *Stream) recordAppend(q *RaftFields) {
	if len(s.raft.pending) > localWindow {
		s.counter.add(PipelinedAppends, 1)
		s.counter.pipelines[s.hosts] = &s.raft
	}
	pipeline := s.counter.pipelines[s.hosts]
	if pipeline == nil || pipeline == &s.raft {
		return
	}
	var repeated []*RaftMessage
	for _, m := range pipeline.pending {
		if p := &m.Request; p.Term == q.Term && len(p.Entries) > 0 &&
			p.PrevLogEntry >= q.PrevLogEntry && p.lastIndex() <= q.lastIndex() {
			repeated = append(repeated, m)
		}
	}
	if len(repeated) > 1 {
		pipeline.repeated = repeated[len(repeated)-1]
	}
}

func (q *RaftFields) lastIndex() uint64 { return q.PrevLogEntry + uint64(len(q.Entries)) }

func (s *Stream) decodeResponse(r *bufio.Reader) (*RaftMessage, error) {
	var errorText string
	var response RaftFields
	values := wire.NewStream(r, math.MaxInt)
	for _, to := range []any{&errorText, &response} {
		if err := values.Decode(to); err != nil {
			return nil, err
		}
	}
	if len(s.raft.pending) == 0 {
		return nil, errors.New("received a response without a request")
	}
	request := s.raft.pending[0]
	s.raft.pending = s.raft.pending[1:]
	// Raft also repeats the requests of a pipeline that it has closed, but that gets no responses.
	if request == s.raft.repeated {
		s.counter.add(MergedAppends, 1)
	}
	if request.Kind == InstallSnapshot && response.Success {
		s.counter.add(SnapshotInstalls, 1)
	}
	return &RaftMessage{request.Kind, request.Request, &response}, nil
}
