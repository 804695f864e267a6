package strong

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/strata-coord/strata/internal/peernet"
)

// These are the type bytes that precede the requests of hashicorp/raft's NetworkTransport.
const (
	wireAppendEntries = iota
	wireRequestVote
	wireInstallSnapshot
	wireTimeoutNow
	wireRequestPreVote
)

// raftFields holds the fields of Raft's requests and responses that TestConsensus uses.
type raftFields struct {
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

// raftMessage is a Raft request, or a response together with its request.
type raftMessage struct {
	kind     stepKind // of the request
	request  raftFields
	response *raftFields // nil for a request
}

func (m *raftMessage) entries() (entries []*raft.Log) {
	for _, e := range m.request.Entries {
		entries = append(
			entries, &raft.Log{Index: e.Index, Term: e.Term, Type: e.Type, Data: e.Data},
		)
	}
	return entries
}

func (m *raftMessage) String() string {
	q := &m.request
	switch {
	case m.response != nil:
		return fmt.Sprintf("term %d, accepted %v",
			m.response.Term, m.response.Granted || m.response.Success)
	case m.kind == sendAppend:
		return fmt.Sprintf("term %d, %d entries after %v, commit %d",
			q.Term, len(q.Entries), entryID{q.PrevLogEntry, q.PrevLogTerm}, q.LeaderCommitIndex)
	case m.kind == sendHeartbeat || m.kind == sendTimeoutNow:
		return fmt.Sprintf("term %d", q.Term)
	}
	return fmt.Sprintf("term %d, last entry %v", q.Term, entryID{q.LastLogIndex, q.LastLogTerm})
}

// raftStreamDecoder decodes the Raft messages of one connection between two members.
type raftStreamDecoder struct {
	mu       sync.Mutex       // guards all fields
	protocol peernet.Protocol // 0 until the first write
	requests []byte           // the start of an incomplete request
	replies  []byte           // the start of an incomplete response
	skip     int64            // the remaining bytes of a snapshot
	pending  []*raftMessage   // the requests that await a response, oldest first
}

// decode returns the messages that data completes. It returns none for other protocols.
func (d *raftStreamDecoder) decode(data []byte, reply bool) (messages []*raftMessage, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.protocol == 0 && len(data) > 0 {
		d.protocol, data = peernet.Protocol(data[0]), data[1:]
	}
	if d.protocol != peernet.Raft {
		return nil, nil
	}
	buffer, decodeOne := &d.requests, d.decodeRequest
	if reply {
		buffer, decodeOne = &d.replies, d.decodeResponse
	}
	*buffer = append(*buffer, data...)
	for {
		if !reply {
			n := min(d.skip, int64(len(*buffer)))
			*buffer, d.skip = (*buffer)[n:], d.skip-n
		}
		r := bytes.NewReader(*buffer)
		m, err := decodeOne(r)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return messages, nil
		}
		if err != nil {
			return messages, err
		}
		messages, *buffer = append(messages, m), (*buffer)[len(*buffer)-r.Len():]
	}
}

func (d *raftStreamDecoder) decodeRequest(r *bytes.Reader) (*raftMessage, error) {
	typeByte, err := r.ReadByte()
	if err != nil {
		return nil, err
	}
	m := new(raftMessage)
	if err := msgpack.NewDecoder(r).Decode(&m.request); err != nil {
		return nil, err
	}
	switch q := &m.request; typeByte {
	case wireAppendEntries:
		m.kind = sendAppend
		if q.PrevLogEntry == 0 && len(q.Entries) == 0 {
			m.kind = sendHeartbeat
		}
	case wireRequestVote:
		m.kind = sendVote
	case wireInstallSnapshot:
		m.kind, d.skip = sendSnapshot, q.Size
	case wireTimeoutNow:
		m.kind = sendTimeoutNow
	case wireRequestPreVote:
		m.kind = sendPreVote
	default:
		return nil, fmt.Errorf("unknown request type %d", typeByte)
	}
	d.pending = append(d.pending, m)
	return m, nil
}

func (d *raftStreamDecoder) decodeResponse(r *bytes.Reader) (*raftMessage, error) {
	var errorText string
	var response raftFields
	if err := msgpack.NewDecoder(r).DecodeMulti(&errorText, &response); err != nil {
		return nil, err
	}
	if len(d.pending) == 0 {
		return nil, errors.New("received a response without a request")
	}
	m := *d.pending[0]
	m.response, d.pending = &response, d.pending[1:]
	return &m, nil
}
