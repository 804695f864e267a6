package server

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/internal/audit"
	"github.com/strata-coord/strata/internal/logqueue"
)

// logs holds the server's log, and connects it to that of its node.
type logs struct {
	own        *logqueue.Log
	node       atomic.Pointer[logqueue.Log] // nil until a node is attached
	nodeOutput atomic.Pointer[slog.Logger]  // the node's Config.Logger, unless that is the server's
}

// open starts the server's log. Without an output, audit records go to the node's logger.
func (l *logs) open(output *slog.Logger) {
	if output == nil {
		output = slog.New(auditToNode{&l.nodeOutput, func(h slog.Handler) slog.Handler { return h }})
	}
	l.own = logqueue.Open(output)
}

// loggerForNode returns the logger for a node whose Config.Logger is configured, which may be nil.
func (l *logs) loggerForNode(configured *slog.Logger) *slog.Logger {
	l.nodeOutput.Store(configured)
	if configured == nil {
		return l.own.Logger
	}
	return configured
}

func (l *logs) collector() prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "strata_log_lines_dropped_total",
		Help: "Total log lines and audit records that were dropped because the log output was too slow or failed.",
	}, func() float64 { return float64(l.own.Dropped(l.node.Load())) })
}

// auditToNode passes audit records to the node's logger, and discards other records.
type auditToNode struct {
	output *atomic.Pointer[slog.Logger]
	derive func(slog.Handler) slog.Handler // adds this handler's attributes and groups
}

// forwardedKey marks the context of a call to the node's logger. The application may have derived
// that logger from [Server.Logger], in which case the call returns here.
type forwardedKey struct{}

// target returns the node's handler and the context for calling it, or nil if there is none.
func (a auditToNode) target(ctx context.Context) (slog.Handler, context.Context) {
	output := a.output.Load()
	if output == nil || ctx.Value(forwardedKey{}) != nil {
		return nil, ctx
	}
	return output.Handler(), context.WithValue(ctx, forwardedKey{}, true)
}

func (a auditToNode) Enabled(ctx context.Context, level slog.Level) bool {
	h, ctx := a.target(ctx)
	return h != nil && h.Enabled(ctx, level)
}

func (a auditToNode) Handle(ctx context.Context, r slog.Record) error {
	h, ctx := a.target(ctx)
	if h == nil || !strings.HasPrefix(r.Message, audit.Prefix) {
		return nil
	}
	return a.derive(h).Handle(ctx, r)
}

func (a auditToNode) WithAttrs(attrs []slog.Attr) slog.Handler {
	return auditToNode{a.output,
		func(h slog.Handler) slog.Handler { return a.derive(h).WithAttrs(attrs) }}
}

func (a auditToNode) WithGroup(name string) slog.Handler {
	return auditToNode{a.output,
		func(h slog.Handler) slog.Handler { return a.derive(h).WithGroup(name) }}
}
