package tiertest

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Copy is a minimal reference implementation of a [tiers.Feed] reader. Tests use it to check feeds
// and to compare other caches against. It is not safe for concurrent use.
type Copy struct {
	Znodes map[string]tiers.Change // the cached znodes by path, as of position At
	At     tiers.Position
	Fresh  time.Time
	Told   int             // total number of changes received
	Bytes  int             // their estimated size: paths, data and 100 bytes each
	Paths  map[string]bool // their paths; recorded only if the caller allocates the map

	parts  int                     // number of buckets in the digest that was sent with the query
	staged map[string]tiers.Change // state as of the next complete batch; nil if none is pending
}

// Query returns the query for a change feed that continues where the last one left off. If compare
// is set, it omits the resume token, which forces the feed to resynchronize by comparing checksums.
func (c *Copy) Query(path string, caller []tiers.Identity, compare bool) tiers.FeedQuery {
	c.staged = nil // discard any incomplete update
	q := tiers.FeedQuery{Path: path, Caller: caller, From: c.At}
	if len(c.Znodes) > 0 {
		q.Have = c.Digest()
	}
	c.parts = len(q.Have)
	if compare {
		q.From = nil
	}
	return q
}

// Digest returns the digest of the cached znodes.
func (c *Copy) Digest() tiers.Digest {
	d := tiers.NewDigest(len(c.Znodes))
	for _, z := range c.Znodes {
		d.Add(&z)
	}
	return d
}

// Take applies a batch from a change feed to the cached znodes. It returns an error if the batch
// violates the guarantees of [tiers.Feed].
func (c *Copy) Take(b *tiers.Batch) error {
	if c.staged == nil {
		c.staged = maps.Clone(c.Znodes)
		if c.staged == nil {
			c.staged = make(map[string]tiers.Change)
		}
	}
	if b.RenewAll {
		clear(c.staged)
	}
	c.renew(b.Renewed)
	for _, z := range b.Changes {
		c.Told++
		c.Bytes += len(z.Path) + len(z.Data) + 100
		if c.Paths != nil {
			c.Paths[z.Path] = true
		}
		if z.Deleted {
			delete(c.staged, z.Path)
		} else {
			c.staged[z.Path] = z
		}
	}
	if !b.Complete {
		return nil
	}
	c.Znodes, c.staged = c.staged, nil
	c.At, c.Fresh = b.At, b.Fresh
	if sum := c.Digest().Sum(); sum != b.Sum {
		return fmt.Errorf("the copy of %d znodes has checksum %x, want %x",
			len(c.Znodes), sum, b.Sum)
	}
	return nil
}

func (c *Copy) renew(parts []uint32) {
	if len(parts) == 0 {
		return
	}
	renewed := make(map[uint32]bool, len(parts))
	for _, p := range parts {
		renewed[p] = true
	}
	d := make(tiers.Digest, c.parts)
	maps.DeleteFunc(c.staged, func(path string, _ tiers.Change) bool { return renewed[d.Part(path)] })
}

// Follow applies batches from f until the stop condition, which is checked after each complete
// batch, returns true. It returns any error from the feed or from Take.
func (c *Copy) Follow(ctx context.Context, f tiers.Feed, done func() bool) error {
	for {
		b, err := f.Next(ctx)
		if err != nil {
			return err
		}
		if err := c.Take(b); err != nil {
			return err
		}
		if b.Complete && done() {
			return nil
		}
	}
}
