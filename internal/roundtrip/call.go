// Package roundtrip is the core of the HTTP transports in packages discovery, shard and fence. They
// decide where a request goes and which headers it gains. This package sends it, and decides
// whether it may be sent again. It preserves proxies, redirects, upgrades and streams, however the
// transports are nested.
package roundtrip

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
)

// maxDeliveries limits the attempts that may have been executed, because the request itself might
// be what crashes the servers.
const maxDeliveries = 2

// Call is one request and the history of its attempts. It is not safe for concurrent use.
type Call struct {
	base    http.RoundTripper // may be nil
	request *http.Request

	bodyUsed     bool      // an attempt has consumed request.Body
	bodyLost     bool      // GetBody has failed
	unsent       bool      // the last attempt was certainly not executed
	unconnected  bool      // the last attempt ended for lack of a connection
	unverifiable bool      // the base transport cannot verify the service's name
	rejection    rejection // of the last attempt
	*history
}

// history is shared by the calls of nested transports.
type history struct {
	attempts   atomic.Int32
	deliveries atomic.Int32 // the attempts that may have been executed
}

type historyKey struct{}

// NewCall returns a call that sends r through base, and never modifies r. The caller must call
// [Call.Close].
func NewCall(base http.RoundTripper, r *http.Request) *Call {
	h, nested := r.Context().Value(historyKey{}).(*history)
	if !nested {
		h = new(history)
	}
	return &Call{base: base, request: r, history: h}
}

// Base returns base, or http.DefaultTransport if base is nil.
func Base(base http.RoundTripper) http.RoundTripper {
	if base == nil {
		return http.DefaultTransport
	}
	return base
}

// CloseIdleConnections closes the idle connections of base, if it supports that.
func CloseIdleConnections(base http.RoundTripper) {
	if c, ok := Base(base).(interface{ CloseIdleConnections() }); ok {
		c.CloseIdleConnections()
	}
}

// Attempt describes how to send a request once. All fields are optional.
type Attempt struct {
	// Addr replaces the host in the URL. The Host header is kept unless a proxy would route by it.
	Addr string
	// Pools, if set along with Addr, holds the connections that the base transport cannot.
	Pools *Pools
	// VerifyName makes an HTTPS request to an IP address verify the name that Addr replaces. It
	// requires Pools.
	VerifyName bool
	// Header replaces the request's headers that have the same canonical names. A name without
	// values removes the header.
	Header http.Header
	// Guard may cancel the attempt until the response's header arrives. After stop has returned, it
	// must not call cancel.
	Guard func(cancel context.CancelCauseFunc) (stop func())
	// Lifetime cancels the attempt when it is done, including the response's body and an upgraded
	// connection.
	Lifetime context.Context
}

// Send makes an attempt. If the attempt was canceled, the error matches the cause.
//
// The response's Request has the caller's URL, against which redirects are resolved, and the
// headers that were sent.
func (c *Call) Send(a Attempt) (*http.Response, error) {
	c.unconnected, c.rejection = false, notRejected
	body, err := c.nextBody()
	if err != nil {
		return nil, err
	}
	var loan *bodyLoan
	if !c.rewindable() {
		loan = &bodyLoan{body: body}
		body = loan
	}

	var progress connectionTrace
	number := c.attempts.Add(1)
	delivered := c.deliveries.Load()
	ctx := context.WithValue(c.request.Context(), historyKey{}, c.history)
	ctx, cancel := context.WithCancelCause(progress.attach(ctx))
	release := func() { cancel(nil) }
	if a.Lifetime != nil {
		stop := context.AfterFunc(a.Lifetime, func() { cancel(context.Cause(a.Lifetime)) })
		release = func() { stop(); cancel(nil) }
	}
	sent := c.prepare(ctx, body, a)
	response, err := func() (*http.Response, error) {
		if a.Guard != nil {
			defer a.Guard(cancel)()
		}
		return send(c.base, sent)
	}()

	if a.Pools != nil && progress.dialed.Load() {
		a.Pools.checkDescriptors()
	}

	cause := context.Cause(ctx)
	c.unverifiable = errors.Is(err, errCannotVerify)
	_, direct := Base(c.base).(*http.Transport)
	nestedUnsent := c.attempts.Load() > number && c.deliveries.Load() == delivered
	standard := direct || nestedUnsent
	c.unconnected = err != nil && progress.failedToConnect(err, standard, cause != nil)
	c.unsent = c.unconnected && !progress.sentEarlier(standard || isConnectError(err), idempotent(c.request))
	// This follows the assignment of c.unsent, because such a request may have been received. An
	// error from the body's source, such as a proxy's client, says nothing about the server.
	if err != nil && cause == nil && (loan == nil || !loan.failed.Load()) {
		c.rejection = progress.rejectionOf(err)
	}
	if !c.unsent {
		c.deliveries.CompareAndSwap(delivered, delivered+1) // unless a nested call has counted it
	}
	if loan != nil {
		c.bodyUsed = !loan.end(c.unsent)
	}

	if err == nil && (cause == nil || a.Guard == nil) {
		restoreLocation(sent, response)
		if response.Request != nil {
			sent = response.Request // a nested transport may have added headers
		}
		response.Request = c.request.WithContext(c.request.Context())
		response.Request.Header = sent.Header
		response.Body = wrapBody(response.Body, a.Lifetime, release)
		return response, nil
	}
	release()
	if err == nil && response.Body != nil {
		_ = response.Body.Close() // the cancellation has made it unreadable
	}
	if cause != nil && !errors.Is(err, cause) {
		err = cause
	}
	return nil, err
}

