// Package batch reads and writes many independent znodes in few requests of bounded size.
//
// A batch only saves requests. It can fail where single requests succeed, for example under a rate
// limit that never admits all of its parts together, so single requests determine the errors.
package batch

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// These limit one read. A path or a result that exceeds its limit is read by itself.
const (
	maxParts       = 1024
	maxPathBytes   = 64 << 10
	maxResultBytes = 4 << 20
	nameBytes      = 256 // the assumed length of a child's name
)

// Read yields the index and the result of each of q.Parts, in order, and reads them as the loop
// advances. The results are not a snapshot. After a read has [Failed], the remaining parts get its
// error.
//
// Members do not limit a response with parts, so Read first fetches the Stats to learn the sizes.
// A Stat does not give the size of an ACL, so the caller must limit the number of such parts.
func Read(ctx context.Context, t tiers.Tier, q tiers.Query) iter.Seq2[int, tiers.PartResult] {
	return func(yield func(int, tiers.PartResult) bool) {
		r := reader{tier: t, query: q, batching: len(q.Parts) > 1 && tiers.ReadsParts(t)}
		var stats, results []tiers.PartResult // read ahead; both start at the current part
		var failure error
		for i, p := range q.Parts {
			if len(stats) == 0 && r.batching {
				stats = r.readStats(ctx, q.Parts[i:])
			}
			if len(results) == 0 && r.batching {
				results = r.readContents(ctx, q.Parts[i:], stats)
			}

			result := tiers.PartResult{Err: failure}
			if r.batching {
				result = results[0]
				stats, results = stats[1:], results[1:]
			} else if failure == nil {
				single := q
				single.Path, single.Want, single.Parts = p.Path, p.Want, nil
				result.View, result.Err = t.Read(ctx, single)
			}
			if Failed(result.Err) {
				failure = result.Err
			}
			if !yield(i, result) {
				return
			}
		}
	}
}

// Failed reports whether err is an error other than a missing znode or a denial.
func Failed(err error) bool {
	return err != nil && !errors.Is(err, tiers.ErrNoNode) && !errors.Is(err, tiers.ErrNoAuth)
}

// reader sends the batches of one Read.
type reader struct {
	tier     tiers.Tier
	query    tiers.Query
	batching bool // false once a batch has failed
}

// readStats returns the Stats of the first parts. For an ACL it returns the final result, because
// reading an ACL needs other permissions than reading a Stat.
func (r *reader) readStats(ctx context.Context, parts []tiers.Part) []tiers.PartResult {
	n := fitting(min(len(parts), maxParts), maxPathBytes, func(i int) int { return len(parts[i].Path) })
	parts = slices.Clone(parts[:n])
	for i := range parts {
		if parts[i].Want != tiers.WantACL {
			parts[i].Want = tiers.WantStat
		}
	}
	return r.send(ctx, parts)
}

// readContents returns the results of the first parts, given their stats. It rereads only the
// znodes that have data or children to return.
func (r *reader) readContents(
	ctx context.Context, parts []tiers.Part, stats []tiers.PartResult,
) []tiers.PartResult {
	size := func(i int) int { return contentSize(parts[i].Want, &stats[i]) }
	results := slices.Clone(stats[:fitting(len(stats), maxResultBytes, size)])
	var indexes []int
	var needed []tiers.Part
	for i := range results {
		if size(i) > 0 {
			indexes, needed = append(indexes, i), append(needed, parts[i])
		}
	}
	if len(needed) > 0 {
		for n, result := range r.send(ctx, needed) {
			results[indexes[n]] = result
		}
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

// send executes one request. If that fails, it stops batching and returns nil.
func (r *reader) send(ctx context.Context, parts []tiers.Part) []tiers.PartResult {
	q := r.query
	q.Path, q.Want, q.Parts = parts[0].Path, tiers.WantParts, parts
	v, err := r.tier.Read(ctx, q) // unlike FollowParts, Read is subject to rate limits
	failed := func(p tiers.PartResult) bool { return Failed(p.Err) }
	if err != nil || len(v.Parts) != len(parts) || slices.ContainsFunc(v.Parts, failed) {
		r.batching = false
		return nil
	}
	return v.Parts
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
