package roundtrip

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptrace"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/strata-coord/strata/internal/sys/errno"
)

// connectionTrace records how far an attempt has progressed.
type connectionTrace struct {
	connecting   atomic.Bool // the attempt is waiting for a connection
	connected    atomic.Bool // it has had one
	dialed       atomic.Bool // a connection was opened for it
	wrote        atomic.Bool // it has written the request's header, at least to a buffer
	unconfirmed  atomic.Bool // the connection is new, and the server may still reject its handshake
	responded    atomic.Bool // the response has begun
	handshakeErr atomic.Pointer[error]
}

func (t *connectionTrace) attach(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { t.connecting.Store(true) },
		GotConn: func(info httptrace.GotConnInfo) {
			t.unconfirmed.Store(!info.Reused && usesTLS13(info.Conn))
			t.dialed.Store(!info.Reused)
			t.connected.Store(true)
			t.connecting.Store(false)
		},
		TLSHandshakeDone:     func(_ tls.ConnectionState, err error) { t.handshakeErr.Store(&err) },
		WroteHeaders:         func() { t.wrote.Store(true) },
		GotFirstResponseByte: func() { t.responded.Store(true) },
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

// rejection is the evidence that a server has rejected a handshake after the client completed it.
//
// In TLS 1.3, the server verifies the client's certificate while the client is already sending its
// request. It then sends an alert and closes the connection. net/http reports whichever it notices
// first: the alert, a failed write, or that a new HTTP/2 connection has closed. A server may also
// request a certificate after it has read the request, so none of these errors proves that the
// request was not received.
type rejection uint8

const (
	notRejected rejection = iota
	// maybeRejected is a failed write on a new connection. A healthy server that drops an upload
	// causes the same error.
	maybeRejected
	rejected
)

// rejectionOf classifies the error of the traced attempt.
func (t *connectionTrace) rejectionOf(err error) rejection {
	switch op, isOp := errors.AsType[*net.OpError](err); {
	case t.responded.Load():
	case isOp && op.Op == "remote error":
		return rejected
	case !t.unconfirmed.Load():
	case strings.Contains(err.Error(), http2NotEstablished):
		return rejected
	// A write returns the bare net.ErrClosed if the reader has received the alert first.
	case isOp && op.Op == "write" && !op.Timeout(), !isOp && errors.Is(err, net.ErrClosed):
		return maybeRejected
	// Windows discards the unread alert when the reset arrives.
	case runtime.GOOS == "windows" && errno.Is(err, syscall.ECONNRESET):
		return maybeRejected
	}
	return notRejected
}

// http2NotEstablished is the text of an error that net/http does not export.
const http2NotEstablished = "http2: client conn could not be established"

func usesTLS13(c net.Conn) bool {
	t, ok := c.(interface{ ConnectionState() tls.ConnectionState })
	return ok && t.ConnectionState().Version >= tls.VersionTLS13
}

func isConnectError(err error) bool {
	var op *net.OpError
	var certificate *tls.CertificateVerificationError
	return errors.As(err, &op) && (op.Op == "dial" || op.Op == "proxyconnect") ||
		errors.As(err, &certificate)
}
