package book

import (
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/routelabel"
	"github.com/strata-coord/strata/tiers"
)

// RequestsByRoute returns the number of requests for the paths of each route, by the route's
// prefix, and the seconds that they span. A path belongs to the longest of the prefixes that
// contains it, or else to "/". The period and the accuracy are those of [Recorder.Report].
func (r *Recorder) RequestsByRoute(
	last time.Duration, prefixes []string,
) (requests map[string]int64, seconds float64) {
	b := r.recent(last, reportCapacity())
	requests = map[string]int64{"/": b.withPath}
	for _, prefix := range prefixes {
		if prefix == "/" {
			continue
		}
		counts := b.tables[byPath].counts
		if strings.Count(prefix, "/") < firstLevel {
			counts = b.tops
		}
		n, _ := counts.GetLowerBound(prefix) // fails only for a corrupt sketch
		requests[prefix] += n
		requests[routelabel.Of(prefixes, tiers.ParentPath(prefix))] -= n
	}
	for prefix, n := range requests {
		requests[prefix] = max(0, n) // the difference of two estimates can be negative
	}
	return requests, b.to.Sub(b.from).Seconds()
}

// countTop counts n requests under the first component of path, which the table of paths omits. The
// caller must hold b.mu.
func (b *Book) countTop(path string, n int64) {
	if path == "" {
		return
	}
	if end := strings.IndexByte(path[1:], '/'); end >= 0 {
		path = path[:1+end]
	}
	b.withPath += n
	_ = b.tops.UpdateMany(path, n) // fails only for a negative weight
}
