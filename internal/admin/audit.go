package admin

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/audit"
)

// opsPerRecord limits the operations of a transaction in one audit record. The record is repeated
// for further ones, because log collectors truncate long lines.
const opsPerRecord = 64

// auditChange begins the audit record of a request that modifies state. The handler must use the
// returned writer and request. The returned function logs the record, with the operations of a
// transaction.
func (h *handler) auditChange(
	w http.ResponseWriter, r *http.Request, who caller, rule auditLevel,
) (_ http.ResponseWriter, _ *http.Request, record func(ops []slog.Attr)) {
	began, response := time.Now(), &statusRecorder{ResponseWriter: w, code: http.StatusOK}
	request := &audit.Request{
		Who: who.name, From: r.RemoteAddr, Admin: who.role == Changes,
		Logged: h.cfg.Logger.Enabled(r.Context(), slog.LevelInfo),
	}
	return response, r.WithContext(request.Context(r.Context())), func(ops []slog.Attr) {
		writes, level := request.Finish(), slog.LevelInfo
		if response.code == rule.renewed && len(writes) == 0 {
			level = slog.LevelDebug
		}
		attrs := []slog.Attr{
			slog.String("who", who.name), slog.String("from", r.RemoteAddr),
			slog.String("what", fmt.Sprintf("%.16s %s", r.Method, audit.URI(r.URL))),
			slog.Int("status", response.code),
			slog.Duration("took", time.Since(began).Round(time.Millisecond)),
		}
		if path := r.URL.Query().Get("path"); path != "" { // a search cannot find the escaped form
			attrs = append(attrs, slog.String("path", audit.Path(path)))
		}

		ctx := audit.Context(r.Context(), request.Admin)
		for first := true; first || len(ops) > 0; first = false {
			all, n := attrs, min(len(ops), opsPerRecord)
			if n > 0 {
				all = append(all, slog.GroupAttrs("ops", ops[:n]...))
			}
			if first && len(writes) > 0 {
				all = append(all, slog.GroupAttrs("writes", writes...))
			}
			h.cfg.Logger.LogAttrs(ctx, level, "audit: change requested", all...)
			ops = ops[n:]
		}
	}
}

// statusRecorder captures the status code of a response for the audit log.
type statusRecorder struct {
	http.ResponseWriter
	code int
}

func (a *statusRecorder) WriteHeader(code int) {
	a.code = code
	a.ResponseWriter.WriteHeader(code)
}

// Unwrap gives http.ResponseController access to the underlying writer.
func (a *statusRecorder) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// Any client can send requests that are denied, so only a limited number of denials is logged in
// each time window.
const (
	denialWindow      = time.Minute
	maxDenialsPerHost = 10
	maxDenialHosts    = 256
)

// denialLimiter rate-limits audit records per host, so that one client can neither flood the log
// nor mask the attempts of another.
type denialLimiter struct {
	mu         sync.Mutex
	since      time.Time      // start of the window
	logged     map[string]int // denials logged per host in this window
	suppressed int            // denials omitted since the last log record
}

// allow reports whether to log a denial, and how many were suppressed since the last record.
func (l *denialLimiter) allow(host string) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) >= denialWindow {
		l.since, l.logged = time.Now(), make(map[string]int)
	}
	if n := l.logged[host]; n >= maxDenialsPerHost || n == 0 && len(l.logged) >= maxDenialHosts {
		l.suppressed++
		return 0, false
	}
	l.logged[host]++
	suppressed, l.suppressed = l.suppressed, 0
	return suppressed, true
}

// auditDenial logs a rejected request that presented credentials. The user name, who, is empty if
// the credentials are invalid. The URL's query is not logged, because a client may have put a token
// there by mistake.
func (h *handler) auditDenial(r *http.Request, who string, denial *refusal) {
	if r.Header.Get("Authorization") == "" && certificate(r) == nil {
		return
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // empty for Unix sockets
	suppressed, ok := h.denials.allow(host)
	if !ok {
		return
	}
	message := "audit: permission denied"
	if who == "" {
		message = "audit: authentication failed"
	}
	h.cfg.Logger.Warn(message, "who", who, "from", r.RemoteAddr,
		"what", fmt.Sprintf("%.16s %.256s", r.Method, r.URL.Path), "status", denial.code,
		"reason", fmt.Sprintf("%.256s", denial.text), "suppressed", suppressed)
}
