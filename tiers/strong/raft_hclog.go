package strong

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// hcLog adapts an slog.Logger to the hclog.Logger interface of HashiCorp's libraries.
type hcLog struct {
	hclog.Logger // a null logger, for the methods that the libraries do not call

	l     *slog.Logger
	name  string
	dedup *logDeduper // shared with all derived loggers
}

func newHCLog(l *slog.Logger) hclog.Logger {
	dedup := &logDeduper{last: make(map[string]time.Time)}
	return &hcLog{Logger: hclog.NewNullLogger(), l: l, dedup: dedup}
}

// logDeduper remembers recent log messages. While a member is unreachable, Raft logs the same
// message many times per second.
type logDeduper struct {
	mu   sync.Mutex
	last map[string]time.Time // last log time by message and peer; guarded by mu
}

// repeatInterval is how long repeats of a log message are demoted to debug level. Messages that
// differ only in their error count as repeats.
const repeatInterval = 10 * time.Second

func (h *logDeduper) isRepeat(msg string, args []any) bool {
	key := msg
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "target", "server-id", "from":
			key += fmt.Sprint(" ", args[i+1])
		}
	}
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if at, ok := h.last[key]; ok && now.Sub(at) < repeatInterval {
		return true
	}
	for k, at := range h.last {
		if now.Sub(at) >= repeatInterval {
			delete(h.last, k)
		}
	}
	h.last[key] = now
	return false
}

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Trace, hclog.Debug:
		return slog.LevelDebug
	case hclog.Warn:
		return slog.LevelWarn
	case hclog.Error:
		return slog.LevelError
	}
	return slog.LevelInfo
}

// Log forwards a Raft log message at the next lower level. Raft's errors, such as an unreachable
// peer, are only warnings for a cluster that keeps working, and its info messages are debug detail.
// Repeated messages are logged at debug level.
func (h *hcLog) Log(level hclog.Level, msg string, args ...any) {
	at := slogLevel(level) - 4
	if at >= slog.LevelInfo && (slices.ContainsFunc(args, isDeliberate) ||
		strings.HasPrefix(msg, "duplicate requestVote") || // the usual case; see voteStore
		h.dedup.isRepeat(msg, args)) {
		at = slog.LevelDebug
	}
	h.l.Log(context.Background(), at, h.prefix()+msg, args...)
}

// isDeliberate reports whether arg is an error that this member caused on purpose: the end of a
// pipeline to a lagging follower, or a connection closed during shutdown. It compares the latter by
// text, because Raft's msgpack codec does not wrap errors.
func isDeliberate(arg any) bool {
	err, ok := arg.(error)
	return ok && (errors.Is(err, transport.ErrLagging) ||
		strings.HasSuffix(err.Error(), net.ErrClosed.Error()))
}

func (h *hcLog) prefix() string {
	if h.name == "" {
		return ""
	}
	return h.name + ": "
}

func (h *hcLog) Trace(msg string, args ...any) { h.Log(hclog.Trace, msg, args...) }
func (h *hcLog) Debug(msg string, args ...any) { h.Log(hclog.Debug, msg, args...) }
func (h *hcLog) Info(msg string, args ...any)  { h.Log(hclog.Info, msg, args...) }
func (h *hcLog) Warn(msg string, args ...any)  { h.Log(hclog.Warn, msg, args...) }
func (h *hcLog) Error(msg string, args ...any) { h.Log(hclog.Error, msg, args...) }

func (h *hcLog) With(args ...any) hclog.Logger {
	derived := *h
	derived.l = h.l.With(args...)
	return &derived
}

func (h *hcLog) Named(name string) hclog.Logger {
	if h.name != "" {
		name = h.name + "." + name
	}
	derived := *h
	derived.name = name
	return &derived
}
