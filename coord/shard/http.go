package shard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/internal/sharding"
	"github.com/strata-coord/strata/coord/lock/fence"
)

// RejectedHeader marks a response with status 421 whose request was not executed. It repeats the
// request's fencing token, so that a response forwarded from another shard is not mistaken for it.
const RejectedHeader = "Strata-Shard-Rejected"

// Middleware returns a handler that runs next under [Instance.Admit]. key returns a request's key,
// as in [Transport]. The token comes from the header Strata-Fencing-Token, which is optional.
// Requests that are not admitted get status 421, and those with a malformed token 400.
func (i *Instance) Middleware(key func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var token int64
		if text := r.Header.Get(fence.Header); text != "" {
			var err error
			if token, err = fence.ParseToken(text); err != nil {
				http.Error(w, fence.Header+" must be a positive integer", http.StatusBadRequest)
				return
			}
		}
		ctx, done, err := i.Admit(r.Context(), key(r), token)
		if err != nil {
			w.Header().Set(RejectedHeader, strconv.FormatInt(token, 10))
			http.Error(w, err.Error(), http.StatusMisdirectedRequest)
			return
		}
		defer done()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// Transport is an http.RoundTripper that sends each request to the primary of its key, with the
// primary's fencing token. It replaces the host in the URL.
//
// Under the limits of [Router.Do], it retries requests that [Instance.Middleware] rejected or for
// which no connection could be made. After other network errors, it retries only idempotent
// requests as net/http defines them: GET, HEAD, OPTIONS, TRACE, and those with an Idempotency-Key
// header. A request with a body is retried only if it has GetBody, which http.NewRequest sets for
// in-memory bodies.
//
// An attempt that is still waiting for its response after the shard has moved is canceled (see
// [Router.Guard]) and counts as a network error. If the request has no deadline, the response's
// header must arrive within 30 seconds. Neither limit applies to reading the response's body.
type Transport struct {
	Router *Router
	Key    func(*http.Request) string // must not read the body
	Base   http.RoundTripper          // if nil, http.DefaultTransport is used
}

// RoundTrip implements http.RoundTripper. An error wraps [ErrNotPrimary] only if the request was
// not executed.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	hasBody := r.Body != nil && r.Body != http.NoBody
	var (
		response  *http.Response
		sent      bool
		final     error // an error that cannot be retried because of the body
		uncertain error // the last error after which the request may have been executed
	)
	limit, cancel := sharding.LimitRequest(r.Context())
	defer cancel()
	err := t.Router.Do(limit, t.Key(r), func(route Route) (err error) {
		if route.Primary.Addr == "" {
			return sharding.NoAddressError(route.Shard, route.Primary.Name)
		}
		body := r.Body
		if sent && hasBody {
			if body, err = r.GetBody(); err != nil {
				return fmt.Errorf("rewind the request body: %w", err)
			}
		}
		sent = true
		response, err = t.attempt(limit, r, body, &route) //nolint:bodyclose // the caller closes it
		switch {
		case err == nil:
		case hasBody && r.GetBody == nil:
			final, err = err, nil
		case !errors.Is(err, ErrNotPrimary) && isIdempotent(r):
			uncertain, err = err, ErrNotPrimary
		}
		return err
	})
	if !sent && hasBody {
		_ = r.Body.Close() // a RoundTripper always closes the body
	}
	switch {
	case final != nil:
		return nil, final
	case uncertain != nil && errors.Is(err, ErrNotPrimary):
		return nil, withCause(limit, uncertain)
	}
	return response, err
}

// attempt sends a copy of r with the given body, and waits for the response until limit is done or
// the shard has moved. It returns ErrNotPrimary if the request was certainly not executed.
func (t *Transport) attempt(
	limit context.Context, r *http.Request, body io.ReadCloser, route *Route,
) (*http.Response, error) {
	// Trace the connection to learn whether a failed request can have been sent. If the Base
	// transport calls neither hook, assume that it was.
	var connecting, connected atomic.Bool
	ctx, cancel := context.WithCancelCause(httptrace.WithClientTrace(r.Context(),
		&httptrace.ClientTrace{
			GetConn: func(string) { connecting.Store(true) },
			GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
		}))
	r = r.Clone(ctx)
	r.Body = body
	stop := t.Router.Guard(limit, *route, cancel)
	defer stop() // in case Base panics
	response, err := t.send(r, route)
	stop()
	cause := context.Cause(ctx)
	if err == nil && cause == nil {
		response.Body = releaseOnClose(response.Body, cancel)
		return response, nil
	}
	cancel(nil)
	if err == nil && response.Body != nil {
		_ = response.Body.Close() // the cancellation has made it unreadable
	}
	switch {
	case cause == nil || errors.Is(err, ErrNotPrimary):
		return nil, err
	case connecting.Load() && !connected.Load():
		return nil, fmt.Errorf("%w: connect to %s: %w", ErrNotPrimary, route.Primary.Addr, cause)
	}
	return nil, fmt.Errorf("request to shard %d at %s may have been executed: %w", route.Shard,
		route.Primary.Addr, cause)
}

// send sends r through the Base transport. It returns ErrNotPrimary if the dial failed or the
// instance rejected r without executing it.
func (t *Transport) send(r *http.Request, route *Route) (*http.Response, error) {
	token := strconv.FormatInt(route.Token, 10)
	if r.Header == nil {
		r.Header = make(http.Header)
	}
	r.Header.Set(fence.Header, token)
	r.URL.Host = route.Primary.Addr
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	response, err := base.RoundTrip(r)
	if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" {
		return nil, fmt.Errorf("%w: %w", ErrNotPrimary, err)
	} else if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusMisdirectedRequest ||
		response.Header.Get(RejectedHeader) != token {
		return response, nil
	}
	// Drain the short body of the rejection, so that the connection can be reused.
	_, _ = io.CopyN(io.Discard, response.Body, 4<<10)
	_ = response.Body.Close()
	return nil, fmt.Errorf("%w: %s rejected it", ErrNotPrimary, route.Primary.Addr)
}

// releasingBody releases the context of an attempt when the response is closed.
type releasingBody struct {
	io.ReadCloser
	release context.CancelCauseFunc
}

func (b releasingBody) Close() error {
	defer b.release(nil)
	return b.ReadCloser.Close()
}

// releaseOnClose returns a body that calls release when it is closed.
func releaseOnClose(body io.ReadCloser, release context.CancelCauseFunc) io.ReadCloser {
	if body == nil || body == http.NoBody {
		release(nil)
		return body
	}
	if w, ok := body.(io.Writer); ok { // the connection has switched protocols
		return struct {
			releasingBody
			io.Writer
		}{releasingBody{body, release}, w}
	}
	return releasingBody{body, release}
}

func isIdempotent(r *http.Request) bool {
	switch r.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	_, marked := r.Header["Idempotency-Key"]
	return marked
}
