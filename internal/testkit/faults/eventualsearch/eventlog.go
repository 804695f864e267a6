package eventualsearch

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

const (
	// reconciledMessage starts the message that a member logs after a reconciliation.
	reconciledMessage = "compared all records"
	// behindMessage starts the warning that a member no longer waits for its journal.
	behindMessage = "the eventual tier's journal is behind"
)

// eventLog collects the faults and the nodes' events. It prints the faults if the test fails. With
// STRATA_TEST_LOG, it adds the nodes' logs. It is safe for concurrent use.
type eventLog struct {
	checked *longtest.Coverage
	began   time.Time
	verbose bool

	mu        sync.Mutex
	lines     []string            // guarded by mu
	deletions map[string][]string // the nodes and times of deletion events, by path; guarded by mu
	behind    map[string]bool     // the nodes whose process has logged behindMessage; guarded by mu
}

func newEventLog(t testing.TB, checked *longtest.Coverage) *eventLog {
	l := &eventLog{
		checked: checked, began: time.Now(), verbose: os.Getenv("STRATA_TEST_LOG") != "",
		deletions: make(map[string][]string), behind: make(map[string]bool),
	}
	t.Cleanup(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if t.Failed() || l.verbose {
			t.Logf("events, by seconds of fake time:\n%s", strings.Join(l.lines, "\n"))
		}
	})
	return l
}

// timestamp formats a time as the seconds since the seed began.
func (l *eventLog) timestamp(at time.Time) string {
	return fmt.Sprintf("%.3f", at.Sub(l.began).Seconds())
}

func (l *eventLog) printf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, l.timestamp(time.Now())+" "+fmt.Sprintf(format, args...))
}

// takeDeletions returns the deletion events since its last call.
func (l *eventLog) takeDeletions() map[string][]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.deletions
	l.deletions = make(map[string][]string)
	return taken
}

// isBehind reports whether the process of n has warned that it no longer waits for its journal.
func (l *eventLog) isBehind(n *node) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.behind[n.name]
}

func (l *eventLog) setBehind(name string, behind bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.behind[name] = behind
}

func (l *eventLog) watcher(n *node) tiers.Watcher { return &nodeEvents{l, n.name} }

func (l *eventLog) logger(n *node) *slog.Logger { return slog.New(&nodeEvents{l, n.name}) }

// nodeEvents passes one node's watch events and log records to an eventLog.
type nodeEvents struct {
	log  *eventLog
	name string
}

// Notify implements tiers.Watcher.
func (e *nodeEvents) Notify(event tiers.Event) {
	if event.Type != tiers.NodeDeleted {
		return
	}
	l := e.log
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deletions[event.Path] = append(l.deletions[event.Path], e.name+" at "+l.timestamp(time.Now()))
}

func (e *nodeEvents) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}

func (e *nodeEvents) WithAttrs([]slog.Attr) slog.Handler { return e }

func (e *nodeEvents) WithGroup(string) slog.Handler { return e }

func (e *nodeEvents) Handle(_ context.Context, r slog.Record) error {
	reconciled := strings.HasPrefix(r.Message, reconciledMessage)
	if reconciled {
		e.log.checked.Add(reconciliations, 1)
	}
	behind := strings.HasPrefix(r.Message, behindMessage)
	if behind {
		e.log.setBehind(e.name, true)
	}
	if !reconciled && !behind && !e.log.verbose {
		return nil
	}
	line := []string{r.Message}
	r.Attrs(func(a slog.Attr) bool {
		line = append(line, a.String())
		return true
	})
	e.log.printf("  %s logs: %s", e.name, strings.Join(line, " "))
	return nil
}
