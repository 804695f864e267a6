package httpjson_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

func TestErrorMapsToStatusAndRetryAfter(t *testing.T) {
	errOwn := errors.New("caller's own error")
	for _, tc := range []struct {
		err        error
		status     int
		retryAfter string
	}{
		{tiers.ErrBadArguments, 400, ""},
		{tiers.ErrNoAuth, 403, ""},
		{tiers.ErrQuotaExceeded, 403, ""},
		{tiers.ErrNoNode, 404, ""},
		{tiers.ErrNotEmpty, 409, ""},
		{&tiers.ContractError{}, 409, ""},
		{&tiers.TooLargeError{}, 413, ""},
		{&tiers.ValueError{}, 422, ""},
		{errors.Join(tiers.ErrNoNode, errOwn), 410, ""},
		{httpjson.WithStatus(http.StatusTooManyRequests, errOwn), 429, ""},
		{errors.New("unclassified"), 503, "1"},
		{&tiers.UnknownOutcomeError{Cause: tiers.ErrNoAuth}, 503, ""},
		{&tiers.UnknownOutcomeError{Cause: tiers.ErrUnavailable}, 503, ""},
		{&tiers.UnknownOutcomeError{Cause: &tiers.LimitedError{After: time.Second}}, 503, ""},
		{httpjson.WithStatus(http.StatusServiceUnavailable, tiers.ErrUnknownOutcome), 503, ""},
		{&tiers.LimitedError{}, 503, "1"},
		{&tiers.LimitedError{After: 2100 * time.Millisecond}, 503, "3"},
	} {
		w, err := httptest.NewRecorder(), fmt.Errorf("operation: %w", tc.err)
		httpjson.Error(w, err, httpjson.Mapping{Err: errOwn, Status: http.StatusGone})
		if w.Code != tc.status || w.Header().Get("Retry-After") != tc.retryAfter ||
			w.Body.String() != err.Error()+"\n" {
			t.Errorf("%v: response = %d %v %q, want %d with Retry-After %q",
				err, w.Code, w.Header(), w.Body, tc.status, tc.retryAfter)
		}
	}
}

func TestErrorExplainsTimeoutWithoutKnownCause(t *testing.T) {
	const remedy = `: look for a lost quorum with "strata status", or for a rate limit with "strata limit list"`
	for _, tc := range []struct {
		err    error
		suffix string
	}{
		{context.DeadlineExceeded, remedy},
		{&tiers.UnknownOutcomeError{Cause: context.DeadlineExceeded}, remedy},
		{fmt.Errorf("%w: %w", context.DeadlineExceeded, tiers.ErrUnavailable), ""},
		{fmt.Errorf("%w: %w", context.DeadlineExceeded, &tiers.LimitedError{}), ""},
		{httpjson.BadRequest("read the request body: %w", context.DeadlineExceeded), ""},
		{context.Canceled, ""},
	} {
		w := httptest.NewRecorder()
		httpjson.Error(w, tc.err)
		if want := tc.err.Error() + tc.suffix + "\n"; w.Body.String() != want {
			t.Errorf("body = %q, want %q", w.Body, want)
		}
	}
}

func TestWriteEncodesJSONWithSafeHeaders(t *testing.T) {
	const jsonType, textType = "application/json", "text/plain; charset=utf-8"
	for _, tc := range []struct {
		write             func(http.ResponseWriter, any)
		value             any
		status            int
		contentType, body string
	}{
		{httpjson.Write, []int{1}, 200, jsonType, "[1]\n"},
		{httpjson.WriteIndented, []int{1}, 200, jsonType, "[\n  1\n]\n"},
		{httpjson.Write, math.NaN(), 500, textType,
			"encode response: json: unsupported value: NaN\n"},
	} {
		w := httptest.NewRecorder()
		tc.write(w, tc.value)
		h := w.Header()
		if w.Code != tc.status || w.Body.String() != tc.body ||
			h.Get("Content-Type") != tc.contentType || h.Get("Cache-Control") != "no-store" ||
			h.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%v: response = %d %v %q, want %d %q with safe headers", tc.value, w.Code, h,
				w.Body, tc.status, tc.body)
		}
	}
}
