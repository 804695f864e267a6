package clustertest

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"sync"
)

// Log is a log output that discards its records, and can be stalled like a pipe without a reader.
// If STRATA_TEST_LOG is set, it prints them to standard error instead. The zero value is not
// stalled. Its methods are safe for concurrent use.
type Log struct {
	host string // identifies the printed records

	mu      sync.Mutex
	resumed chan struct{} // nil unless the log is stalled; guarded by mu
	blocked int           // guarded by mu
}

// Logger returns a logger that writes to l.
func (l *Log) Logger() *slog.Logger {
	output := slog.DiscardHandler
	if os.Getenv("STRATA_TEST_LOG") != "" {
		output = slog.NewTextHandler(os.Stderr, nil).WithAttrs([]slog.Attr{slog.String("host", l.host)})
	}
	return slog.New(logHandler{l, output})
}

// Stall blocks all writes until Resume is called.
func (l *Log) Stall() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resumed == nil {
		l.resumed = make(chan struct{})
	}
}

// Resume ends a stall, and returns the number of writes that it has blocked.
func (l *Log) Resume() (blocked int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resumed != nil {
		close(l.resumed)
	}
	blocked, l.blocked, l.resumed = l.blocked, 0, nil
	return blocked
}

// logHandler blocks on a channel, because fake time would not advance while a goroutine waits for
// the mutex of one of slog's own handlers.
type logHandler struct {
	log    *Log
	output slog.Handler
}

func (logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}

func (h logHandler) Handle(ctx context.Context, r slog.Record) error {
	h.log.mu.Lock()
	resumed := h.log.resumed
	if resumed != nil {
		h.log.blocked++
	}
	h.log.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
	return h.output.Handle(ctx, r)
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logHandler{h.log, h.output.WithAttrs(attrs)}
}

func (h logHandler) WithGroup(name string) slog.Handler {
	return logHandler{h.log, h.output.WithGroup(name)}
}

// LogBuffer is a log output that keeps its records as text. It is safe for concurrent use.
type LogBuffer struct {
	mu   sync.Mutex
	text strings.Builder // guarded by mu
}

// Logger returns a logger that writes to b.
func (b *LogBuffer) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(b, nil)) }

// Write implements io.Writer.
func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns the records so far.
func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
