package main

import (
	"encoding/json"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Spec is the part of load.Spec that these workloads need.
type Spec struct {
	Kind, Op, CA                               string
	Servers                                    []string
	Sessions, Depth, Keys, Size, Locks, Rounds int
	Warmup, Duration, Pause                    time.Duration
	Rate                                       float64
}

// Result mirrors load.Result.
type Result struct {
	Count   int64
	Seconds float64
	Latency string             `json:",omitempty"`
	Values  map[string]float64 `json:",omitempty"`
	Errors  map[string]int64   `json:",omitempty"`
}

// line mirrors load.Line.
type line struct {
	Mark   string  `json:",omitempty"`
	Result *Result `json:",omitempty"`
}

// output writes the driver's JSON lines. It is safe for concurrent use.
type output struct {
	mu  sync.Mutex
	enc *json.Encoder // guarded by mu
}

func (o *output) write(l line) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.enc.Encode(l)
}

func (o *output) mark(m string) error { return o.write(line{Mark: m}) }

func (o *output) result(r Result, h *hdrhistogram.Histogram) error {
	if h != nil {
		b, err := h.Encode(hdrhistogram.V2CompressedEncodingCookieBase)
		if err != nil {
			return err
		}
		r.Latency = string(b)
	}
	return o.write(line{Result: &r})
}

// longest is the largest latency that a histogram can record.
const longest = int64(100 * time.Second)

// newLatency returns an empty histogram of nanoseconds.
func newLatency() *hdrhistogram.Histogram { return hdrhistogram.New(1, longest, 2) }

func add(h *hdrhistogram.Histogram, d time.Duration) {
	// The value is in range, so there is no error.
	_ = h.RecordValue(min(max(int64(d), 1), longest))
}
