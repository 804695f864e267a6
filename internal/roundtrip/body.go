package roundtrip

import (
	"context"
	"fmt"
	"io"
	"net/http"
)

// wrapBody returns a response body that calls release when it is closed. The body of a protocol
// upgrade stays writable, and is closed when lifetime, which may be nil, is done.
func wrapBody(body io.ReadCloser, lifetime context.Context, release func()) io.ReadCloser {
	if body == nil || body == http.NoBody {
		release()
		return body
	}
	conn, upgraded := body.(io.ReadWriteCloser)
	if !upgraded {
		return &releasingBody{body, release}
	}
	stop := func() bool { return false }
	if lifetime != nil { // net/http ignores the request's context after an upgrade
		stop = context.AfterFunc(lifetime, func() { _ = conn.Close() })
	}
	return &upgradedBody{releasingBody{conn, func() { stop(); release() }}, conn}
}

type releasingBody struct {
	io.ReadCloser
	release func()
}

func (b *releasingBody) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}

type upgradedBody struct {
	releasingBody
	io.Writer
}

// CloseWrite half-closes the connection, which httputil.ReverseProxy relies on.
func (b *upgradedBody) CloseWrite() error {
	if conn, ok := b.Writer.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return fmt.Errorf("half-close the upgraded connection: %w", http.ErrNotSupported)
}
