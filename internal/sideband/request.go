package sideband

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

type forClientKey struct{}

// ForClient marks ctx as belonging to a server that opens or attaches a session on behalf of one of
// its clients, and that enforces that client's rate limits itself. Sessions.Open and
// Sessions.Attach then neither charge the session to the server's own rate limits nor delay it.
// Requests with such a context also do not wait for a node that is still starting. At an agent, a
// read with such a context and a Query.Session must include only what that session has seen, rather
// than what any caller has seen.
func ForClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, forClientKey{}, true)
}

// IsForClient reports whether ctx was derived from [ForClient].
func IsForClient(ctx context.Context) bool { return ctx.Value(forClientKey{}) != nil }
