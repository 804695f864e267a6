package admin

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/longpoll"
)

// row declares an endpoint: its handler, and the rules that [handler.serve] applies before it.
//
// Write rows without field names, so that the compiler requires every rule. The zero input accepts
// nothing, the zero audit level records everything, and the other zero values are invalid.
type row struct {
	pattern string // of http.ServeMux; GET includes HEAD
	access  privilege
	kind    kind
	rate    rateClass
	audit   auditLevel
	serve   http.HandlerFunc
	input   input
	// doc is the Markdown text of the reference, whose first sentence also appears in the index.
	// Both omit a row without it. One sentence suffices if an OpenAPI document has the endpoint.
	doc string
}

// check returns an error if the row lacks a rule, or hides changes from the audit log.
func (e *row) check() error {
	switch {
	case e.access == privilege{}, e.kind == 0, e.rate == 0, e.serve == nil:
		return fmt.Errorf("the endpoint %s lacks a privilege, kind, rate class or handler", e.pattern)
	case e.access.permitsChanges() && e.audit == unaudited:
		return fmt.Errorf("the endpoint %s changes state, but is not audited", e.pattern)
	}
	return nil
}

// isRepeatableRead reports whether the response to r, a request of the given kind, may be dropped
// for the lack of resources. Probes and backups must work under overload, and a late read would
// repeat its observation.
func (e *row) isRepeatableRead(r *http.Request, kind kind) bool {
	return r.Method == http.MethodGet && e.audit == unaudited && e.access != backUp &&
		kind != probe && kind != late
}

// kind describes how long a request lasts. That decides which limit it counts against, and whether
// it is authorized again.
type kind int

const (
	// A probe responds even while the member is stalled. It needs no request slot.
	probe kind = 1 + iota
	// An immediate request responds as soon as its work is done. It holds a request slot meanwhile.
	immediate
	// A late request also holds a request slot, but is authorized again when its response starts.
	late
	// A waiting request waits for an event, and is authorized again when its response starts.
	waiting
	// A stream lasts until its client disconnects, and is authorized again when the users change.
	stream

	// The other kinds are only for rows. They select one of the above for each request.

	longPoll
	longPollOrStream
	lockRequest
	changesRequest
)

// of returns the kind of the request r, whose input may be invalid.
func (k kind) of(r *http.Request) kind {
	switch k {
	case longPollOrStream:
		if longpoll.StreamRequested(r) {
			return stream
		}
		return longPoll.of(r)
	case longPoll:
		if longpoll.Requested(r) {
			return waiting
		}
		return immediate
	case lockRequest:
		if httpapi.WaitsForLock(r) {
			return waiting
		}
		return late
	case changesRequest:
		if httpapi.WaitsForChanges(r) {
			return waiting
		}
		return immediate
	}
	return k
}

// rateClass separates the endpoints of operators from those of applications, whose requests count
// as traffic.
type rateClass int

const (
	// operator endpoints bypass the traffic statistics, the rate limits and the limit of waiters,
	// so that they remain usable under overload.
	operator rateClass = 1 + iota
	// limited endpoints are subject to rate limits.
	limited
	// A transaction is limited too, by the paths of the operations in its body.
	transaction
	// lease endpoints keep a lock or a registration accurate. Like session heartbeats, they are
	// never throttled, because healthy clients would otherwise expire.
	lease
)

// auditLevel selects the requests of identified callers that the audit log records as changes.
// Rejected credentials are logged at every level.
type auditLevel struct {
	off bool
	// renewed is the status of a renewal. Renewals arrive every few seconds, so those that write
	// nothing are logged at level debug.
	renewed int
}

var audited, unaudited = auditLevel{}, auditLevel{off: true}

// renewal returns the audit level of an endpoint that responds to a renewal with the given status.
func renewal(status int) auditLevel { return auditLevel{renewed: status} }

type input = httpinput.Input

var noInput, anyInput = input{}, input{Unchecked: true}

// Endpoint describes a row of the table, for tests that must cover every endpoint.
type Endpoint struct {
	Method string // empty if the endpoint accepts every method
	Path   string // with wildcards as in OpenAPI, such as /v1/services/{service}
	Input  httpinput.Input
	// Application is set for the endpoints that applications use, as opposed to operators.
	Application bool
	Stream      bool // every response continues until the client disconnects
}

// Endpoints returns all endpoints of the admin API.
func Endpoints() (all []Endpoint) {
	for _, e := range new(handler).rows() {
		method, path := e.methodAndPath()
		all = append(all, Endpoint{
			Method: method, Path: path, Input: e.input,
			Application: e.rate != operator, Stream: e.kind == stream,
		})
	}
	return all
}

// methodAndPath splits the pattern. The method is empty if the row matches all methods.
func (e *row) methodAndPath() (method, path string) {
	i := strings.Index(e.pattern, "/")
	return strings.TrimSpace(e.pattern[:i]), strings.TrimSuffix(e.pattern[i:], "{$}")
}
