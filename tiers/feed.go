package tiers

import (
	"context"
	"sync"
	"time"
)

// Feeder is an optional capability of a tier: it streams every change below a path, so that a cache
// can follow a subtree. A wrapper's Feed returns ErrContract if the wrapped tier has no feeds. Its
// methods may be called concurrently.
type Feeder interface {
	// Feed opens a change feed without blocking. The feed first delivers the znodes that the
	// reader's cache is missing, and then each change as it happens.
	Feed(q FeedQuery) (Feed, error)
}

// FeedOf opens a change feed on t: a stream of the changes to one subtree. It returns ErrContract
// if t does not implement [Feeder].
func FeedOf(t Tier, q FeedQuery) (Feed, error) {
	if f, ok := t.(Feeder); ok {
		return f.Feed(q)
	}
	return nil, &ContractError{
		Tier: t.Contract(q.Path).Tier, Path: q.Path, What: "a change feed",
		Hint: "use reads and watches instead of a change feed",
	}
}

// FeedQuery selects the subtree for a change feed and describes what the reader has already cached.
type FeedQuery struct {
	Path   string     // root of the subtree
	Caller []Identity // the feed omits znodes that none of these identities may read
	// From is where an interrupted feed left off: the Batch.At of the last complete batch that the
	// reader applied. The new feed resumes there if the tier can still determine what has changed
	// since.
	From Position
	// Have holds the checksums of the reader's cache. If the feed cannot resume at From, it sends
	// only the znodes in the buckets whose checksums differ. An empty digest means that the cache
	// is empty.
	Have Digest
	// Cached makes an agent serve the feed as it serves reads: from its cache on a cached route,
	// even while it is offline. If the agent has no capacity for such a feed, Next fails with
	// [ErrContract]. Other tiers ignore Cached.
	Cached bool
}

// Position is an opaque resume token for a change feed: it marks a point in a tree's sequence of
// changes. Only the tree that issued it can interpret it, and possibly only on the same member.
type Position []byte

// Feed is a stream of changes to a subtree. Only one goroutine may call Next, but any goroutine may
// call Close.
type Feed interface {
	// Next blocks until the next batch is available. A slow reader never blocks writers or other
	// readers: it skips intermediate states but always receives the latest state of each path.
	//
	// Next returns ErrUnavailable if the feed cannot continue, in which case the reader should open
	// a new feed from its last position. If the error matches ErrContract, no feed can serve the
	// subtree at present. Next can also return ErrClosed or the context's error.
	Next(ctx context.Context) (*Batch, error)
	// Close closes the feed and unblocks any pending call to Next.
	Close()
}

// Batch is a group of changes delivered by a [Feed]. All batches up to and including the next one
// with Complete set form one atomic update. Once the reader has applied them all, its cache equals
// the subtree at position At. The intermediate states are not consistent.
type Batch struct {
	// Renewed lists the buckets of the reader's [Digest] whose znodes the feed resends in full.
	// Once the next complete batch has arrived, the reader must drop every cached znode in those
	// buckets that was not resent. RenewAll means that all buckets are resent.
	Renewed  []uint32
	RenewAll bool
	// Changes holds the latest state of each changed path as of At. Each path appears once, in no
	// particular order. The slice is shared and must not be modified.
	Changes  []Change
	Complete bool
	At       Position // the position from which to resume; set only if Complete
	// Sum is the [Digest.Sum] that the reader's cache must have after a complete batch. A mismatch
	// means that the cache is corrupt, and the reader must open a new feed with a nil From.
	Sum uint64
	// Whole reports that ACLs hide no znode of the subtree from the reader. It is set only in
	// complete batches.
	Whole bool
	// Fresh bounds the staleness of the reader's cache: after a complete batch, the cache contains
	// every write that was acknowledged before this time. The time is on this process's monotonic
	// clock. An idle feed sends empty batches to advance it.
	Fresh time.Time
	// Progress is the state of the tree that the reader's cache has after a complete batch. A
	// feeder may leave it zero, and caches then rely on Fresh, which takes longer.
	Progress Progress

	encoding sync.Once
	encoded  []byte // cached result of Encoded
}

// Progress identifies a state of a tree by the position that results and events carry, so that a
// cache can determine whether it includes their changes. Zero values mean unknown.
type Progress struct {
	Zxid Zxid // the position in the replicated tree
	Seq  Seq  // the position in another tree, as the tier that opened the feed numbers its results
	// Instance identifies the member process from which an agent received the state, and MemberSeq
	// is that member's Seq. Only agents set them, and relays pass them on unchanged.
	Instance  uint64
	MemberSeq Seq
}

// Encoded returns encode(b) and caches the result, because readers of the same subtree may share
// one Batch. Every caller must therefore pass the same function. The encoding must omit Fresh,
// whose age changes between sends.
func (b *Batch) Encoded(encode func(*Batch) []byte) []byte {
	b.encoding.Do(func() { b.encoded = encode(b) })
	return b.encoded
}

// Change is the current state of a znode, or its deletion. A feed may report the deletion of a
// znode that the reader has never seen.
type Change struct {
	Path    string
	Deleted bool // if true, the fields below are zero
	Stat    Stat
	Data    []byte
	ACL     []ACL // as returned by WantACL: secrets are redacted for callers without PermAdmin
}
