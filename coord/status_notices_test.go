package coord

import (
	"strings"
	"testing"
	"time"
)

// The cause is logged once at the default level, and appears in Status.
func TestJoinFailureIsLoggedAndReported(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		desc, addr, cause string
		own               bool // the member already has its own cluster
		key               bool // the member has the key of the first cluster
		otherKey          bool
	}{
		{desc: "no listener", addr: "10.0.0.9", cause: "connection refused"},
		{desc: "missing key", addr: "10.0.0.1", cause: "this member has no key file"},
		{desc: "wrong key", addr: "10.0.0.1", cause: "no common cluster key", otherKey: true},
		{desc: "key unknown to the cluster", addr: "10.0.0.2", cause: "the same key file", key: true},
		{desc: "another cluster", addr: "10.0.0.2", cause: "another cluster", own: true},
	} {
		t.Run(c.desc, func(t *testing.T) {
			key, log := keyFile(t, NewKey()), new(logBuffer)
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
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
					log.lines("address="+c.addr+":7400", c.cause) != 1 {
					t.Errorf("want exactly one log line with %q, got:\n%s", c.cause, log.b.String())
				}
				s := n.Status()
				if status := s.Reason + strings.Join(s.Notices, ""); !strings.Contains(
					status,
					c.addr+":7400: ",
				) ||
					!strings.Contains(status, c.cause) {
					t.Errorf("Status() = %+v, want the address and %q", s, c.cause)
				}
			})
		})
	}
}
