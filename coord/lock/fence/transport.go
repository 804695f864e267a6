package fence

import (
	"context"
	"io"
	"net/http"
	"strconv"
)

// Source is a held lock that supplies a fencing token. *lock.Held implements it.
type Source interface {
	Token() int64
	// Context returns a context that is canceled when the lock is lost or released.
	Context() context.Context
}

// Transport is an [http.RoundTripper] that adds a lock's fencing token to every request. Once the
// lock is lost, in-flight requests are canceled and new requests fail, with the cause of the lock's
// context as the error.
type Transport struct {
	Held Source
	Base http.RoundTripper // if nil, http.DefaultTransport is used
}

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	if t.Held.Context().Err() != nil {
		if r.Body != nil {
			_ = r.Body.Close() // a RoundTripper must always close the request body
		}
		return nil, context.Cause(t.Held.Context())
	}
	ctx, stop := Joined(r.Context(), t.Held)
	r = r.Clone(ctx)
	r.Header.Set(Header, strconv.FormatInt(t.Held.Token(), 10))
	resp, err := base.RoundTrip(r)
	if err != nil {
		stop()
		if why := context.Cause(t.Held.Context()); why != nil {
			return nil, why
		}
		return nil, err
	}
	resp.Body = &body{ReadCloser: resp.Body, stop: stop}
	return resp, nil
}

// body wraps a response body and releases the request's context when the body is closed.
type body struct {
	io.ReadCloser
	stop func()
}

func (b *body) Close() error {
	defer b.stop()
	return b.ReadCloser.Close()
}

// Joined returns a child of ctx that is also canceled when the lock's context is done, with the
// same cause. The caller must call stop to release its resources.
func Joined(ctx context.Context, held Source) (joined context.Context, stop func()) {
	joined, cancel := context.WithCancelCause(ctx)
	if held.Context().Err() != nil {
		cancel(context.Cause(held.Context()))
	}
	forget := context.AfterFunc(held.Context(), func() { cancel(context.Cause(held.Context())) })
	return joined, func() {
		forget()
		cancel(nil)
	}
}
