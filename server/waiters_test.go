package server

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// adminClient sends HTTP/1 requests over one connection.
type adminClient struct {
	t *testing.T
	net.Conn
	responses *bufio.Reader
}

func newAdminClient(t *testing.T, srv *Server) adminClient {
	c := dialAdmin(t, srv.Addrs().Admin)
	return adminClient{t, c, bufio.NewReader(c)}
}

func (c adminClient) send(method, target, body string, headers ...string) adminClient {
	c.t.Helper()
	headers = append(headers, "Host: localhost", fmt.Sprint("Content-Length: ", len(body)))
	_, err := fmt.Fprintf(c, "%s %s HTTP/1.1\r\n%s\r\n\r\n%s",
		method, target, strings.Join(headers, "\r\n"), body)
	mustDo(c.t, "send "+target, err)
	return c
}

// expect reads a response with the status, and returns its body and whether it closes the
// connection.
func (c adminClient) expect(status int) (body string, closes bool) {
	c.t.Helper()
	resp, err := http.ReadResponse(c.responses, nil)
	mustDo(c.t, "read a response", err)
	text, err := io.ReadAll(resp.Body)
	mustDo(c.t, "read a body", err)
	if resp.StatusCode != status {
		c.t.Fatalf("response = %d %s, want %d", resp.StatusCode, text, status)
	}
	return string(text), resp.Close
}

func (w *waiters) inUse() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.count
}

func TestWaitersKeepTheirConnectionsAndLockNoOneOut(t *testing.T) {
	t.Parallel()
	const poll = "/v1/config/value?path=/config/a&wait=10m&index="
	srv := start(t, openNode(t, memberConfig(t)),
		Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{Loopback: "all"}})
	slots, waiting := adminConnections(), srv.admin.waiting
	pollers := make([]adminClient, slots+10)
	waiting.fitMemory(int64(len(pollers)) * waiterBytes * waiterMemoryShare)
	register := func() adminClient {
		return newAdminClient(t, srv).send("PUT", "/v1/services/api/a", `{"address":"127.0.0.1:1","ttl":"1h"}`)
	}
	register().expect(201)
	const lock = "/v1/locks/holder?path=/locks/job&ttl=40s"
	var grant struct{ Handle string }
	granted, _ := newAdminClient(t, srv).send("POST", lock+"&wait=0s", "").expect(200)
	mustDo(t, "decode the grant", json.Unmarshal([]byte(granted), &grant))
	expectOthersServed := func() {
		t.Helper()
		for range slots + 10 { // these clients leave their connections open
			body, closes := newAdminClient(t, srv).send("GET", poll+"0", "").expect(503)
			if !closes || !strings.Contains(body, "raise the memory limit") {
				t.Fatalf("refusal = %q, closes: %v, want a remedy and a close", body, closes)
			}
		}
		newAdminClient(t, srv).send("GET", "/healthz", "").expect(200)
		register().expect(204)
		newAdminClient(t, srv).send("POST", lock, "").expect(503)
		newAdminClient(t, srv).
			send("PUT", "/v1/locks/holder?path=/locks/job", "", "Strata-Handle: "+grant.Handle).expect(200)
	}

	for i := range pollers {
		pollers[i] = newAdminClient(t, srv).send("GET", poll+"0", "")
	}
	polltest.Until(t, "all polls wait", time.Millisecond, time.Minute, func() bool {
		return waiting.inUse() == len(pollers)
	})
	expectOthersServed()

	newAdminClient(t, srv).send("PUT", "/v1/config/value?path=/config/a", "new").expect(200)
	for _, c := range pollers {
		if _, closes := c.expect(200); closes {
			t.Fatal("the response to a poll closes its connection, want it kept")
		}
	}

	for _, c := range pollers {
		c.send("GET", poll+"1", "").expect(200)
		c.Close()
	}
	polltest.Until(t, "all descriptors are returned", time.Millisecond, time.Minute, func() bool {
		files, _ := openFiles()
		return waiting.descriptors.TryAcquire(int64(maxClientsFor(files)))
	})
}

