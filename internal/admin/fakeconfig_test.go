package admin

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"reflect"
	"testing"

	"github.com/strata-coord/strata/coord"
)

// FakeHandler returns the handler for cfg, whose unset fields describe an idle process without a
// node. By default, every caller has the role Changes.
func FakeHandler(t *testing.T, cfg Config) http.Handler {
	t.Helper()
	h, err := Handler(withFakes(cfg))
	if err != nil {
		t.Fatal(err)
	}
	return h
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

		Connections: 1024,
		UploadBytes: func() int64 { return math.MaxInt64 },
		Access:      &Access{Strangers: Changes, Loopback: "all"},
		Log:         new(Log),
		Logger:      slog.New(slog.DiscardHandler),
	})
	for field, value := range reflect.ValueOf(&cfg).Elem().Fields() {
		if value.IsZero() {
			value.Set(fakes.FieldByIndex(field.Index))
		}
	}
	return cfg
}
