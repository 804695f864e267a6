package fence

import (
	"context"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/roundtrip"
)

// Source is a held lock that supplies a fencing token. *lock.Held implements it.
type Source interface {
	Token() int64
	// Context returns a context that is canceled when the lock is lost or released.
	Context() context.Context
}

// Transport is an [http.RoundTripper] that adds a lock's fencing token to every request. Once the
// lock is lost, in-flight requests are canceled and new requests fail, with the cause of the lock's
// context as the error. Upgraded connections, such as WebSockets, are closed.
type Transport struct {
	Held Source
	Base http.RoundTripper // if nil, http.DefaultTransport is used

	nestable
}

// nestable lets an outer transport verify a service's name through this one.
type nestable = roundtrip.Nestable

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	call := roundtrip.NewCall(t.Base, r)
	defer call.Close()
	held := t.Held.Context()
	if held.Err() != nil {
		return nil, context.Cause(held)
	}
	response, err := call.Send(roundtrip.Attempt{
		Header:   http.Header{Header: {strconv.FormatInt(t.Held.Token(), 10)}},
		Lifetime: held,
	})
	if err != nil && held.Err() != nil {
		return nil, context.Cause(held)
	}
	return response, err
}

// CloseIdleConnections closes the idle connections of Base.
func (t *Transport) CloseIdleConnections() { roundtrip.CloseIdleConnections(t.Base) }

// Joined returns a child of ctx that is also canceled when the lock's context is done, with the
// same cause. The caller must call stop to release its resources.
func Joined(ctx context.Context, held Source) (joined context.Context, stop func()) {
	return leasectx.Join(ctx, held.Context())
}
