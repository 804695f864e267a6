package admin

import (
	"context"
	"log/slog"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/audit"
)

// Log keeps the 200 most recent log messages in memory, each truncated to 2 KiB, so that /v1/debug
// can show them even if the log output is inaccessible or blocked. The zero value is ready to use,
// and its methods may be called concurrently.
type Log struct {
	mu    sync.Mutex
	lines [keptLines]string // ring buffer; guarded by mu
	next  int               // index of the next slot to write; guarded by mu
}

const keptLines, longestLine = 200, 2 << 10

// Over returns a logger that stores each message in this in-memory Log and then passes it on to the
// given logger. It does not store the audit records of single writes, which would displace all other
// messages.
func (l *Log) Over(log *slog.Logger) *slog.Logger {
	level := slog.LevelError
	for _, lower := range []slog.Level{slog.LevelWarn, slog.LevelInfo, slog.LevelDebug} {
		if log.Enabled(context.Background(), lower) {
			level = lower
		}
	}
	kept := slog.NewTextHandler(l, &slog.HandlerOptions{Level: level})
	return slog.New(slog.NewMultiHandler(withoutWrites{kept}, log.Handler()))
}

// withoutWrites is a handler that ignores the audit records of single writes.
type withoutWrites struct{ slog.Handler }

func (h withoutWrites) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == audit.WriteMessage {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h withoutWrites) WithAttrs(attrs []slog.Attr) slog.Handler {
	return withoutWrites{h.Handler.WithAttrs(attrs)}
}

func (h withoutWrites) WithGroup(name string) slog.Handler {
	return withoutWrites{h.Handler.WithGroup(name)}
}

// Write stores line as one message. slog handlers call it once per record.
func (l *Log) Write(line []byte) (int, error) {
	text := strings.TrimSuffix(string(line[:min(len(line), longestLine)]), "\n")
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines[l.next] = text
	l.next = (l.next + 1) % keptLines
	return len(line), nil
}

// Lines returns the stored messages, oldest first.
func (l *Log) Lines() []string {
	lines := []string{}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.lines {
		if line := l.lines[(l.next+i)%keptLines]; line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}
