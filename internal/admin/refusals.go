package admin

import (
	"fmt"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/routelabel"
)

// refusalsByRoute sums the refused requests in s by route prefix and operation.
func refusalsByRoute(s *Status) map[[2]string]int64 {
	var prefixes []string
	for _, route := range s.Routes {
		prefixes = append(prefixes, route.Prefix)
	}
	sums := make(map[[2]string]int64)
	for _, r := range s.Refusals {
		if !r.Tolerated {
			sums[[2]string{routelabel.Of(prefixes, r.Directory), r.Operation}] += r.Requests
		}
	}
	return sums
}

// refusalWarnings returns one entry of Status.Warnings for each directory. The refusals must be
// sorted by directory. The command comes last, so that it is easy to copy.
func refusalWarnings(refusals []coord.Refusal, now time.Time) (lines []string) {
	var parts []string
	for i, r := range refusals {
		requests := fmt.Sprintf("%s requests from %s (%d in total, last %v ago)", r.Operation,
			strings.Join(r.Clients, ", "), r.Requests, now.Sub(r.Last).Round(time.Second))
		if r.Tolerated {
			parts = append(parts, "accepted "+requests+", which are refused once the cluster has several members")
		} else {
			parts = append(parts, "refused "+requests)
		}
		if i+1 == len(refusals) || refusals[i+1].Directory != r.Directory {
			lines = append(lines, fmt.Sprintf("the eventual route of %s %s; a move briefly disconnects all ZooKeeper clients, and refused ones may need a restart; run: %s", r.Directory,
				strings.Join(parts, "; "), r.Remedy))
			parts = nil
		}
	}
	return lines
}
