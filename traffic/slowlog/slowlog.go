// Package slowlog writes requests that take long to a log, with who asked and what for.
package slowlog

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/traffic"
)

// A log gets no more than so many requests a second, and at once: where one is slow, many are.
const perSecond, atOnce = 10, 50

// Log writes requests to a log that took longer than a time, beside another Sink. Its methods may
// be called concurrently.
type Log struct {
	traffic.Sink

	longer time.Duration
	log    *slog.Logger
	pace   *rate.Limiter
	silent atomic.Int64 // requests that were left out since the last one was written
}

var _ traffic.Sink = (*Log)(nil)

// Beside returns a Log that tells s what it is told.
func Beside(s traffic.Sink, longer time.Duration, log *slog.Logger) *Log {
	return &Log{Sink: s, longer: longer, log: log, pace: rate.NewLimiter(perSecond, atOnce)}
}

// Record implements traffic.Sink.
func (l *Log) Record(r *traffic.Request) {
	l.Sink.Record(r)
	if r.Took < l.longer {
		return
	}
	if !l.pace.Allow() {
		l.silent.Add(1)
		return
	}
	who := []any{"op", r.Op, "took", r.Took.Round(10 * time.Microsecond)}
	for _, x := range [][2]string{{"path", r.Path}, {"tag", r.Tag}, {"identity", r.Identity},
		{"err", r.Error}} {
		if x[1] != "" {
			who = append(who, x[0], x[1])
		}
	}
	if r.Client.IsValid() {
		who = append(who, "client", r.Client.String())
	}
	if n := l.silent.Swap(0); n > 0 {
		who = append(who, "left_out_before", n)
	}
	l.log.Warn("slow request", who...)
}
