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
	// Feed returns at once. Reading the feed gives first what q's reader lacks, then the changes as
	// they come.
	Feed(q FeedQuery) (Feed, error)
}

// FeedOf opens a feed of t. It returns ErrContract if t does not support feeds.
func FeedOf(t Tier, q FeedQuery) (Feed, error) {
	if f, ok := t.(Feeder); ok {
		return f.Feed(q)
	}
	return nil, &ContractError{
		Tier: t.Contract(q.Path).Tier, Path: q.Path, What: "a feed of changes",
		Hint: "read it, and watch it",
	}
}

// FeedQuery says which part of a tree a reader wants, and what it has of it.
type FeedQuery struct {
	Path   string     // the znode and all below it
	Caller []Identity // znodes that none of these may read are left out
	// From is the Batch.At of the last Complete batch that the reader has taken. The feed continues
	// there if this tree can tell what has changed since.
	From Position
	// Have sums up what the reader has. If From does not help, only the parts that differ are sent.
	// Empty: it has nothing.
	Have Digest
}

// Position is a place in the order of one tree's changes. Only the tree can read it, perhaps at one
// member only.
type Position []byte

// Feed is what one reader is told. One goroutine reads it; Close may be called by any.
type Feed interface {
	// Next waits for the next batch. A reader that is slow misses steps in between, never the
	// latest state of a path, and holds up nobody. Errors: ErrUnavailable if the feed can't go on:
	// another one continues from the last position; ErrClosed; ctx's.
	Next(ctx context.Context) (*Batch, error)
	// Close ends the feed, and a Next that waits.
	Close()
}

// Batch is a part of what a [Feed] tells. The batches up to a Complete one belong together: with
// all of them taken, a copy is what the tree was at At, and nothing in between.
type Batch struct {
	// Renewed are the parts of the reader's [Digest] that begin anew: what the reader has there
	// goes, unless Changes up to the Complete batch bring it. RenewAll stands for all parts.
	Renewed  []uint32
	RenewAll bool
	// Changes has each path once, in no order: the latest state as of At. It is shared: nobody may
	// change it.
	Changes  []Change
	Complete bool
	At       Position // of a Complete batch
	// Sum is the [Digest.Sum] of what the reader then has, if Complete. With another one, its copy
	// is damaged: it begins again, with From nil.
	Sum uint64
	// Whole tells that no znode below the path is hidden from the reader, if Complete.
	Whole bool
	// Fresh is a time before which all that was acknowledged is in the copy, if Complete. It is on
	// this process's monotonic clock. Batches without changes come to move it on.
	Fresh time.Time

	encoding sync.Once
	encoded  []byte // by the one encoding
}

// Encoded returns what encode makes of b, except for Fresh, which ages. Readers of the same may get
// the same Batch: it is encoded once for all of them, so encode must always be the same function.
func (b *Batch) Encoded(encode func(*Batch) []byte) []byte {
	b.encoding.Do(func() { b.encoded = encode(b) })
	return b.encoded
}

// Change is a znode as it is now, or that it is gone, of which the reader may never have heard.
type Change struct {
	Path    string
	Deleted bool // the rest is empty
	Stat    Stat
	Data    []byte
	ACL     []ACL // as a WantACL shows it: secrets are hidden from callers without PermAdmin
}
