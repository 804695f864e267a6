package protocol

import (
	"cmp"
	"encoding/binary"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// FeedQuery is the request that opens a change feed. Its request number identifies the feed in
// later frames.
type FeedQuery struct {
	_msgpack struct{} `msgpack:",as_array"`
	Path     string
	Caller   []Identity
	From     []byte
	Have     []byte // the sums of a tiers.Digest, 8 bytes each
}

// ClockResponse carries the server's current time, which the agent needs to interpret change feed
// timestamps. It is the response to KindFeed and KindClock.
type ClockResponse struct {
	_msgpack struct{} `msgpack:",as_array"`
	Err      Failure
	Now      int64 // the server's clock: nanoseconds since an arbitrary origin
}

// Batch is the wire form of tiers.Batch, a group of changes in a change feed. The Fresh timestamp
// is not included: it follows in the frame as a separate value, on the clock of ClockResponse.Now.
type Batch struct {
	Renewed  []uint32
	RenewAll bool
	Changes  []tiers.Change
	Complete bool
	At       []byte
	Sum      uint64
	Whole    bool

	// Zxid and Seq are the member's position. A relay adds that member's Welcome.Instance.
	Zxid     int64
	Seq      uint64
	Instance uint64
}

// EncodeDigest returns the wire form of d.
func EncodeDigest(d tiers.Digest) (b []byte) {
	for _, sum := range d {
		b = binary.BigEndian.AppendUint64(b, sum)
	}
	return b
}

// DecodeDigest is the inverse of EncodeDigest.
func DecodeDigest(b []byte) tiers.Digest {
	d := make(tiers.Digest, len(b)/8)
	for i := range d {
		d[i] = binary.BigEndian.Uint64(b[8*i:])
	}
	return d
}

// EncodeBatch encodes a batch of a change feed, except for its Fresh timestamp, which is sent
// separately.
func EncodeBatch(b *tiers.Batch) []byte {
	x := Batch{
		Renewed: b.Renewed, RenewAll: b.RenewAll, Complete: b.Complete, At: b.At, Sum: b.Sum,
		Whole: b.Whole, Changes: b.Changes,
		Zxid: int64(b.Progress.Zxid), Seq: uint64(cmp.Or(b.Progress.MemberSeq, b.Progress.Seq)),
		Instance: b.Progress.Instance,
	}
	enc := wire.Encoder(nil)
	x.Code(&enc)
	return enc.Encoded()
}

// Decode returns the tiers.Batch that x represents, without its Fresh timestamp, which is sent
// separately.
func (x *Batch) Decode() *tiers.Batch {
	return &tiers.Batch{
		Renewed: x.Renewed, RenewAll: x.RenewAll, Complete: x.Complete, At: x.At, Sum: x.Sum,
		Whole: x.Whole, Changes: x.Changes,
		Progress: tiers.Progress{
			Zxid: tiers.Zxid(x.Zxid), Instance: x.Instance, MemberSeq: tiers.Seq(x.Seq),
		},
	}
}

// FeedWindow is how many unacknowledged bytes a feed may send. A feed that reaches it pauses, and
// later sends only the latest state of each path.
const FeedWindow = 1 << 20

// IsQuiet reports whether b only confirms that nothing has changed.
func IsQuiet(b *tiers.Batch) bool {
	return b.Complete && !b.RenewAll && len(b.Renewed)+len(b.Changes) == 0
}

// UnchangedFeeds is the body of KindUnchanged.
type UnchangedFeeds []Unchanged

// Unchanged reports that the subtree of a feed has had the same state from one position through a
// later one. It does not depend on the batches that have been sent.
type Unchanged struct {
	_msgpack        struct{} `msgpack:",as_array"`
	Feed            uint64   // the number of the KindFeed request
	SinceZxid, Zxid int64
	SinceSeq, Seq   uint64
}
