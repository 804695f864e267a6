package panics

import (
	"log/slog"

	"github.com/strata-coord/strata/traffic"
)

// GuardSink returns a sink that drops the records on which sink panics, or nil if sink is nil.
func GuardSink(sink traffic.Sink, log *slog.Logger) traffic.Sink {
	if sink == nil {
		return nil
	}
	return &guardedSink{sink, NewGuard("Config.Traffic", log)}
}

type guardedSink struct {
	sink  traffic.Sink
	guard *Guard
}

// Sample implements traffic.Sink.
func (s *guardedSink) Sample(of uint32) (weight int, whole, wanted bool) {
	defer s.guard.Recover(nil)
	return s.sink.Sample(of)
}

// Record implements traffic.Sink.
func (s *guardedSink) Record(r *traffic.Request) {
	defer s.guard.Recover(nil)
	s.sink.Record(r)
}

// RecordEvent implements traffic.Sink.
func (s *guardedSink) RecordEvent(e *traffic.Event) {
	defer s.guard.Recover(nil)
	s.sink.RecordEvent(e)
}

// RecordLeft implements traffic.Sink.
func (s *guardedSink) RecordLeft(l *traffic.Left) {
	defer s.guard.Recover(nil)
	s.sink.RecordLeft(l)
}
