// Package httpjson writes the responses of Strata's HTTP APIs: JSON for results, and one line of
// plain text for errors. It holds the only mapping from errors to HTTP statuses.
//
// Responses are not cacheable. Write errors are ignored: they mean that the client disconnected.
package httpjson

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/tiers"
)

// Write sends v as one line of JSON with status 200, or status 500 if v cannot be encoded.
func Write(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	sendJSON(w, body, err)
}

// WriteIndented is like [Write], but indents the JSON.
func WriteIndented(w http.ResponseWriter, v any) {
	body, err := json.MarshalIndent(v, "", "  ")
	sendJSON(w, body, err)
}

func sendJSON(w http.ResponseWriter, body []byte, encodeErr error) {
	if encodeErr != nil {
		Text(w, http.StatusInternalServerError, "encode response: "+encodeErr.Error())
		return
	}
	Send(w, http.StatusOK, "application/json", append(body, '\n'))
}

// Error sends err's message with the status that [Status] returns. A 503 response has a
// Retry-After header: the delay of a [tiers.LimitedError], and at least one second.
//
// An unknown outcome has no such header. Clients such as urllib3 take it as permission to repeat a
// write without notifying their caller, which would then see its own success as a conflict.
func Error(w http.ResponseWriter, err error, extra ...Mapping) {
	status := Status(err, extra...)
	if status == http.StatusServiceUnavailable && !errors.Is(err, tiers.ErrUnknownOutcome) {
		seconds := 1
		if limited, ok := errors.AsType[*tiers.LimitedError](err); ok {
			seconds = max(seconds, int(math.Ceil(limited.After.Seconds())))
		}
		w.Header().Set("Retry-After", strconv.Itoa(seconds))
	}
	text := err.Error()
	// A request can time out before the server knows the cause, as in the first seconds of an outage.
	if status == http.StatusServiceUnavailable && errors.Is(err, context.DeadlineExceeded) &&
		!errors.Is(err, tiers.ErrUnavailable) {
		text += `: look for a lost quorum with "strata status", or for a rate limit with "strata limit list"`
	}
	Text(w, status, text)
}

// Text sends text and a newline as plain text.
func Text(w http.ResponseWriter, status int, text string) {
	Send(w, status, "text/plain; charset=utf-8", []byte(text+"\n"))
}

// Send sends an encoded body.
func Send(w http.ResponseWriter, status int, contentType string, body []byte) {
	// A length completes a refusal before its request's body has been discarded, and reveals the
	// truncation of a large response.
	if status >= http.StatusBadRequest || len(body) > delivery.SmallResponse {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	} else {
		w.Header().Del("Content-Length") // may describe a body that the handler has abandoned
	}
	SetHeaders(w, contentType)
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// SetHeaders sets the standard response headers, for handlers that stream the body themselves.
func SetHeaders(w http.ResponseWriter, contentType string) {
	header, values := w.Header(), []string{contentType, "no-store", "nosniff"} // one allocation
	header["Content-Type"] = values[0:1:1]
	header["Cache-Control"] = values[1:2:2]
	header["X-Content-Type-Options"] = values[2:3:3]
}

// Respond sends err with [Error] or, if that is nil, v with [Write].
func Respond(w http.ResponseWriter, v any, err error, extra ...Mapping) {
	if err != nil {
		Error(w, err, extra...)
		return
	}
	Write(w, v)
}

// Handler returns a handler that calls serve, and sends its error with [Error]. If serve returns an
// error, it must have sent nothing.
func Handler(serve func(http.ResponseWriter, *http.Request) error, extra ...Mapping) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := serve(w, r); err != nil {
			Error(w, err, extra...)
		}
	}
}
