package sideband

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/strata-coord/strata/tiers"
)

// Members, agents and the replicated tree share these terms to keep a session's writes in order:
// which failures leave a gap, and which connection may write.

var (
	// ErrWriteGap fails a [tiers.Pipeline] after one of its writes was dropped.
	ErrWriteGap = fmt.Errorf("%w: the write was not applied, because an earlier write of its session may have been dropped", tiers.ErrUnavailable)
	// ErrSuperseded rejects a request to attach a session for a connection whose client has since
	// connected elsewhere.
	ErrSuperseded = fmt.Errorf("%w: its client has reconnected since", tiers.ErrSessionMoved)
)

// WriteDropped reports whether err means that a write may have been lost, as opposed to applied or
// rejected. A lack of disk space and throttling are rejections, because the session must still be
// able to delete znodes.
func WriteDropped(err error) bool {
	if err == nil || errors.Is(err, tiers.ErrNoSpace) {
		return false
	}
	if _, limited := errors.AsType[*tiers.LimitedError](err); limited {
		return false
	}
	return errors.Is(err, tiers.ErrUnavailable) || errors.Is(err, tiers.ErrUnknownOutcome) ||
		errors.Is(err, tiers.ErrSessionMoved) || errors.Is(err, tiers.ErrClosed)
}

// SubmitInOrder submits txn to t, and fails the transaction's pipeline if t drops it immediately. A
// stage that drops a transaction later must fail the pipeline itself.
func SubmitInOrder(ctx context.Context, t tiers.Tier, txn tiers.Txn) *tiers.Pending {
	p := t.Submit(ctx, txn)
	if !p.Answered() {
		return p
	}
	if _, err, _ := p.Result(); WriteDropped(err) && len(txn.Ops) > 0 &&
		t.Contract(txn.Ops[0].Path).ReplicatedZxids {
		txn.Pipeline.Fail(ErrWriteGap)
	}
	return p
}

// Connection identifies one handshake of a client with its session. It stays the same when an agent
// reattaches the session at another member.
type Connection struct {
	// ID is 0 for the connection that opened the session, and random for all others.
	ID uint64
	// AsOf, if not 0, is a zxid that was committed before the handshake ended. The connection is
	// superseded if another one has claimed the session after that zxid. Agents send it only when
	// they reattach a session.
	AsOf tiers.Zxid
}

// NewConnection returns the Connection of a handshake that resumes a session.
func NewConnection() Connection { return Connection{ID: rand.Uint64() | 1} }

// encodedSize is the length of an encoded Connection. The encoding is stored in the Raft log.
const encodedSize = 16

// Encode returns c as the Op.Data of a tiers.OpOpenSession.
func (c Connection) Encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, encodedSize), c.ID)
	return binary.BigEndian.AppendUint64(b, uint64(c.AsOf))
}

// DecodeConnection is the inverse of Connection.Encode. It returns false for any other input.
func DecodeConnection(b []byte) (Connection, bool) {
	if len(b) != encodedSize {
		return Connection{}, false
	}
	return Connection{binary.BigEndian.Uint64(b), tiers.Zxid(binary.BigEndian.Uint64(b[8:]))}, true
}

type connectionKey struct{}

// WithConnection returns a context for attaching a session on behalf of c.
func WithConnection(ctx context.Context, c Connection) context.Context {
	return context.WithValue(ctx, connectionKey{}, c)
}

// ConnectionOf returns the Connection that was passed to WithConnection, or the zero value.
func ConnectionOf(ctx context.Context) Connection {
	c, _ := ctx.Value(connectionKey{}).(Connection)
	return c
}
