package roundtrip

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// bodyLoan lends a request body that cannot be rewound to one attempt. A RoundTripper closes the
// body even if it cannot connect, so the loan postpones Close while another attempt may still need
// the body. A RoundTripper may call Read and Close from other goroutines, even after it has
// returned.
//
// The loan ends in one of two ways. Either the attempt keeps the body, and its Close takes effect,
// or the call reclaims the unread body, and the attempt can no longer read or close it.
type bodyLoan struct {
	body   io.ReadCloser
	failed atomic.Bool // body has returned an error

	mu     sync.Mutex
	kept   bool // the body belongs to the attempt
	closed bool // the attempt has called Close, or the body was reclaimed
}

func (l *bodyLoan) Read(p []byte) (int, error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return 0, http.ErrBodyReadAfterClose
	}
	l.kept = true
	l.mu.Unlock()
	n, err := l.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		l.failed.Store(true)
	}
	return n, err
}

func (l *bodyLoan) Close() error {
	l.mu.Lock()
	effective := l.kept && !l.closed
	l.closed = true
	l.mu.Unlock()
	if effective {
		return l.body.Close()
	}
	return nil
}

// end is called once, when the attempt has returned. It reclaims the body if the request is unsent
// and the body is unread.
func (l *bodyLoan) end(unsent bool) (reclaimed bool) {
	l.mu.Lock()
	if unsent && !l.kept {
		l.closed = true
		l.mu.Unlock()
		return true
	}
	postponed := l.closed && !l.kept
	l.kept = true
	l.mu.Unlock()
	if postponed {
		_ = l.body.Close()
	}
	return false
}
