package traffic

import (
	"context"
	"log/slog"
	"time"
)

// Tracer records the steps of requests as trace spans. Package trafficotel implements it for
// OpenTelemetry. Its methods may be called concurrently.
type Tracer interface {
	// Begin starts a span, and the caller calls end to finish it. Child spans use id as their
	// Parent, even in other processes. Begin must not block. A node calls end from a separate
	// goroutine, so end may export the span.
	Begin(ctx context.Context, s *Step) (id string, end func(at time.Time, err error))
}

// Step describes a trace span: one stage in the processing of a request.
type Step struct {
	Parent string // the parent span's ID; if empty, the parent is taken from the context
	Name   string
	Begin  time.Time
	Kind   StepKind
	About  []slog.Attr
}

// StepKind indicates whether a span is internal, or is the client or server side of a remote call.
type StepKind uint8

// These are the values of StepKind.
const (
	Inside StepKind = iota // work within one process
	Asks                   // the client side of a call to another process
	Serves                 // the server side of a call from another process
)
