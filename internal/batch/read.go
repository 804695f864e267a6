// Package batch reads and writes many independent znodes in few requests of bounded size, and
// pages through scans.
//
// A batch only saves requests. A member refuses it if a rate limit applies to its operations, and
// so does the client of an older member; see tiers.Txn.Splittable. This package then sends single
// requests, which the limits count and which determine the errors.
package batch

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// These limit one read. A path or a result that exceeds its limit is read by itself.
const (
	maxParts       = 1024
	maxPathBytes   = 64 << 10
	maxResultBytes = 4 << 20
	nameBytes      = 256 // the assumed length of a child's name
)

// readWindow is the number of concurrent single reads with which ReadAll replaces a batch.
const readWindow = 64

// Read yields the index and the result of each of q.Parts, in order, and reads them as the loop
// advances. The results are not a snapshot. After a read has [Failed], the remaining parts get its
// error.
//
// Members do not limit a response with parts, so Read first fetches the Stats to learn the sizes.
// A Stat does not give the size of an ACL, so the caller must limit the number of such parts.
func Read(ctx context.Context, t tiers.Tier, q tiers.Query) iter.Seq2[int, tiers.PartResult] {
	return reader{tier: t, query: q, window: 1}.all(ctx)
}

// ReadAll is like [Read], for a caller that keeps all results in memory. It therefore sends single
// reads concurrently.
func ReadAll(ctx context.Context, t tiers.Tier, q tiers.Query) iter.Seq2[int, tiers.PartResult] {
	return reader{tier: t, query: q, window: readWindow}.all(ctx)
}

// Follow is like [Read], but uses tiers.FollowParts, which rate limits do not delay.
func Follow(ctx context.Context, t tiers.Tier, q tiers.Query) iter.Seq2[int, tiers.PartResult] {
	return reader{tier: t, query: q, window: 1, follows: true}.all(ctx)
}

// Failed reports whether err is an error other than a missing znode or a denial.
func Failed(err error) bool {
	return err != nil && !errors.Is(err, tiers.ErrNoNode) && !errors.Is(err, tiers.ErrNoAuth)
}

// reader sends the requests for the parts of one query.
type reader struct {
	tier    tiers.Tier
	query   tiers.Query
	window  int  // the number of concurrent single reads
	follows bool // batches use FollowParts
}

func (r reader) all(ctx context.Context) iter.Seq2[int, tiers.PartResult] {
	return func(yield func(int, tiers.PartResult) bool) {
		parts := r.query.Parts
		batching := r.follows || len(parts) > 1 && tiers.ReadsParts(r.tier)
		var stats, results []tiers.PartResult // read ahead; both start at the current part
		var failure error
		for i := range parts {
			if len(results) == 0 && batching {
				if len(stats) == 0 {
					stats = r.readStats(ctx, parts[i:])
				}
				results = r.readContents(ctx, parts[i:], stats)
				stats = stats[len(results):]
				batching = len(results) > 0
			}
			if len(results) == 0 && failure == nil {
				results = r.readSingly(ctx, parts[i:min(i+r.window, len(parts))])
			}

			result := tiers.PartResult{Err: failure}
			if failure == nil {
				result, results = results[0], results[1:]
			}
			if Failed(result.Err) {
				failure, batching = result.Err, false
			}
			if !yield(i, result) {
				return
			}
		}
	}
}

// readSingly reads parts concurrently, with one request each.
func (r reader) readSingly(ctx context.Context, parts []tiers.Part) []tiers.PartResult {
	results := make([]tiers.PartResult, len(parts))
	var reads sync.WaitGroup
	for i, p := range parts {
		q := r.query
		q.Path, q.Want, q.Parts = p.Path, p.Want, nil
		reads.Go(func() { results[i].View, results[i].Err = r.tier.Read(ctx, q) })
	}
	reads.Wait()
	return results
}

// readStats returns the Stats of the first parts. For an ACL it returns the final result, because
// reading an ACL needs other permissions than reading a Stat.
func (r reader) readStats(ctx context.Context, parts []tiers.Part) []tiers.PartResult {
	n := fitting(min(len(parts), maxParts), maxPathBytes, func(i int) int { return len(parts[i].Path) })
	parts = slices.Clone(parts[:n])
	for i := range parts {
		if parts[i].Want != tiers.WantACL {
			parts[i].Want = tiers.WantStat
		}
	}
	return r.send(ctx, parts)
}

// readContents returns the results of the first parts, which replace their stats. It rereads only
// the znodes that have data or children to return. It returns no results if that fails.
func (r reader) readContents(
	ctx context.Context, parts []tiers.Part, stats []tiers.PartResult,
) []tiers.PartResult {
	size := func(i int) int { return contentSize(parts[i].Want, &stats[i]) }
	results := stats[:fitting(len(stats), maxResultBytes, size)]
	indexes := make([]int, 0, len(results))
	needed := make([]tiers.Part, 0, len(results))
	for i := range results {
		if size(i) > 0 {
			indexes, needed = append(indexes, i), append(needed, parts[i])
		}
	}
	if len(needed) == 0 {
		return results
	}
	contents := r.send(ctx, needed)
	if contents == nil || len(contents) == len(results) {
		return contents
	}
	for n, i := range indexes {
		results[i] = contents[n]
	}
	return results
}

// contentSize estimates how many bytes a read returns in addition to its Stat.
func contentSize(want tiers.Want, stat *tiers.PartResult) int {
	switch s := &stat.View.Stat; {
	case stat.Err != nil, want != tiers.WantData && want != tiers.WantChildren:
		return 0
	case *s == tiers.Stat{}: // unknown, as for an ancestor of an offline agent's cache
		return maxResultBytes
	case want == tiers.WantData:
		return int(s.DataLength)
	default:
		return min(int(s.NumChildren), maxResultBytes) * nameBytes
	}
}

// send executes one batch. It returns nil if the batch must be replaced by single reads.
func (r reader) send(ctx context.Context, parts []tiers.Part) []tiers.PartResult {
	q := r.query
	q.Path, q.Want, q.Parts = parts[0].Path, tiers.WantParts, parts
	if r.follows {
		return followParts(ctx, r.tier, q)
	}
	q.Splittable = true
	v, err := r.tier.Read(ctx, q)
	failed := func(p tiers.PartResult) bool { return Failed(p.Err) }
	if err != nil || len(v.Parts) != len(parts) || slices.ContainsFunc(v.Parts, failed) {
		return nil
	}
	return v.Parts
}

// followParts returns the result of each part of q. If the request fails, each has its error.
func followParts(ctx context.Context, t tiers.Tier, q tiers.Query) []tiers.PartResult {
	results := make([]tiers.PartResult, len(q.Parts))
	store := func(i int, v tiers.View, err error) { results[i] = tiers.PartResult{View: v, Err: err} }
	_, err := tiers.FollowParts(ctx, t, q, nil, store).Wait(ctx)
	if ctx.Err() != nil { // a canceled read may report an unknown outcome, but nothing was written
		err = ctxerr.Of(ctx)
	}
	if err != nil {
		return slices.Repeat([]tiers.PartResult{{Err: err}}, len(q.Parts))
	}
	return results
}

// fitting returns how many of n items fit within limit, but at least one.
func fitting(n, limit int, size func(i int) int) int {
	for i := range n {
		limit -= size(i)
		if limit < 0 {
			return max(i, 1)
		}
	}
	return n
}
