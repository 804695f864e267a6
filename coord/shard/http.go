package shard

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"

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
	err := t.Router.Do(r.Context(), t.Key(r), func(route Route) (err error) {
		attempt := r.Clone(r.Context())
		if sent && hasBody {
			if attempt.Body, err = r.GetBody(); err != nil {
				return fmt.Errorf("rewind the request body: %w", err)
			}
		}
		sent = true
		response, err = t.send(attempt, &route)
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
	case err != nil && uncertain != nil:
		return nil, errors.Join(uncertain, r.Context().Err())
	}
	return response, err
}

// send makes one attempt. It returns ErrNotPrimary if the request was certainly not executed.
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
	// Reading the short message lets the connection be reused.
	_, _ = io.CopyN(io.Discard, response.Body, 4<<10)
	_ = response.Body.Close()
	return nil, fmt.Errorf("%w: %s rejected it", ErrNotPrimary, route.Primary.Addr)
}

func isIdempotent(r *http.Request) bool {
	switch r.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	_, marked := r.Header["Idempotency-Key"]
	return marked
}
