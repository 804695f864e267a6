// Package ctxerr converts a done context to the error that a call returns.
//
// A context's cause can be any error, including the result of another Strata call: errgroup cancels
// its context with the error of the first task that fails. If a call wrapped that cause as usual, a
// sibling's ErrNoNode would look like its own result, to the recipes and to the application.
// Callers nevertheless need to match their own cause, or the LostError of a lock.
//
// The error from [Of] therefore matches the context's error and everything in its cause, except for
// Strata's results: the sentinels from [NewResult], and Strata's exported error types. Errors that
// report the end of a session, a lock or a node are not results, because Strata itself cancels
// contexts with them.
//
// Library code returns Of(ctx). It uses context.Cause only to pass a cause to another context, or
// to inspect a cause that it has set itself.
package ctxerr

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode"
)

type result struct{ text string }

func (r *result) Error() string { return r.text }

// NewResult is like errors.New, for a sentinel that describes the result of one call.
func NewResult(text string) error { return &result{text} }

// Of returns the error for a call that ends because ctx is done, or nil if ctx is not done.
func Of(ctx context.Context) error {
	err := ctx.Err()
	if err == nil {
		return nil
	}
	cause := context.Cause(ctx)
	if cause == nil || errors.Is(err, cause) {
		return err
	}
	return &canceledError{err, cause}
}

// Add appends [Of] to err, unless err is nil, ctx is not done, or err already contains it.
func Add(ctx context.Context, err error) error {
	canceled := Of(ctx)
	if err == nil || canceled == nil || errors.Is(err, canceled) ||
		errors.Is(err, ctx.Err()) && errors.Is(err, context.Cause(ctx)) {
		return err
	}
	return fmt.Errorf("%w: %w", err, canceled)
}

// canceledError has no Unwrap method, because that would expose the whole cause.
type canceledError struct{ err, cause error }

func (e *canceledError) Error() string {
	if errors.Is(e.cause, e.err) {
		return e.cause.Error()
	}
	return fmt.Sprintf("%v: %v", e.err, e.cause)
}

func (e *canceledError) Is(target error) bool {
	switch t := target.(type) {
	case *result:
		return false
	case *canceledError:
		target = t.cause
	}
	return errors.Is(e.err, target) || errors.Is(e.cause, target)
}

func (e *canceledError) As(target any) bool {
	return !isResultType(reflect.TypeOf(target)) &&
		(errors.As(e.cause, target) || errors.As(e.err, target))
}

// isResultType reports whether t points to one of Strata's result types. They are recognized by
// their package, because a marker method would become part of the public API.
func isResultType(t reflect.Type) bool {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	module := strings.TrimSuffix(reflect.TypeFor[result]().PkgPath(), "internal/ctxerr")
	name, own := strings.CutPrefix(t.PkgPath()+"."+t.Name(), module)
	return own && unicode.IsUpper(rune(t.Name()[0])) &&
		name != "coord/lock.LostError" && name != "coord/lock/fence.StaleTokenError"
}