// prepare returns the copy of the request that an attempt sends.
func (c *Call) prepare(ctx context.Context, body io.ReadCloser, a Attempt) *http.Request {
	r := c.request.Clone(ctx)
	r.Body = body
	r.Trailer = c.request.Trailer // the caller fills it in while the body is being read
	if r.Header == nil {
		r.Header = make(http.Header)
	}
	for name, values := range a.Header {
		r.Header[name] = values
		if len(values) == 0 {
			delete(r.Header, name)
		}
	}
	return address(c.base, r, a)
}

func (c *Call) nextBody() (io.ReadCloser, error) {
	if !c.bodyUsed || !hasBody(c.request) {
		c.bodyUsed = true
		return c.request.Body, nil
	}
	body, err := c.request.GetBody()
	if err != nil {
		c.bodyLost = true
		return nil, fmt.Errorf("rewind the request body: %w", err)
	}
	return body, nil
}

// Discard closes the last attempt's response, in which the server states that it has not executed
// the request.
func (c *Call) Discard(response *http.Response) {
	c.unsent = true
	c.deliveries.Add(-1)
	if response.Body != nil {
		// Drain a short body, so that the connection can be reused.
		_, _ = io.CopyN(io.Discard, response.Body, 4<<10)
		_ = response.Body.Close()
	}
}

// Unsent reports whether the last attempt was certainly not executed.
func (c *Call) Unsent() bool { return c.unsent }

// FailedToConnect reports whether the last attempt ended for lack of a connection, which includes
// the TLS handshake and a proxy's tunnel. That does not imply [Call.Unsent], because a server can
// reject the handshake after the request has been sent.
func (c *Call) FailedToConnect() bool { return c.unconnected || c.rejection == rejected }

// MaybeRejected reports whether a new TLS 1.3 connection closed while the last attempt was writing
// its request. Either the server has rejected the client's certificate and its alert was lost, or
// it has dropped the upload.
func (c *Call) MaybeRejected() bool { return c.rejection == maybeRejected }

// Replayable reports whether the request may be repeated even if it has been executed.
func (c *Call) Replayable() bool { return c.rewindable() && idempotent(c.request) }

// CanRetry reports whether another attempt may follow a failed one. The caller must limit the
// attempts that are not executed.
func (c *Call) CanRetry() bool {
	switch {
	case c.unverifiable:
		return false
	case c.unsent:
		return !c.bodyUsed || c.rewindable()
	}
	return c.Replayable() && c.deliveries.Load() < maxDeliveries
}

// Close closes the request's body if no attempt has used it, as a RoundTripper must.
func (c *Call) Close() {
	if !c.bodyUsed && c.request.Body != nil {
		_ = c.request.Body.Close()
	}
}

func (c *Call) rewindable() bool {
	return !hasBody(c.request) || c.request.GetBody != nil && !c.bodyLost
}

func hasBody(r *http.Request) bool { return r.Body != nil && r.Body != http.NoBody }

// idempotent applies the definition of net/http.
func idempotent(r *http.Request) bool {
	switch r.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	_, standard := r.Header["Idempotency-Key"]
	_, prefixed := r.Header["X-Idempotency-Key"]
	return standard || prefixed
}
