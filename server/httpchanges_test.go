package server

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api"
)

// changesPage is the response to GET /v1/tree/changes.
type changesPage struct {
	Commits []api.Commit
	After   string

	text string
}

func getChanges(t *testing.T, srv *Server, user, query string, status int) changesPage {
	t.Helper()
	w := httptest.NewRecorder()
	srv.AdminHandler().ServeHTTP(w, localRequest(t.Context(), "GET", "/v1/tree/changes?"+query, user, ""))
	p := changesPage{text: w.Body.String()}
	if w.Code != status {
		t.Fatalf("changes?%s = %d: %.300s, want %d", query, w.Code, p.text, status)
	}
	if status == 200 {
		mustDo(t, "decode the changes", json.Unmarshal(w.Body.Bytes(), &p))
	}
	return p
}

func enableChangeLog(t *testing.T, n *coord.Node, prefix string, size int64) {
	t.Helper()
	_, err := n.ChangeRoutes(t.Context(),
		coord.RouteChange{Set: []coord.Route{{Prefix: prefix, Tier: coord.TierStrong, Changes: size}}})
	mustDo(t, "enable the change log", err)
}

func TestHTTPChangesReturnsCommitsAndWaitsForThem(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv, writer := c.server(node), c.server(c.other)
		if p := getChanges(t, srv, "", "path=/t", 409); !strings.Contains(p.text, "strata routes set /t=strong,changes=") {
			t.Errorf("response without a log = %s, want the command that enables one", p.text)
		}
		enableChangeLog(t, c.Node(0), "/t", 1<<20)
		start := getChanges(t, srv, "", "path=/t&wait=10m", 200).After

		zxid := txnCall{ops: putA}.expect(t, writer, 200, "")[0].ChangedZxid
		znode := fmt.Sprintf(`{"value":"1","version":0,"size":1,"created_zxid":%q,"changed_zxid":%[1]q}`, zxid)
		want := fmt.Sprintf(`{"commits":[{"zxid":%q,"changes":[{"path":"/t/a","old":null,"new":%s}]}],"after":%[1]q}`+"\n",
			zxid, znode)
		if p := getChanges(t, srv, "", "path=/t/a&after="+start, 200); p.text != want {
			t.Errorf("changes = %s, want %s", p.text, want)
		}

		const delay = 2500 * time.Millisecond
		began := time.Now()
		deletion := time.AfterFunc(delay, func() { _ = c.Node(0).Delete(t.Context(), "/t/a") })
		defer deletion.Stop()
		p := getChanges(t, srv, "", "path=/t&wait=30s&after="+zxid, 200)
		if !strings.Contains(p.text, `"old":`+znode+`,"new":null`) || time.Since(began) > delay+200*time.Millisecond {
			t.Errorf("long poll = %s after %v, want the deletion after %v", p.text, time.Since(began), delay)
		}

		other := txnCall{ops: putA}.expect(t, writer, 200, "")[0].ChangedZxid
		for wait, want := range map[string]time.Duration{"": 0, "0s": 0, "3s": 3 * time.Second} {
			began = time.Now()
			p := getChanges(t, srv, "", "path=/t/idle&after="+zxid+"&wait="+wait, 200)
			elapsed := time.Since(began).Round(time.Second)
			if p.text != `{"commits":[],"after":"`+other+`"}`+"\n" || elapsed != want {
				t.Errorf("idle poll = %s after %v, want the cursor %s after %v", p.text, elapsed, other, want)
			}
		}
	})
}

func TestHTTPChangesRefusesInvalidCursors(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv := c.server(node)
		enableChangeLog(t, c.Node(0), "/t", 1<<10)
		cursor := getChanges(t, srv, "", "path=/t", 200).After
		txnCall{ops: `{"op":"put","path":"/t/a","value":"` + strings.Repeat("x", 2<<10) + `"}`}.expect(t, srv, 200, "")
		const ahead = "path=/t&after=0x7fffffffffffffff"
		for query, status := range map[string]int{
			"path=/t&after=" + cursor: 410, ahead: 410, "path=/services/a": 409, "path=/": 409,
			"path=/t&after=": 400, "path=/t&after=31": 400, "path=t": 400, "path=/t&since=0x1": 400,
			"path=/t&after=0x1&wait=30": 400, "path=/t&after=0x1&wait=11m": 400,
		} {
			getChanges(t, srv, "", query, status)
		}

		for i := range 3 {
			c.Isolate(i)
		}
		getChanges(t, srv, "", ahead, 503)
	})
}

func TestStoppingServerEndsPollOfChangesWithItsProgress(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		srv := c.server(node)
		enableChangeLog(t, c.Node(0), "/t", 1<<20)
		cursor := getChanges(t, srv, "", "path=/t", 200).After
		other := txnCall{ops: putA}.expect(t, srv, 200, "")[0].ChangedZxid

		const delay = 20500 * time.Millisecond // between two reads of an idle poll
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() {
			time.Sleep(delay)
			_ = srv.Close()
		})
		began := time.Now()
		p := getChanges(t, srv, "", "path=/t/idle&wait=1m&after="+cursor, 200)
		if elapsed := time.Since(began); p.After < other || elapsed > delay+time.Second {
			t.Errorf("poll = %s after %v, want the cursor %s after %v", p.text, elapsed, other, delay)
		}
	})
}

func TestHTTPChangesCountsWhatCallerMayNotRead(t *testing.T) {
	t.Parallel()
	s := startTeamServer(t)
	enableChangeLog(t, s.member.node.Load(), "/config", 1<<20)
	query := "path=/config&after=" + getChanges(t, s.Server, "red", "path=/config", 200).After
	txnCall{user: "red", ops: `{"op":"put","path":"/config/red/secret"}`}.expect(t, s.Server, 200, "")

	if p := getChanges(t, s.Server, "red", query, 200); len(p.Commits[0].Changes) != 1 {
		t.Errorf("changes of the owner = %s, want one", p.text)
	}
	if p := getChanges(t, s.Server, "blue", query, 200); !strings.Contains(p.text, `"changes":[],"hidden":1}`) {
		t.Errorf("changes of another user = %s, want only their number", p.text)
	}
	getChanges(t, s.Server, "blue", "path=/config/red", 403)
}
