package admin

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/traffic"
)

// rowFinder returns a function that finds the row of a request such as "GET /v1/services/api".
func rowFinder(t *testing.T) func(request string) row {
	mux, rows := http.NewServeMux(), make(map[string]row)
	for _, e := range new(handler).rows() {
		mux.Handle(e.pattern, http.NotFoundHandler())
		rows[e.pattern] = e
	}
	return func(request string) row {
		t.Helper()
		_, pattern := mux.Handler(newRequest(request))
		if pattern == "" {
			t.Errorf("%s has no row", request)
		}
		return rows[pattern]
	}
}

// newRequest returns a request such as "GET /v1/status", which may be followed by the media type
// that it accepts.
func newRequest(text string) *http.Request {
	words := append(strings.Fields(text), "*/*")
	r := httptest.NewRequest(words[0], "https://one"+words[1], nil)
	r.Header.Set("Accept", words[2])
	return r
}

func send(h http.Handler, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestRowWithoutRuleIsRejected(t *testing.T) {
	h, err := newHandler(withFakes(Config{}))
	if err != nil {
		t.Fatal(err)
	}
	for name, damage := range map[string]func(*row){
		"privilege":  func(e *row) { e.access = privilege{} },
		"kind":       func(e *row) { e.kind = 0 },
		"rate class": func(e *row) { e.rate = 0 },
		"handler":    func(e *row) { e.serve = nil },
		"audit":      func(e *row) { e.audit = unaudited },
	} {
		e := row{"PUT /v1/new", writeData, immediate, limited, audited, http.NotFound, noInput, ""}
		if _, err := h.route([]row{e}); err != nil {
			t.Fatalf("route(complete row) = %v, want nil", err)
		}
		damage(&e)
		if _, err := h.route([]row{e}); err == nil {
			t.Errorf("route(row without %s) = nil, want an error", name)
		}
	}
}

// requestKinds lists requests with what they hold while their handlers run, and whether they are
// authorized again.
var requestKinds = []struct {
	request, holds string
	reauthorized   bool
}{
	{"GET /v1/config/value?index=1", "place", true},
	{"GET /v1/config/values?index=1", "place", true},
	{"GET /v1/services/api?index=1", "place", true},
	{"GET /v1/services/api text/event-stream", "place", true},
	{"POST /v1/locks/holder", "place", true},
	{"POST /v1/locks/holder?wait=5s", "place", true},

	{"POST /v1/locks/holder?wait=0s", "slot", true},
	{"GET /v1/traffic/requests", "slot", true},
	{"GET /v1/limits/trial", "slot", true},
	{"GET /v1/limits/cluster/trial", "slot", true},

	{"GET /v1/config/value", "slot", false},
	{"HEAD /v1/config/value?index=1", "slot", false},
	{"GET /v1/services/api", "slot", false},
	{"HEAD /v1/services/api text/event-stream", "slot", false},
	{"PUT /v1/services/api/a text/event-stream", "slot", false},
	{"GET /v1/tree text/event-stream", "slot", false},
	{"PUT /v1/locks/holder", "slot", false},
	{"DELETE /v1/locks/holder", "slot", false},
}

func TestRequestHoldsEitherSlotOrPlaceUntilItEnds(t *testing.T) {
	for _, c := range requestKinds {
		var h http.Handler
		var places int
		var held []string
		hasFreeSlot := func() bool { return send(h, newRequest("GET /v1/security")).Code == http.StatusOK }
		h = FakeHandlerWith(t, Config{
			Connections: 2, // one is for probes
			TakePlace: func(http.ResponseWriter, *http.Request) (func(), error) {
				places++
				return func() { places-- }, nil
			},
		}, func(http.ResponseWriter, *http.Request) {
			if !hasFreeSlot() {
				held = append(held, "slot")
			}
			if places > 0 {
				held = append(held, "place")
			}
		})

		send(h, newRequest(c.request))
		if !slices.Equal(held, []string{c.holds}) {
			t.Errorf("%s holds %q, want a %s", c.request, held, c.holds)
		}
		if free := hasFreeSlot(); !free || places != 0 {
			t.Errorf("after %s: free slot = %v, places = %d, want nothing in use", c.request, free, places)
		}
	}
}

func TestOnlyLongRequestsAreAuthorizedAgain(t *testing.T) {
	for _, c := range requestKinds {
		var users atomic.Pointer[[]User]
		users.Store(&[]User{{Name: "ann", Role: Changes, Token: "old"}})
		access := &Access{Users: func() []User { return *users.Load() }}
		h := FakeHandlerWith(t, Config{Access: access}, func(w http.ResponseWriter, _ *http.Request) {
			users.Store(&[]User{{Name: "ann", Role: Changes, Token: "new"}})
			w.WriteHeader(http.StatusOK)
		})
		r := newRequest(c.request)
		r.Header.Set("Authorization", "Bearer old")
		if w := send(h, r); (w.Code == http.StatusUnauthorized) != c.reauthorized {
			t.Errorf("%s with a revoked token = %d, want refused = %v", c.request, w.Code, c.reauthorized)
		}
	}
}

func TestRefusedRequestTakesNoPlaceAndReachesNoHandler(t *testing.T) {
	const poll = "GET /v1/config/value?index=1"
	exhausted := NewLimits(0)
	if err := exhausted.Gate.Set([]traffic.Limit{{Client: "192.0.2.1", Rate: 0.001}}); err != nil {
		t.Fatal(err)
	}
	send(FakeHandler(t, Config{Limits: exhausted}), newRequest(poll))

	for name, c := range map[string]struct {
		cfg     Config
		request string
		want    int
	}{
		"unauthorized": {Config{Access: new(Access)}, poll, http.StatusForbidden},
		"invalid":      {Config{}, poll + "&dry=true", http.StatusBadRequest},
		"throttled":    {Config{Limits: exhausted}, poll, http.StatusTooManyRequests},
		"no place":     {Config{}, poll, http.StatusServiceUnavailable},
	} {
		c.cfg.TakePlace = func(http.ResponseWriter, *http.Request) (func(), error) {
			if name != "no place" {
				t.Errorf("%s: the request takes a place", name)
			}
			return nil, errors.New("too many waiters")
		}
		h := FakeHandlerWith(t, c.cfg, func(http.ResponseWriter, *http.Request) {
			t.Errorf("%s: the request reaches its handler", name)
		})
		if w := send(h, newRequest(c.request)); w.Code != c.want {
			t.Errorf("%s: response = %d %s, want %d", name, w.Code, w.Body, c.want)
		}
	}
}

func TestOnlySuccessfulRenewalsAreLeftOutOfAuditLog(t *testing.T) {
	for _, c := range []struct {
		request string
		status  int
		logged  bool
	}{
		{"PUT /v1/locks/holder", http.StatusOK, false},
		{"PUT /v1/locks/holder", http.StatusGone, true},
		{"POST /v1/locks/holder", http.StatusOK, true},
		{"PUT /v1/services/api/a", http.StatusNoContent, false},
		{"PUT /v1/services/api/a", http.StatusOK, true},
		{"DELETE /v1/services/api/a", http.StatusNoContent, true},
		{"GET /commands/srst", http.StatusOK, true},
		{"GET /v1/tree", http.StatusOK, false},
	} {
		var log strings.Builder
		h := FakeHandlerWith(t, Config{Logger: slog.New(slog.NewTextHandler(&log, nil))},
			func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(c.status) })
		send(h, newRequest(c.request))
		if strings.Contains(log.String(), "audit: change requested") != c.logged {
			t.Errorf("log of %s with status %d = %q, want a record = %v", c.request, c.status, &log, c.logged)
		}
	}
}

