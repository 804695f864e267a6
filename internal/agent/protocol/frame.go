package protocol

import (
	"encoding/binary"
	"fmt"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// Kind is the type of a frame. The numbers never change.
type Kind byte

const (
	KindHello     Kind = 1
	KindRead      Kind = 2
	KindFollow    Kind = 3
	KindSubmit    Kind = 4
	KindCancel    Kind = 5 // lets the member abandon the read with this number; has no response
	KindAddWatch  Kind = 6
	KindUnwatch   Kind = 7 // removes a watch; has no response
	KindOpen      Kind = 8
	KindAttach    Kind = 9
	KindTouch     Kind = 10
	KindDetach    Kind = 11 // detaches a session; has tiers.Lease.HungUp, and no response
	KindClose     Kind = 12
	KindOutcome   Kind = 13
	KindPing      Kind = 14 // liveness probe; answered immediately
	KindFeed      Kind = 15
	KindFeedClose Kind = 16 // closes a feed; has no response
	KindFeedAck   Kind = 17 // acknowledges a number of bytes of a feed; no response
	KindClock     Kind = 18
	KindLogin     Kind = 19 // has no response; sent only after Welcome.WantsPasswords
	// KindFeedProgress requests a batch with a feed's current position. It has no response, and is
	// sent only for feeds whose batches carry positions.
	KindFeedProgress Kind = 20
	// KindQuorumDown has a bool as its response: whether so many voters refuse connections that no
	// election can succeed.
	KindQuorumDown Kind = 21
	// KindSessionReceipt answers a KindSessionConfirm, and has its number. It has no response.
	KindSessionReceipt Kind = 22
	// KindRenew carries a [Renewal], and has a [RenewalResult] as its response.
	KindRenew Kind = 23
	// KindRenewLease carries a [LeaseRenewal], and has a [LeaseRenewalResponse]. It is sent only
	// after Welcome.RenewsLeases.
	KindRenewLease Kind = 24

	// Links exchange the following kinds among themselves, in both directions.

	// KindPart carries the next bytes of a long frame. Only urgent frames come between its parts.
	KindPart Kind = 32
	// KindConfirm requests a KindReceipt with the same number. It has no body.
	KindConfirm Kind = 33
	// KindReceipt confirms that the data before a KindConfirm has been read. With the number 0, it
	// only reports that a frame is still arriving, or that earlier frames are being processed. Its
	// body is the sender's clock in nanoseconds (8 bytes).
	KindReceipt Kind = 34

	KindResponse    Kind = 64
	KindEvent       Kind = 65
	KindSessionLost Kind = 66
	// KindBatch and KindFeedEnded are sent after the response to a KindFeed request, and carry that
	// request's number.
	KindBatch     Kind = 67
	KindFeedEnded Kind = 68
	// KindTopology announces a change of the member addresses, the cluster ID or the quorum state.
	KindTopology Kind = 69
	// KindRoutes announces the cluster's routes and their consistency guarantees, in the format of
	// Welcome.Paths.
	KindRoutes Kind = 70
	// KindUnchanged carries an [UnchangedFeeds].
	KindUnchanged Kind = 71
	// KindSessionConfirm requests a KindSessionReceipt once the client of the attachment with this
	// number has accepted the preceding responses. It is sent only after an Attach.Window.
	KindSessionConfirm Kind = 72
)

// Urgent reports whether requests of kind k, and their responses, may overtake other messages. They
// keep sessions and the connection alive, and show no znode.
func (k Kind) Urgent() bool {
	return k == KindTouch || k == KindOpen || k == KindPing || k == KindClock ||
		k == KindQuorumDown || k == KindRenewLease
}

// Frame is a received message whose body has not been decoded.
type Frame struct {
	Kind     Kind
	Number   uint64
	Body     []byte
	Oversize int // length of a body that exceeded Link.MaxBody and was discarded, or 0
}

// Message is an outgoing frame. It is encoded when it is written, so its values must not change
// after it is queued.
type Message struct {
	Kind   Kind
	Urgent bool // the message may overtake those that are not urgent; see [Link]
	Number uint64
	Body   func() []any // called by the writer; nil if there are no records
	Size   int          // estimated size in bytes, for the queue's limits
	// Borrowed is the part of Size that counts toward [Link.Full], but never closes the link. The
	// sender must stop producing such messages while the link is full.
	Borrowed int
	// Shared is a part of Size that other messages may reference too. It counts only once.
	Shared Shared
	// Record is an alternative to Body for frequent messages, which needs no allocations.
	Record wire.Record
	// Encoded holds records that are already encoded. They are written to the frame before the
	// records that Body returns.
	Encoded []byte
	// Departure, if not nil, is postponed while the message waits behind a transfer.
	Departure *Departure
	// Written, if not nil, is closed once the link has written the message and no longer retains it.
	// It stays open if the link fails first. The peer confirms such a message in parts of at most
	// maxMonitoredPart, so that the sender can monitor its progress. The message must not be urgent.
	Written chan<- struct{}

	retained int // the message's share of batch.retained
}

// Values returns a Message.Body for records that are already complete.
func Values(records ...any) func() []any { return func() []any { return records } }

// Shared identifies an immutable value or list that several messages can reference.
type Shared struct {
	first any // a pointer to the first element
	size  int
}

// Share returns the Shared for s, which contributes size bytes to Message.Size.
func Share[T any](s []T, size int) Shared {
	if len(s) == 0 || size < minSharedValue {
		return Shared{}
	}
	return Shared{&s[0], size}
}

// AppendMessage appends the frame of m to b. A response that exceeds MaxFrame is replaced by a
// *tiers.TooLargeError; any other such message returns ErrFrame.
func AppendMessage(b []byte, m *Message) ([]byte, error) {
	return appendMessage(b, m, new(wire.Codec), false)
}

// appendMessage implements AppendMessage. It overwrites c, which the caller can reuse. If gather is
// set, the frame lacks the slices in c.Omitted.
func appendMessage(b []byte, m *Message, c *wire.Codec, gather bool) ([]byte, error) {
	begin := len(b)
	b = append(appendPrefix(b, m.Kind, m.Number, 0), m.Encoded...)
	*c = wire.Encoder(b)
	if gather {
		*c = wire.GatheringEncoder(b)
	}
	if m.Record != nil {
		m.Record.Code(c)
		b = c.Encoded()
	}
	var err error
	if m.Body != nil {
		if b, err = wire.Append(b, m.Body()...); err != nil {
			return b[:begin], err
		}
	}
	size := len(b) - begin - 4
	for _, o := range c.Omitted() {
		size += len(o.Data)
	}
	if size > MaxFrame {
		b, *c = b[:begin+4+HeaderSize], wire.Codec{}
		if m.Kind != KindResponse {
			return b[:begin], fmt.Errorf("%w: %d bytes", ErrFrame, size)
		}
		tooLarge := &tiers.TooLargeError{Size: size - HeaderSize, Limit: MaxFrame - HeaderSize}
		if b, err = wire.Append(b, &Response{Err: EncodeError(tooLarge)}); err != nil {
			return b[:begin], err
		}
		size = len(b) - begin - 4
	}
	binary.BigEndian.PutUint32(b[begin:], uint32(size))
	return b, nil
}

// MaxRequests is the number of blocking requests that a member executes concurrently for one agent.
// At this limit, it stops reading from the connection.
const MaxRequests = 1 << 14
