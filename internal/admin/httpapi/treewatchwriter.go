package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/strata-coord/strata/internal/admin/watchjson"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

const (
	// batchBytes is how much encoded JSON a response collects before it writes.
	batchBytes = 32 << 10
	// idleBufferBytes limits the buffer that a watch keeps between groups.
	idleBufferBytes = 4 << 10
)

// appendJSON adds the encoding of v to b. It escapes U+2028 and U+2029, at which some clients split
// lines.
func appendJSON(b *bytes.Buffer, v any) error {
	return json.MarshalWrite(b, v, jsontext.AllowInvalidUTF8(true), jsontext.EscapeForJS(true))
}

// watchWriter sends the lines of a watch. Each write contains only whole lines, so that an error
// line can follow any of them. Its methods may be called concurrently.
type watchWriter struct {
	// turn guards the fields below, and the writes to w. It is held while a slow client blocks a
	// write, and waiting for a mutex would stop the clock of testing/synctest.
	turn chan struct{}

	w       http.ResponseWriter
	pending bytes.Buffer
	record  watchjson.Record // saves an allocation for each event
	fresh   time.Time        // the last argument of setFresh
}

func newWatchWriter(w http.ResponseWriter) *watchWriter {
	return &watchWriter{w: w, turn: make(chan struct{}, 1)}
}

func (out *watchWriter) lock()   { out.turn <- struct{}{} }
func (out *watchWriter) unlock() { <-out.turn }

// setFresh is the callback of data.OnFresh.
func (out *watchWriter) setFresh(asOf time.Time) {
	out.lock()
	defer out.unlock()
	out.fresh = asOf
}

// sendEvent sends r, and flushes at the end of its group.
func (out *watchWriter) sendEvent(r watchjson.Record) error {
	out.lock()
	defer out.unlock()
	out.record = r
	err := out.send(&out.record, r.Last)
	out.record = watchjson.Record{}
	return err
}

// sendHeartbeat omits the staleness until the watch has reported one.
func (out *watchWriter) sendHeartbeat() error {
	out.lock()
	defer out.unlock()
	line := struct {
		Event       string `json:"event"`
		StalenessMS *int64 `json:"staleness_ms,omitzero"`
	}{Event: "heartbeat"}
	if !out.fresh.IsZero() {
		line.StalenessMS = new(max(0, time.Since(out.fresh).Milliseconds()))
	}
	return out.send(&line, true)
}

// end sends the error line.
func (out *watchWriter) end(cause error) {
	out.lock()
	defer out.unlock()
	line := struct {
		Event  string `json:"event"`
		Status int    `json:"status"`
		Error  string `json:"error"`
	}{"error", httpjson.Status(cause), cause.Error()}
	_ = out.send(&line, true) // fails only if the client is unreachable
}

// EndWatch sends the error line of a watch whose handler has returned without one.
func EndWatch(w http.ResponseWriter, cause error) { newWatchWriter(w).end(cause) }

// send adds one line. The caller must hold out.turn.
func (out *watchWriter) send(line any, flush bool) error {
	if err := appendJSON(&out.pending, line); err != nil {
		return fmt.Errorf("encode a watch event: %w", err)
	}
	out.pending.WriteByte('\n')
	if !flush && out.pending.Len() < batchBytes {
		return nil
	}
	if _, err := out.pending.WriteTo(out.w); err != nil || !flush {
		return err
	}

	if out.pending.Cap() > idleBufferBytes {
		out.pending = bytes.Buffer{}
	}
	err := http.NewResponseController(out.w).Flush()
	if errors.Is(err, http.ErrNotSupported) {
		return httpjson.Errorf(http.StatusNotImplemented,
			"cannot stream a watch, because a middleware of this server hides http.Flusher: %w", err)
	}
	return err
}
