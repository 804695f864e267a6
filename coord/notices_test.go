package coord

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"
)

// logBuffer is what a member logs at the normal level.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// lines are those that have all of the words.
func (l *logBuffer) lines(words ...string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
lines:
	for line := range strings.Lines(l.b.String()) {
		for _, w := range words {
			if !strings.Contains(line, w) {
				continue lines
			}
		}
		n++
	}
	return n
}

// A member says why it can't join, at the normal log level, and in what it tells of itself.
func TestWhyAJoinFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what, addr, why string
		own             bool // it has a cluster of its own
		key             bool // the cluster's
		otherKey        bool
	}{
		{what: "nobody", addr: "10.0.0.9", why: "connection refused"},
		{what: "missing key", addr: "10.0.0.1", why: "this member has no key file"},
		{what: "wrong key", addr: "10.0.0.1", why: "no common cluster key", otherKey: true},
		{what: "a key of its own", addr: "10.0.0.2", why: "the same key file", key: true},
		{what: "another cluster", addr: "10.0.0.2", why: "another cluster", own: true},
	} {
		t.Run(c.what, func(t *testing.T) {
			key, log := keyFile(t, NewKey()), new(logBuffer)
			inWorld(t, 1, func(t *testing.T, w *world) {
				ready(
					t,
					w.open(Config{Name: "keyed", Dir: t.TempDir(), KeyFile: key}, "10.0.0.1"),
					w.start("plain", "10.0.0.2", t.TempDir(), 0),
				)
				cfg := Config{Name: "new", Dir: t.TempDir()}
				if c.own {
					n := w.open(cfg, "10.0.0.3")
					ready(t, n)
					if err := n.Close(); err != nil {
						t.Fatal(err)
					}
				}
				switch {
				case c.key:
					cfg.KeyFile = key
				case c.otherKey:
					cfg.KeyFile = keyFile(t, NewKey())
				}
				cfg.Join, cfg.Logger = []string{c.addr + ":7400"}, log.logger()
				n := w.open(cfg, "10.0.0.3")
				time.Sleep(30 * time.Second)
				if log.lines("address="+c.addr+":7400") != 1 ||
					log.lines("address="+c.addr+":7400", c.why) != 1 {
					t.Errorf("it is not said once that %s:\n%s", c.why, log.b.String())
				}
				s := n.Status()
				if told := s.Reason + strings.Join(s.Notices, ""); !strings.Contains(
					told,
					c.addr+":7400: ",
				) ||
					!strings.Contains(told, c.why) {
					t.Errorf("its status does not tell %q: %+v", c.why, s)
				}
			})
		})
	}
}
