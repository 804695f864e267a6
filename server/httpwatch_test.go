package server

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/admin/watchjson"
	"github.com/strata-coord/strata/tiers"
)

// watchLine is any line of GET /v1/tree/watch.
type watchLine struct {
	watchjson.Record
	StalenessMS *int64 `json:"staleness_ms"`
	Status      int
}

// httpWatch is the ResponseWriter of a watch. Its client sees only the lines that are flushed.
type httpWatch struct {
	*httptest.ResponseRecorder
	t     *testing.T
	lines chan []byte // closed when the handler has returned
}

func (w *httpWatch) Flush() {
	for line := range bytes.Lines(bytes.Clone(w.Body.Bytes())) {
		w.lines <- line
	}
	w.Body.Reset()
}

func startHTTPWatch(t *testing.T, srv *Server, user, path string) *httpWatch {
	w := &httpWatch{httptest.NewRecorder(), t, make(chan []byte, 1000)}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	go func() {
		defer close(w.lines)
		srv.AdminHandler().ServeHTTP(w, localRequest(ctx, "GET", "/v1/tree/watch?path="+path, user, ""))
	}()
	t.Cleanup(func() {
		cancel()
		for range w.lines {
		}
	})
	return w
}

// until returns the lines up to the first one that matches, without other heartbeats.
func (w *httpWatch) until(what string, matches func(*watchLine) bool) (lines []watchLine) {
	w.t.Helper()
	for text := range w.lines {
		var line watchLine
		mustDo(w.t, "decode "+string(text), json.Unmarshal(text, &line))
		if matches(&line) {
			return append(lines, line)
		} else if line.Event != "heartbeat" {
			lines = append(lines, line)
		}
	}
	w.t.Fatalf("the watch has ended with status %d before %s: %+v %s", w.Code, what, lines, w.Body)
	return nil
}

// expectGroup checks the events of the next group, and returns the last one.
func (w *httpWatch) expectGroup(want string) watchLine {
	w.t.Helper()
	var words []string
	lines := w.until(want, func(l *watchLine) bool { return l.Last })
	for _, l := range lines {
		words = append(words, l.Event, l.Path)
		if l.Znode != nil && l.Size > 0 {
			words = append(words, *l.Value)
		}
	}
	if got := strings.Join(words, " "); got != want {
		w.t.Errorf("group = %s, want %s", got, want)
	}
	return lines[len(lines)-1]
}

// expectEnd checks that an error line with the given status ends the stream.
func (w *httpWatch) expectEnd(status int) {
	w.t.Helper()
	lines := w.until("an error", func(l *watchLine) bool { return l.Event == "error" })
	if len(lines) != 1 || lines[0].Status != status {
		w.t.Errorf("lines = %+v, want only an error with status %d", lines, status)
	}
	if line, open := <-w.lines; open {
		w.t.Errorf("line after the error = %s, want none", line)
	}
}

func TestHTTPWatchStreamsGroupsAndReportsOutage(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv := c.server(node)
		txnCall{ops: putA}.expect(t, srv, 200, "")
		w := startHTTPWatch(t, srv, "", "/t")
		w.expectGroup("present /t present /t/a 1 complete /t")
		if got := w.Header().Get("X-Accel-Buffering"); got != "no" {
			t.Errorf("X-Accel-Buffering = %q, want no", got)
		}
		results := txnCall{ops: `{"op":"put","path":"/t/b","value":"2"},{"op":"delete","path":"/t/a"}`}.
			expect(t, c.server(c.other), 200, "")
		began := time.Now()
		if last := w.expectGroup("present /t/b 2 deleted /t/a"); last.Zxid != results[0].ChangedZxid {
			t.Errorf("zxid of the group = %q, want %s", last.Zxid, results[0].ChangedZxid)
		}
		if took := time.Since(began); took > 500*time.Millisecond {
			t.Errorf("the group took %v, want it before the next heartbeat", took)
		}

		eventual := startHTTPWatch(t, srv, "", "/services/x")
		eventual.expectGroup("complete /services/x")
		_, err := data.Put(t.Context(), c.Node(c.other), "/services/x", []byte("3"))
		mustDo(t, "write to the eventual route", err)
		eventual.expectGroup("present /services/x 3")

		w.until("a fresh heartbeat", func(l *watchLine) bool { return l.StalenessMS != nil && *l.StalenessMS < 2000 })
		c.Isolate(node)
		w.until("a stale heartbeat", func(l *watchLine) bool { return l.StalenessMS != nil && *l.StalenessMS > 20_000 })
		lockCall{method: "GET", target: "/v1/tree/watch", query: "path=/t"}.expect(t, srv, 503)
	})
}

func TestHTTPWatchFollowsACLsAndEndsWithItsUserOrServer(t *testing.T) {
	t.Parallel()
	s := startTeamServer(t)
	_, err := data.Put(t.Context(), s.super, tiers.OwnPath+"/probe", nil)
	mustDo(t, "write a znode of Strata", err)
	for path, status := range map[string]int{"/config/red": 403, tiers.OwnPath: 403, "relative": 400} {
		lockCall{method: "GET", target: "/v1/tree/watch", query: "path=" + path, user: "blue"}.expect(t, s.Server, status)
	}
	lockCall{method: "HEAD", target: "/v1/tree/watch", query: "path=/", user: "blue"}.expect(t, s.Server, 200)

	blue, red := startHTTPWatch(t, s.Server, "blue", "/config"), startHTTPWatch(t, s.Server, "red", "/")
	if last := blue.expectGroup("present /config complete /config"); last.Hidden != 1 {
		t.Errorf("hidden = %d, want 1", last.Hidden)
	}
	for _, l := range red.until("the initial state", func(l *watchLine) bool { return l.Last }) {
		if tiers.AtOrBelow(l.Path, tiers.OwnPath) {
			t.Errorf("an application has received %s", l.Path)
		}
	}

	write(t, s.users, strings.Replace(teamUsers, "blue: ", "# blue: ", 1))
	mustDo(t, "reload the users", s.adminAuth.reload())
	txnCall{user: "red", ops: `{"op":"put","path":"/config/later"}`}.expect(t, s.Server, 200, "")
	blue.expectEnd(401)
	red.expectGroup("present /config/later")
	mustDo(t, "close the server", s.Close())
	red.expectEnd(503)
}
