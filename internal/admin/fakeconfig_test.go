package admin

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin/httpapi"
)

// FakeHandler returns the handler for cfg, whose unset fields describe an idle process without a
// node. By default, every caller has the role Changes. The endpoints of package httpapi do nothing.
func FakeHandler(t *testing.T, cfg Config) http.Handler {
	t.Helper()
	return FakeHandlerWith(t, cfg, func(http.ResponseWriter, *http.Request) {})
}

// inHTTPAPI matches the patterns of the operators' endpoints that package httpapi serves.
var inHTTPAPI = regexp.MustCompile(`/v1/traffic|/v1/limits|^GET /v1/sessions`)

// FakeHandlerWith is like FakeHandler, but serve replaces the handlers of package httpapi.
func FakeHandlerWith(t *testing.T, cfg Config, serve http.HandlerFunc) http.Handler {
	t.Helper()
	h, err := newHandler(withFakes(cfg))
	if err != nil {
		t.Fatal(err)
	}
	rows := h.rows()
	for i, e := range rows {
		if e.rate != operator || inHTTPAPI.MatchString(e.pattern) {
			rows[i].serve = serve
		}
	}
	routed, err := h.route(rows)
	if err != nil {
		t.Fatal(err)
	}
	return routed
}

// NewLimits returns rate limits that delay at most maxHeld requests, and refuse the others.
func NewLimits(maxHeld int) *httpapi.Limits {
	limits, log := new(httpapi.Limits), slog.New(slog.DiscardHandler)
	limits.Init(httpapi.NewTraffic(0, log), maxHeld, log)
	return limits
}

// ExampleRequest returns a request for e, with "x" for each wildcard.
func (e Endpoint) ExampleRequest() *http.Request {
	return httptest.NewRequest(e.Method, regexp.MustCompile(`\{\w+\}`).ReplaceAllString(e.Path, "x"), nil)
}

func withFakes(cfg Config) Config {
	pass, fail := func() error { return nil }, func() error { return errors.New("not served") }
	fakes := reflect.ValueOf(Config{
		Status:  func() Status { return Status{} },
		Hangs:   func() []coord.Hang { return nil },
		Disk:    func() *Disk { return nil },
		Traffic: func() Traffic { return Traffic{} },
		Command: func(string, func(string) string) (json.Marshaler, error) { return nil, nil },
		Live:    pass, Ready: pass, Quorum: pass, Discovery: fail, Reads: fail,
		SecurityWarnings: func(context.Context) []string { return nil },

		Node:     func() (Node, error) { return nil, ErrAgent },
		Members:  func(context.Context) ([]MemberStatus, error) { return nil, ErrAgent },
		Overview: func(context.Context) (Overview, error) { return Overview{}, ErrAgent },

		Services:      new(httpapi.Services),
		Limits:        NewLimits(0),
		TakePlace:     func(http.ResponseWriter, *http.Request) (func(), error) { return func() {}, nil },
		Connections:   1024,
		UploadBytes:   func() int64 { return math.MaxInt64 },
		MaxBody:       func() int64 { return math.MaxInt64 },
		ResponseBytes: func() int64 { return math.MaxInt64 },
		Access:        &Access{Strangers: Changes, Loopback: "all"},
		Log:           new(Log),
		Logger:        slog.New(slog.DiscardHandler),
	})
	for field, value := range reflect.ValueOf(&cfg).Elem().Fields() {
		if value.IsZero() {
			value.Set(fakes.FieldByIndex(field.Index))
		}
	}
	return cfg
}
