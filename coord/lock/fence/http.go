package fence

import (
	"context"
	"errors"
	"net/http"
	"strconv"
)

const (
	// Header is the request header that carries the fencing token, as a decimal number.
	Header = "Strata-Fencing-Token"
	// HighestHeader is set on the response to a stale token. It holds the highest token that the
	// resource has seen.
	HighestHeader = "Strata-Fencing-Highest"
	// ResourceHeader is set on the response to a stale token. It holds the quoted resource name.
	ResourceHeader = "Strata-Fencing-Resource"
)

// Middleware returns a handler that runs next under [Checker.Do], using the token in the request's
// [Header]. The resource function returns the name of the resource that a request modifies; one
// lock must guard all writes to that resource. GET, HEAD, OPTIONS and TRACE requests are not
// checked.
//
// When a request with a higher token arrives, running requests with lower tokens are canceled, and
// the new request waits for their handlers to return. The handler responds with status 428 if the
// token is missing, 400 if it is not a positive integer, 412 if it is stale, and 503 if the store
// fails.
//
// If a canceled handler is still running after a second, its reads of the body and its writes of
// the response fail, so that a paused holder cannot block the next one. That needs the deadlines of
// [http.ResponseController], so an outer handler that wraps the ResponseWriter must give it an
// Unwrap method. If it cannot, set the server's ReadTimeout and WriteTimeout. With HTTP/2, also set
// [http.HTTP2Config.WriteByteTimeout], because a deadline cannot end a write to a connection whose
// buffers are full. A handler that hijacks its connection must close it when the context is
// canceled.
func Middleware(c *Checker, resource func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Method {
		case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
			next.ServeHTTP(w, r)
			return
		}
		values := r.Header.Values(Header)
		if len(values) == 0 {
			http.Error(w, "the header "+Header+" is missing", http.StatusPreconditionRequired)
			return
		}
		token, err := ParseToken(values[0])
		if err != nil || len(values) > 1 {
			http.Error(w, "the header "+Header+" must be a single positive integer",
				http.StatusBadRequest)
			return
		}
		served := false
		err = c.do(r.Context(), resource(r), token, func(ctx, superseded context.Context) error {
			served = true
			serveInterruptibly(ctx, superseded, next, w, r)
			return nil
		})
		if served || err == nil {
			return
		}
		writeRejection(w, err)
	})
}

// writeRejection writes the error response for a request that the checker rejected.
func writeRejection(w http.ResponseWriter, err error) {
	stale, ok := errors.AsType[*StaleTokenError](err)
	if !ok {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set(HighestHeader, strconv.FormatInt(stale.Highest, 10))
	w.Header().Set(ResourceHeader, strconv.QuoteToASCII(stale.Resource))
	http.Error(w, stale.Error(), http.StatusPreconditionFailed)
}

// ParseToken parses a fencing token from a header value. It returns [ErrNoToken] unless s is a
// positive decimal integer in canonical form.
func ParseToken(s string) (int64, error) {
	token, err := strconv.ParseInt(s, 10, 64)
	if err != nil || token <= 0 || s != strconv.FormatInt(token, 10) {
		return 0, ErrNoToken
	}
	return token, nil
}

// FromResponse returns a [*StaleTokenError] if [Middleware] rejected the request for a stale token,
// and nil for any other response.
func FromResponse(r *http.Response) error {
	highest, err := ParseToken(r.Header.Get(HighestHeader))
	if r.StatusCode != http.StatusPreconditionFailed || err != nil {
		return nil
	}
	stale := &StaleTokenError{Highest: highest}
	if name, err := strconv.Unquote(r.Header.Get(ResourceHeader)); err == nil {
		stale.Resource = name
	}
	if r.Request != nil {
		if token, err := ParseToken(r.Request.Header.Get(Header)); err == nil {
			stale.Token = token
		}
	}
	return stale
}
