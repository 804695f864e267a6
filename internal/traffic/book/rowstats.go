package book

import (
	"net/netip"
	"time"

	"github.com/DataDog/sketches-go/ddsketch"

	"github.com/strata-coord/strata/traffic"
)

// rowStats holds the statistics of the requests in one table row.
type rowStats struct {
	requests, errors, unanswered int64
	in, out                      int64 // request and response bytes
	watches, events              int64
	held                         int64 // requests delayed by a rate limit
	longest                      time.Duration
	largest                      int // size of the largest request or response, in bytes
	took                         *ddsketch.DDSketch

	// client and tag identify the owner of a session. They are set only in session rows.
	client netip.Addr
	tag    string

	agents  agentShares
	members map[string]int64 // requests by member; set only by Merge
}

const (
	// accuracy is the maximum relative error of latency quantiles.
	accuracy = 0.05
	// maxBins limits the size of a latency sketch. At this accuracy, it covers microseconds to
	// minutes.
	maxBins = 192
)

func newRowStats() *rowStats {
	// The constructor fails only if accuracy is not between 0 and 1.
	took, _ := ddsketch.LogCollapsingLowestDenseDDSketch(accuracy, maxBins)
	return &rowStats{took: took}
}

func (f *rowStats) add(r *traffic.Request) {
	n := int64(r.For)
	f.requests += n
	f.in += n * int64(r.In)
	f.out += n * int64(r.Out)
	f.largest = max(f.largest, r.In, r.Out)
	if r.Error != "" {
		f.errors += n
	}
	if r.Watch {
		f.watches += n
	}
	if r.Held > 0 {
		f.held += n
	}
	if !r.Answered() {
		f.unanswered += n
		return
	}
	f.longest = max(f.longest, r.Took)
	// AddWithCount fails only for invalid values such as NaN.
	_ = f.took.AddWithCount(r.Took.Seconds(), float64(n))
}

// merge adds the statistics of o to f.
func (f *rowStats) merge(o *rowStats) {
	f.requests += o.requests
	f.errors += o.errors
	f.unanswered += o.unanswered
	f.in += o.in
	f.out += o.out
	f.watches += o.watches
	f.events += o.events
	f.held += o.held
	f.longest = max(f.longest, o.longest)
	f.largest = max(f.largest, o.largest)
	_ = f.took.MergeWith(o.took) // fails only if the sketches differ in accuracy
	f.setOwner(o.client, o.tag)
	f.agents.merge(&o.agents)
}

// setOwner records the client address and tag of a session, ignoring empty values.
func (f *rowStats) setOwner(client netip.Addr, tag string) {
	if client.IsValid() {
		f.client = client
	}
	if tag != "" {
		f.tag = tag
	}
}

// quantile returns the latency at the given quantile, with a relative error of at most accuracy.
func (f *rowStats) quantile(share float64) time.Duration {
	s, err := f.took.GetValueAtQuantile(share)
	if err != nil { // no request received a response
		return 0
	}
	return min(time.Duration(s*float64(time.Second)), f.longest)
}