func TestRequestWithoutEndpointGets404Or405(t *testing.T) {
	started := new(httpapi.Config)
	started.Start(t.Context(), nil) // no request reaches the node
	operators := FakeHandler(t, Config{Configuration: started})
	strangers := FakeHandler(t, Config{Access: new(Access)})
	for _, c := range []struct {
		request, allow        string
		want, wantForStranger int
	}{
		{"GET /v1/none", "", 404, 404},
		{"GET /v1/tree/", "", 404, 404},
		{"PUT /v1/tree", "DELETE, GET, HEAD", 405, 405},
		{"GET /v1/config/none", "", 404, 403},
		{"DELETE /v1/config/value", "GET, HEAD, PUT", 405, 403},
		{"POST /v1/limits", "DELETE, GET, HEAD, PUT", 405, 403},
		{"GET /v1/traffic/none", "", 404, 403},
	} {
		w := send(operators, newRequest(c.request))
		if allow := w.Header().Get("Allow"); w.Code != c.want || allow != c.allow {
			t.Errorf("%s = %d with Allow %q, want %d with %q", c.request, w.Code, allow, c.want, c.allow)
		}
		if w := send(strangers, newRequest(c.request)); w.Code != c.wantForStranger {
			t.Errorf("%s without access = %d, want %d", c.request, w.Code, c.wantForStranger)
		}
	}
}

func TestIndexListsEveryEndpointBelowV1InPlainText(t *testing.T) {
	index := send(FakeHandler(t, Config{}), newRequest("GET /")).Body.String()
	words := strings.Join(strings.Fields(index), " ")
	for _, e := range Endpoints() {
		if strings.HasPrefix(e.Path, "/v1/") && !strings.Contains(words, e.Method+" "+e.Path+" ") {
			t.Errorf("the index lacks %s %s", e.Method, e.Path)
		}
	}
	if strings.Contains(index, "`") || strings.Contains(index, "](") {
		t.Errorf("the index contains Markdown:\n%s", index)
	}
}
