package book

import (
	"net/netip"
	"time"

	"github.com/DataDog/sketches-go/ddsketch"

	"github.com/strata-coord/strata/traffic"
)

// rowStats holds the statistics of the requests in one table row.
type rowStats struct {
	counters
	took    *ddsketch.DDSketch
	members map[string]int64 // requests by member; set only by Merge
}

// counters is the part of rowStats that a Snapshot contains as it is.
type counters struct {
	Requests   int64         `json:"n,omitempty"`
	Errors     int64         `json:"errors,omitempty"`
	Unanswered int64         `json:"unanswered,omitempty"`
	In         int64         `json:"in,omitempty"`  // request bytes
	Out        int64         `json:"out,omitempty"` // response bytes
	Watches    int64         `json:"watches,omitempty"`
	Events     int64         `json:"events,omitempty"`
	Held       int64         `json:"held,omitempty"` // requests delayed by a rate limit
	Longest    time.Duration `json:"longest,omitempty"`
	Largest    int           `json:"largest,omitempty"` // request or response, in bytes
	// Client and Tag identify the owner of a session. They are set only in session rows.
	Client netip.Addr  `json:"client,omitzero"`
	Tag    string      `json:"tag,omitempty"`
	Agents agentShares `json:"agents,omitzero"`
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
	f.Requests += n
	f.In += n * int64(r.In)
	f.Out += n * int64(r.Out)
	f.Largest = max(f.Largest, r.In, r.Out)
	if r.Error != "" {
		f.Errors += n
	}
	if r.Watch {
		f.Watches += n
	}
	if r.Held > 0 {
		f.Held += n
	}
	if !r.Answered() {
		f.Unanswered += n
		return
	}
	f.Longest = max(f.Longest, r.Took)
	// AddWithCount fails only for invalid values such as NaN.
	_ = f.took.AddWithCount(r.Took.Seconds(), float64(n))
}

// merge adds the statistics of o to f.
func (f *rowStats) merge(o *rowStats) {
	f.Requests += o.Requests
	f.Errors += o.Errors
	f.Unanswered += o.Unanswered
	f.In += o.In
	f.Out += o.Out
	f.Watches += o.Watches
	f.Events += o.Events
	f.Held += o.Held
	f.Longest = max(f.Longest, o.Longest)
	f.Largest = max(f.Largest, o.Largest)
	_ = f.took.MergeWith(o.took) // fails only if the sketches differ in accuracy
	f.setOwner(o.Client, o.Tag)
	f.Agents.merge(&o.Agents)
}

// setOwner records the client address and tag of a session, ignoring empty values.
func (f *rowStats) setOwner(client netip.Addr, tag string) {
	if client.IsValid() {
		f.Client = client
	}
	if tag != "" {
		f.Tag = tag
	}
}

// quantile returns the latency at the given quantile, with a relative error of at most accuracy.
func (f *rowStats) quantile(share float64) time.Duration {
	s, err := f.took.GetValueAtQuantile(share)
	if err != nil { // no request received a response
		return 0
	}
	return min(time.Duration(s*float64(time.Second)), f.Longest)
}
