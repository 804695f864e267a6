package load

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// A histogram covers 1 ns to 100 s with two significant digits. It takes 27 kB, which is small
// enough for one histogram per session.
const (
	longest = int64(100 * time.Second)
	digits  = 2
)

// Latency is a histogram of durations. Use NewLatency to create one. It is not safe for concurrent
// use.
type Latency struct{ h *hdrhistogram.Histogram }

// NewLatency returns an empty histogram.
func NewLatency() *Latency { return &Latency{hdrhistogram.New(1, longest, digits)} }

// Add records d, clamped to the range of the histogram.
func (l *Latency) Add(d time.Duration) {
	// The value is in range, so there is no error.
	_ = l.h.RecordValue(min(max(int64(d), 1), longest))
}

// Merge adds the durations recorded in o.
func (l *Latency) Merge(o *Latency) { l.h.Merge(o.h) }

// Count returns the number of recorded durations.
func (l *Latency) Count() int64 { return l.h.TotalCount() }

// At returns the quantile q, from 0 to 1. It returns 0 if the histogram is empty.
func (l *Latency) At(q float64) time.Duration { return time.Duration(l.h.ValueAtQuantile(q * 100)) }

// Encode returns the histogram in HdrHistogram's printable V2 encoding.
func (l *Latency) Encode() (string, error) {
	b, err := l.h.Encode(hdrhistogram.V2CompressedEncodingCookieBase)
	return string(b), err
}

// DecodeLatency decodes a histogram of nanoseconds in the format of Encode.
func DecodeLatency(s string) (*Latency, error) {
	h, err := hdrhistogram.Decode([]byte(s))
	if err != nil {
		return nil, err
	}
	return &Latency{h}, nil
}
