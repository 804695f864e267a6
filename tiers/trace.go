package tiers

import "context"

type traceKey struct{}

// WithTrace returns a context that makes requests part of a distributed trace. parent identifies
// the parent span, which may be in another process, in the format of the W3C Trace Context
// traceparent header.
func WithTrace(ctx context.Context, parent string) context.Context {
	return context.WithValue(ctx, traceKey{}, parent)
}

// TraceOf returns the traceparent value set by [WithTrace], or "" if the request is not traced.
func TraceOf(ctx context.Context) string {
	parent, _ := ctx.Value(traceKey{}).(string)
	return parent
}