func TestWaitersShareDescriptorsWithZooKeeperClients(t *testing.T) {
	t.Parallel()
	files, known := openFiles()
	if !known {
		t.Skip("this platform has no open file limit")
	}
	srv := start(t, openNode(t, memberConfig(t)), Config{AdminListen: "127.0.0.1:0", ZKListen: "127.0.0.1:0"})
	waiting := srv.admin.waiting
	waiting.descriptors.TryAcquire(int64(maxClientsFor(files) - 1))
	zk := dialAdmin(t, srv.Addrs().ZK)
	polltest.Until(t, "the client is connected", time.Millisecond, time.Minute, func() bool {
		return srv.status().Connections == 1
	})

	const poll = "/v1/services/api?index=0"
	streams := make([]adminClient, waiting.minPlaces)
	for i := range streams {
		streams[i] = newAdminClient(t, srv).send("GET", "/v1/services/api", "", "Accept: text/event-stream")
	}
	polltest.Until(t, "the guaranteed streams are open", time.Millisecond, time.Minute, func() bool {
		return waiting.inUse() == len(streams)
	})
	if _, closes := newAdminClient(t, srv).send("GET", "/healthz", "").expect(200); closes {
		t.Error("the response closes its connection, although none is idle")
	}
	if body, _ := newAdminClient(t, srv).send("GET", poll, "").expect(503); !strings.Contains(body, "ulimit") {
		t.Errorf("refusal = %q, want the open file limit as its remedy", body)
	}
	zk.Close()
	polltest.Until(t, "the client is disconnected", time.Millisecond, time.Minute, func() bool {
		return srv.status().Connections == 0
	})
	newAdminClient(t, srv).send("GET", poll, "").expect(200)

	for _, c := range streams {
		c.Close()
	}
	polltest.Until(t, "the streams return their slots", time.Millisecond, time.Minute, func() bool {
		return waiting.inSlots.Load() == 0 && len(srv.admin.accepting.Load().slots) == 1 // the probe's
	})
}

func TestIdleConnectionYieldsItsPlace(t *testing.T) {
	t.Parallel()
	srv := start(t, openNode(t, memberConfig(t)), Config{AdminListen: "127.0.0.1:0"})
	srv.admin.waiting.fitMemory(1)
	const poll = "/v1/services/api?index=0"
	clients := make([]adminClient, srv.admin.waiting.minPlaces+10)
	for i := range clients {
		clients[i] = newAdminClient(t, srv).send("GET", poll, "")
		clients[i].expect(200)
	}
	var closed int
	for _, c := range clients {
		fmt.Fprint(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := c.responses.Peek(1); err != nil {
			closed++
		}
	}
	if closed != 10 {
		t.Errorf("closed connections = %d, want 10", closed)
	}
}

func TestLockHolderKeepsNoConnectionThatWaitersCanClose(t *testing.T) {
	t.Parallel()
	srv := start(t, openNode(t, memberConfig(t)), Config{AdminListen: "127.0.0.1:0"})
	c := newAdminClient(t, srv).send("POST", "/v1/locks/holder?path=/locks/job", "")
	if _, closes := c.expect(200); !closes {
		t.Error("the grant keeps its connection open, want it closed")
	}
}

func TestConnectionThatWaitsAgainKeepsItsPlace(t *testing.T) {
	t.Parallel()
	srv := start(t, openNode(t, memberConfig(t)), Config{AdminListen: "127.0.0.1:0"})
	srv.admin.waiting.fitMemory(1)
	const poll = "/v1/services/api?index=0"
	for range srv.admin.waiting.minPlaces {
		c := newAdminClient(t, srv)
		c.send("GET", poll, "").expect(200)
		_, err := c.send("GET", "/v1/services/api", "", "Accept: text/event-stream").responses.Peek(1)
		mustDo(t, "start a stream", err)
	}
	newAdminClient(t, srv).send("GET", poll, "").expect(503)
}

func TestConnectionWithPlaceStaysOpenAtCrowdedListener(t *testing.T) {
	t.Parallel()
	srv := start(t, openNode(t, memberConfig(t)), Config{AdminListen: "127.0.0.1:0"})
	poller := newAdminClient(t, srv)
	poller.send("GET", "/v1/services/api?index=0", "").expect(200)
	for range adminConnections() / 2 {
		dialAdmin(t, srv.Addrs().Admin)
	}
	if _, closes := newAdminClient(t, srv).send("GET", "/healthz", "").expect(200); !closes {
		t.Fatal("a connection without a place stays open, want it closed")
	}
	if _, closes := poller.send("GET", "/healthz", "").expect(200); closes {
		t.Error("a connection with a place is closed, want it kept")
	}
}

func TestOrdinaryRequestIsCountedAfterPollOnItsConnection(t *testing.T) {
	t.Parallel()
	cfg := memberConfig(t)
	cfg.CheckValues = map[string]func(string, []byte) error{"/config": func(string, []byte) error {
		<-t.Context().Done() // keeps each write in flight
		return t.Context().Err()
	}}
	srv := start(t, openNode(t, cfg),
		Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{Loopback: "all"}})
	for range adminConnections() {
		c := newAdminClient(t, srv).send("GET", "/v1/services/api?index=0", "")
		c.expect(200)
		fmt.Fprint(c, "PUT /v1/config/value?path=/config/a HTTP/1.1\r\nHost: localhost\r\n"+
			"Content-Length: 1\r\nExpect: 100-continue\r\n\r\n")
		status, err := c.responses.ReadString('\n')
		mustDo(t, "read the status", err)
		if strings.Contains(status, "503") {
			return
		}
		fmt.Fprint(c, "x") // a stalled body would yield to later requests
	}
	t.Errorf("%d writes are in flight, want a refusal", adminConnections())
}

