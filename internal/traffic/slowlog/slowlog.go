// Package slowlog logs slow requests together with their client, identity and tag.
package slowlog

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/traffic"
)

// These constants are the rate and burst limits of the log, because slow requests tend to come in
// floods.
const perSecond, burst = 10, 50

// Log is a traffic.Sink that logs slow requests and forwards all records to another Sink. It logs
// at most 10 requests per second, with bursts of 50. Its methods may be called concurrently.
type Log struct {
	traffic.Sink

	threshold time.Duration
	log       *slog.Logger
	pace      *rate.Limiter
	omitted   atomic.Int64 // slow requests omitted since the last log record
}

var _ traffic.Sink = (*Log)(nil)

// Beside returns a [Log] that logs every request whose latency reaches the given threshold. It also
// passes all requests, slow or not, on to the sink s.
func Beside(s traffic.Sink, threshold time.Duration, log *slog.Logger) *Log {
	return &Log{Sink: s, threshold: threshold, log: log, pace: rate.NewLimiter(perSecond, burst)}
}

// Sample implements traffic.Sink. It selects every request, because any of them may turn out to be
// slow. Requests that the underlying sink does not sample count for nothing in its statistics.
func (l *Log) Sample(of uint32) (weight int, whole, wanted bool) {
	weight, whole, wanted = l.Sink.Sample(of)
	if !wanted {
		return 0, false, true
	}
	return weight, whole, true
}

// Record implements traffic.Sink. It logs the request if it was slow, and passes it on.
func (l *Log) Record(r *traffic.Request) {
	l.Sink.Record(r)
	if r.Took < l.threshold {
		return
	}
	if !l.pace.Allow() {
		l.omitted.Add(1)
		return
	}
	attrs := []any{"op", r.Op, "took", r.Took.Round(10 * time.Microsecond)}
	for _, x := range [][2]string{{"path", r.Path}, {"tag", r.Tag}, {"identity", r.Identity},
		{"err", r.Error}} {
		if x[1] != "" {
			attrs = append(attrs, x[0], clip.Text(x[1]))
		}
	}
	if r.Client.IsValid() {
		attrs = append(attrs, "client", r.Client.String())
	}
	if n := l.omitted.Swap(0); n > 0 {
		attrs = append(attrs, "left_out_before", n)
	}
	l.log.Warn("slow request", attrs...)
}
