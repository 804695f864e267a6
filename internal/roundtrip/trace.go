package roundtrip

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptrace"
	"sync/atomic"
)

// connectionTrace records how far an attempt has progressed.
type connectionTrace struct {
	connecting   atomic.Bool // the attempt is waiting for a connection
	connected    atomic.Bool // it has had one
	wrote        atomic.Bool // it has written the request's header, at least to a buffer
	handshakeErr atomic.Pointer[error]
}

func (t *connectionTrace) attach(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { t.connecting.Store(true) },
		GotConn: func(httptrace.GotConnInfo) {
			t.connected.Store(true)
			t.connecting.Store(false)
		},
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { t.handshakeErr.Store(&err) },
		WroteHeaders:     func() { t.wrote.Store(true) },
	})
}

// failedToConnect reports whether the attempt ended with err for lack of a connection. standard is
// set if the base transport is known to behave as net/http does. Another one might send the request
// without calling the hooks, so its error must show the cause.
func (t *connectionTrace) failedToConnect(err error, standard, canceled bool) bool {
	if !t.connecting.Load() {
		return !t.connected.Load() && isConnectError(err)
	}
	if cause := t.handshakeErr.Load(); cause != nil && errors.Is(err, *cause) {
		return true
	}
	return standard || canceled || isConnectError(err)
}

// sentEarlier reports whether an attempt that failed to connect may have delivered the request on a
// previous connection, after which the base transport retried on its own. net/http retries a
// request that is not idempotent only if the server cannot have processed it, as after a GOAWAY.
// redialed is set if the failure is that of such a retry, even behind a wrapper.
func (t *connectionTrace) sentEarlier(redialed, idempotent bool) bool {
	return t.connected.Load() && (idempotent || !redialed && t.wrote.Load())
}

func isConnectError(err error) bool {
	var op *net.OpError
	var certificate *tls.CertificateVerificationError
	return errors.As(err, &op) && (op.Op == "dial" || op.Op == "proxyconnect") ||
		errors.As(err, &certificate)
}
