package main

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/strata-coord/strata/internal/httpjson"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/advice"
	"github.com/strata-coord/strata/traffic/book"
	"github.com/strata-coord/strata/traffic/slowlog"
)

const (
	// mostTableRows bounds what a report has of each table.
	mostTableRows = 128
	// leastAdvice is how many habits a report tells, however short its tables are.
	leastAdvice = 10
	// mostStreams bounds those who look at single requests, as each of them costs the clients
	// something.
	mostStreams = 8
	// flushEvery is the longest time for which a request waits for others on its way out.
	flushEvery = 200 * time.Millisecond
)

// requests answers for what clients ask of this process, at the admin listener.
type requests struct {
	all     *book.Recorder
	habits  *advice.Live // beside all
	sink    traffic.Sink // what tells both
	streams chan struct{}
}

// newRequests logs those that take longer than a time, if that is not 0.
func newRequests(slower time.Duration, log *slog.Logger) *requests {
	all := book.NewRecorder()
	s := &requests{all: all, habits: advice.Beside(all), streams: make(chan struct{}, mostStreams)}
	if s.sink = s.habits; slower > 0 {
		s.sink = slowlog.Beside(s.habits, slower, log)
	}
	return s
}

// trafficReport is the answer to GET /v1/traffic.
type trafficReport struct {
	*book.Report
	At     time.Time        `json:"at,omitzero"` // when it was made; zero: from packets
	Advice []advice.Finding `json:"advice"`      // the habits that cost most come first
}

// ServeHTTP answers /v1/traffic?last=1m&rows=10 with tables, and /v1/traffic/requests with single
// requests, a line of JSON each, until the caller goes.
func (s *requests) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var err error
	switch r.URL.Path {
	case "/v1/traffic":
		err = s.report(w, r)
	case "/v1/traffic/requests":
		err = s.stream(w, r)
	default:
		http.NotFound(w, r)
		return
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	}
}

// report returns an error if the caller has asked for what can't be.
func (s *requests) report(w http.ResponseWriter, r *http.Request) (err error) {
	last, rows, q := time.Minute, 10, r.URL.Query()
	if text := q.Get("last"); text != "" {
		if last, err = time.ParseDuration(text); err != nil || last <= 0 || last > book.Longest {
			return fmt.Errorf("last=%s: want a time like 1m, up to %v", text, book.Longest)
		}
	}
	if text := q.Get("rows"); text != "" {
		if rows, err = strconv.Atoi(text); err != nil || rows < 1 || rows > mostTableRows {
			return fmt.Errorf("rows=%s: want a number up to %d", text, mostTableRows)
		}
	}
	httpjson.Write(w, trafficReport{s.all.Report(last, rows), time.Now(),
		s.habits.Findings(last, max(rows, leastAdvice))})
	return nil
}

func (s *requests) stream(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	filter := trafficFilter{path: q.Get("path"), client: q.Get("client"), op: q.Get("op"),
		tag: q.Get("tag"), identity: q.Get("identity")}
	if text := q.Get("slower"); text != "" {
		var err error
		if filter.slower, err = time.ParseDuration(text); err != nil || filter.slower < 0 {
			return fmt.Errorf("slower=%s: want a time like 10ms", text)
		}
	}
	if err := filter.check(); err != nil {
		return err
	}
	select {
	case s.streams <- struct{}{}:
		defer func() { <-s.streams }()
	default:
		w.Header().Set("Retry-After", "10")
		http.Error(w, fmt.Sprintf("%d others look at requests already: try again later", mostStreams),
			http.StatusServiceUnavailable)
		return nil
	}
	f := s.all.Follow(filter.wants)
	defer f.Close()
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("Cache-Control", "no-store")
	control := http.NewResponseController(w)
	out, tick := json.NewEncoder(w), time.NewTicker(flushEvery)
	defer tick.Stop()
	err, fresh, told := control.Flush(), false, int64(0)
	for err == nil {
		select {
		case <-r.Context().Done():
			return nil
		case x := <-f.C:
			err, fresh = out.Encode(recordOfRequest(&x)), true
		case <-tick.C:
			if n := f.Dropped(); n > told {
				err, fresh, told = out.Encode(requestRecord{Dropped: n - told}), true, n
			}
			if fresh && err == nil {
				err, fresh = control.Flush(), false
			}
		}
	}
	return nil // the caller has gone
}

// recordOfRequest is the form of a request for others.
func recordOfRequest(r *traffic.Request) requestRecord {
	x := requestRecord{
		Time: r.At.UTC(), Op: r.Op, Path: r.Path, Client: r.Client.String(), Identity: r.Identity, Tag: r.Tag,
		BytesIn: r.In, BytesOut: r.Out, Error: r.Error, Watch: r.Watch,
	}
	if r.Session != 0 {
		x.Session = fmt.Sprintf("0x%x", uint64(r.Session))
	}
	if r.Answered() {
		ms := book.Millis(r.Took)
		x.Millis = &ms
	}
	return x
}
