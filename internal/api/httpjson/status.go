package httpjson

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// Mapping assigns an HTTP status to the errors that match Err.
type Mapping struct {
	Err    error
	Status int
}

// statuses maps the errors of package tiers. The first match applies.
var statuses = []Mapping{
	{tiers.ErrBadArguments, http.StatusBadRequest},
	{tiers.ErrInvalidACL, http.StatusBadRequest},
	{tiers.ErrNoNode, http.StatusNotFound},
	{tiers.ErrNoRevision, http.StatusNotFound},
	{tiers.ErrNoAuth, http.StatusForbidden},
	{tiers.ErrQuotaExceeded, http.StatusForbidden},
	{tiers.ErrNodeExists, http.StatusConflict},
	{tiers.ErrNotEmpty, http.StatusConflict},
	{tiers.ErrBadVersion, http.StatusConflict},
	{tiers.ErrEphemeral, http.StatusConflict},
	{tiers.ErrHasTTL, http.StatusConflict},
	{tiers.ErrNoHistory, http.StatusConflict},
	{tiers.ErrNoChangeLog, http.StatusConflict},
	{tiers.ErrCompacted, http.StatusGone},
	{tiers.ErrContract, http.StatusConflict},
	{tiers.ErrBadValue, http.StatusUnprocessableEntity},
	{tiers.ErrTooLarge, http.StatusRequestEntityTooLarge},
}

// Status returns the HTTP status for err. A status set by [WithStatus] takes precedence, then the
// caller's additional mappings, and then the mappings for the errors of package tiers. All other
// errors, and writes with an unknown outcome, are 503.
func Status(err error, extra ...Mapping) int {
	if explicit, ok := errors.AsType[*statusError](err); ok {
		return explicit.status
	}
	// A write with an unknown outcome gets 503 whatever its cause, because a 4xx status would
	// wrongly imply that it was not applied.
	if errors.Is(err, tiers.ErrUnknownOutcome) {
		return http.StatusServiceUnavailable
	}
	for _, m := range slices.Concat(extra, statuses) {
		if errors.Is(err, m.Err) {
			return m.Status
		}
	}
	return http.StatusServiceUnavailable
}

// WithStatus wraps a non-nil error so that [Status] returns status. The message is unchanged.
func WithStatus(status int, err error) error { return &statusError{status, err} }

// Errorf formats an error that has the given status, unless it wraps one that already has its own
// from Errorf or [WithStatus].
func Errorf(status int, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if _, explicit := errors.AsType[*statusError](err); explicit {
		return err
	}
	return WithStatus(status, err)
}

// BadRequest is [Errorf] with status 400.
func BadRequest(format string, args ...any) error {
	return Errorf(http.StatusBadRequest, format, args...)
}

type statusError struct {
	status int
	err    error
}

func (e *statusError) Error() string { return e.err.Error() }
func (e *statusError) Unwrap() error { return e.err }