func TestMemoryLimitCapsWaiters(t *testing.T) {
	t.Parallel()
	cfg := memberConfig(t)
	cfg.MemoryLimit = 768 << 20
	w := start(t, openNode(t, cfg), Config{AdminListen: "127.0.0.1:0"}).admin.waiting
	for _, c := range []struct {
		url    string
		limit  int64
		places int
	}{{"http://localhost/", 0, 1536}, {"https://localhost/", 0, 768}, {"https://localhost/", 1, w.minPlaces}} {
		w.fitMemory(c.limit)
		places, err := fillWaiters(w, c.url)
		if len(places) != c.places || !strings.Contains(err.Error(), "raise the memory limit") {
			t.Errorf("places for %s = %d, then %v, want %d and the memory limit", c.url, len(places), err, c.places)
		}
		for _, p := range places {
			w.release(p)
		}
	}
}

func fillWaiters(w *waiters, url string) (places []*place, refusal error) {
	for r := httptest.NewRequest(http.MethodGet, url, nil); ; {
		p, err := w.acquire(r)
		if err != nil {
			return places, err
		}
		places = append(places, p)
	}
}

func TestWaitersLeaveHalfOfDescriptorsForZooKeeperClients(t *testing.T) {
	for _, c := range []struct{ files, places, reserve int }{{256, 128, 57}, {1024, 384, 384}} {
		w := newWaiters(uint64(c.files))
		w.maxBytes = math.MaxInt64
		if places, err := fillWaiters(w, "/"); len(places) != c.places {
			t.Errorf("%d files: places = %d, then %v, want %d", c.files, len(places), err, c.places)
		}
		if !w.descriptors.TryAcquire(int64(c.reserve)) {
			t.Errorf("%d files: fewer than %d descriptors remain", c.files, c.reserve)
		}
	}
}

// Equal polls share their reads within a handler, whose keys have no identity. The user blue joins
// the poll of red, who alone may read its path.
func TestPollsOfDifferentIdentitiesShareNothing(t *testing.T) {
	t.Parallel()
	const secret = "hunter2"
	writeValue := lockCall{method: "PUT", target: "/v1/config/value", query: "path=/config/red", body: secret}
	for name, c := range map[string]struct {
		target, query string
		change        lockCall
		status        int // of the change
	}{
		"value":   {"/v1/config/value", "path=/config/red", writeValue, http.StatusOK},
		"listing": {"/v1/config/values", "path=/config/red", writeValue, http.StatusOK},
		"service": {
			"/v1/services/red", "",
			lockCall{method: "PUT", target: "/v1/services/red/" + secret + ":80"}, http.StatusCreated,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startTeamServer(t)
			get := func(user, query string) *httptest.ResponseRecorder {
				r := httptest.NewRequestWithContext(t.Context(), http.MethodGet,
					"https://localhost"+c.target+"?"+c.query+query, nil)
				r.Header.Set("Authorization", "Bearer "+tokenPrefix+user)
				w := httptest.NewRecorder()
				s.AdminHandler().ServeHTTP(w, r)
				return w
			}
			var current struct{ Index uint64 }
			mustDo(t, "read the index", json.Unmarshal(get("red", "").Body.Bytes(), &current))
			poll := fmt.Sprintf("&index=%d&wait=1m", current.Index)

			red, blue := make(chan *httptest.ResponseRecorder, 1), make(chan *httptest.ResponseRecorder, 1)
			go func() { red <- get("red", poll) }()
			polltest.Until(t, "the poll of red waits", time.Millisecond, time.Minute, func() bool {
				return s.admin.waiting.inUse() == 1
			})
			go func() { blue <- get("blue", poll) }()
			polltest.Until(t, "the poll of blue waits or has ended", time.Millisecond, time.Minute, func() bool {
				return s.admin.waiting.inUse() == 2 || len(blue) == 1
			})
			c.change.user = "red"
			c.change.expect(t, s.Server, c.status)

			if w := <-red; w.Code != http.StatusOK || !strings.Contains(w.Body.String(), secret) {
				t.Errorf("poll of red = %d %s, want 200 with %s", w.Code, w.Body, secret)
			}
			if w := <-blue; w.Code != http.StatusForbidden || strings.Contains(w.Body.String(), secret) {
				t.Errorf("poll of blue = %d %s, want 403 without %s", w.Code, w.Body, secret)
			}
		})
	}
}
