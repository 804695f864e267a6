package strong

import (
	"log/slog"
	"os"
	"strings"
	"sync"
)

// logTail retains the most recent log lines.
type logTail struct {
	mu    sync.Mutex
	lines []string // guarded by mu
}

const logTailLines = 80

func (w *logTail) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.lines) == logTailLines {
		w.lines = append(w.lines[:0], w.lines[1:]...)
	}
	w.lines = append(w.lines, string(line))
	return len(line), nil
}

func (w *logTail) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.lines, "")
}

// logger returns a logger that buffers lines for failure reports, or prints them if STRATA_TEST_LOG
// is set.
func (c *faultCluster) logger() *slog.Logger {
	if os.Getenv("STRATA_TEST_LOG") == "" {
		return slog.New(slog.NewTextHandler(&c.logs, nil))
	}
	return testLogger()
}
