package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/strongops"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/slowlog"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/traffic"
)

const (
	// maxTableRows limits the rows of each table in a report.
	maxTableRows = 128
	// minAdvice is how many inefficient access patterns a traffic report may list, even if fewer
	// rows were requested.
	minAdvice = 10
	// maxStreams limits how many callers can stream the live request log at once, because each one
	// slows down clients.
	maxStreams = 8
	// flushEvery is the longest time for which the live request log is buffered before it is sent.
	flushEvery = 200 * time.Millisecond
)

// Traffic records client requests and serves /v1/traffic.
type Traffic struct {
	Recorder *book.Recorder
	Advice   *advice.Live // detects anti-patterns
	Sink     traffic.Sink // feeds Recorder and Advice
	// ListenersOnly is set if the node does not report its requests, or those of agents, to Sink.
	ListenersOnly atomic.Bool
	// Sessions supplies the addresses of the agents' clients. If nil, reports omit them.
	Sessions *Sessions

	forwarded forwardedSink
	queries   *clusterquery.Service // nil before Connect
	streams   chan struct{}
}

// NewTraffic returns an empty Traffic. If the given duration is positive, requests that take longer
// are logged.
func NewTraffic(slower time.Duration, log *slog.Logger) *Traffic {
	all := book.NewRecorder()
	s := &Traffic{Recorder: all, Advice: advice.Beside(all), streams: make(chan struct{},
		maxStreams)}
	s.forwarded.Sink = s.Advice
	if slower > 0 {
		s.forwarded.Sink = slowlog.Beside(s.Advice, slower, log)
	}
	s.Sink = strongops.Beside(&s.forwarded) // must be outermost, so that a member finds it
	return s
}

// ServeReport serves GET /v1/traffic?last=1m&rows=10, a summary of this process.
func (s *Traffic) ServeReport(w http.ResponseWriter, r *http.Request) { serveResult(w, r, s.report) }

// serveResult sends the result of f as JSON.
func serveResult[T any](w http.ResponseWriter, r *http.Request, f func(*http.Request) (T, error)) {
	result, err := f(r)
	httpjson.Respond(w, result, err)
}

// report builds the traffic summary that the query selects.
func (s *Traffic) report(r *http.Request) (*trafficjson.Report, error) {
	args, err := parseReportQuery(r.URL.Query(), 1)
	if err != nil {
		return nil, err
	}
	return &trafficjson.Report{
		Report: s.Recorder.Report(args.Last, args.Rows), At: time.Now(),
		Advice: s.Advice.Findings(args.Last, max(args.Rows, minAdvice)),
	}, nil
}

// parseReportQuery returns the period and the number of rows that q selects for a report.
func parseReportQuery(q url.Values, minRows int) (args trafficArgs, err error) {
	text := cmp.Or(q.Get("last"), "1m")
	args.Last, err = confparse.ParseDuration(text)
	if err != nil || args.Last <= 0 || args.Last > book.Longest {
		return args, httpjson.BadRequest("last=%s: want a duration like 1m, up to %v", text, book.Longest)
	}
	text = cmp.Or(q.Get("rows"), "10")
	args.Rows, err = strconv.Atoi(text)
	if err != nil || args.Rows < minRows || args.Rows > maxTableRows {
		return args, httpjson.BadRequest("rows=%s: want a number up to %d", text, maxTableRows)
	}
	return args, nil
}

// ServeRequests serves GET /v1/traffic/requests, a stream with one line of JSON per request.
func (s *Traffic) ServeRequests(w http.ResponseWriter, r *http.Request) {
	httpjson.Handler(s.stream)(w, r)
}

func (s *Traffic) stream(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	filter := api.TrafficFilter{Path: q.Get("path"), Client: q.Get("client"), Op: q.Get("op"),
		Tag: q.Get("tag"), Identity: q.Get("identity")}
	if text := q.Get("slower"); text != "" {
		var err error
		if filter.Slower, err = confparse.ParseDuration(text); err != nil || filter.Slower < 0 {
			return httpjson.BadRequest("slower=%s: want a duration like 10ms", text)
		}
	}
	if err := filter.Check(); err != nil {
		return httpjson.WithStatus(http.StatusBadRequest, err)
	}

	select {
	case s.streams <- struct{}{}:
		defer func() { <-s.streams }()
	default:
		w.Header().Set("Retry-After", "10")
		httpjson.Text(w, http.StatusServiceUnavailable,
			fmt.Sprintf("too many clients are streaming requests from this server (limit %d): retry later", maxStreams))
		return nil
	}
	f := s.Recorder.Follow(filter.Wants)
	defer f.Close()

	httpjson.SetHeaders(w, "application/x-ndjson")
	control := http.NewResponseController(w)
	out, tick := json.NewEncoder(w), time.NewTicker(flushEvery)
	defer tick.Stop()
	err, fresh, reported := control.Flush(), false, int64(0)
	for err == nil {
		select {
		case <-r.Context().Done():
			return nil
		case x := <-f.C:
			err, fresh = out.Encode(api.RecordOfRequest(&x)), true
		case <-tick.C:
			if n := f.Dropped(); n > reported {
				err, fresh, reported = out.Encode(api.RequestRecord{Dropped: n - reported}), true, n
			}
			if fresh && err == nil {
				err, fresh = control.Flush(), false
			}
		}
	}
	return nil // the client disconnected
}
