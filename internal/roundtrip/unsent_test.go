package roundtrip_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/roundtrip"
)

// stream is a request body that cannot be rewound.
type stream struct {
	text   io.Reader
	closes atomic.Int32
}

func (s *stream) Read(p []byte) (int, error) {
	if s.closes.Load() > 0 {
		return 0, io.ErrClosedPipe
	}
	return s.text.Read(p)
}

func (s *stream) Close() error { s.closes.Add(1); return nil }

func newStreamedPost() (*http.Request, *stream) {
	body := &stream{text: strings.NewReader("order")}
	r, _ := http.NewRequest(http.MethodPost, "https://users/", body)
	return r, body
}

func nested(base http.RoundTripper) http.RoundTripper {
	return transportFunc(func(r *http.Request) (*http.Response, error) {
		call := roundtrip.NewCall(base, r)
		defer call.Close()
		return call.Send(roundtrip.Attempt{})
	})
}

func TestPostIsRetriedOnlyIfNoServerReceivedIt(t *testing.T) {
	plain := httptest.NewServer(http.NotFoundHandler()) // fails handshakes, and refuses tunnels
	defer plain.Close()
	for _, http2 := range []bool{false, true} {
		echo := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if string(body) == "crash" {
				panic(http.ErrAbortHandler)
			}
			w.Write(body)
		}))
		echo.EnableHTTP2 = http2
		echo.StartTLS()
		defer echo.Close()
		good := roundtrip.Attempt{Addr: echo.Listener.Addr().String()}
		direct := echo.Client().Transport.(*http.Transport)
		direct.Proxy = func(r *http.Request) (*url.URL, error) {
			if r.URL.Host == "proxied:1" {
				return url.Parse(plain.URL)
			}
			return nil, nil
		}
		direct.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == "down:1" {
				return nil, io.ErrClosedPipe
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		}

		for _, tc := range []struct {
			name, addr string
			base       http.RoundTripper
		}{
			{"handshake", plain.Listener.Addr().String(), direct},
			{"handshake in a wrapper", plain.Listener.Addr().String(), transportFunc(direct.RoundTrip)},
			{"custom dialer", "down:1", direct},
			{"tunnel", "proxied:1", direct},
			{"tunnel in a nested call", "proxied:1", nested(direct)},
		} {
			r, _ := newStreamedPost()
			call := roundtrip.NewCall(tc.base, r)
			_, err := call.Send(roundtrip.Attempt{Addr: tc.addr})
			if !call.FailedToConnect() || !call.CanRetry() {
				t.Fatalf("%s, HTTP/2 %v: error %v is not a retryable failure to connect", tc.name, http2, err)
			}
			response, err := call.Send(good)
			if err != nil {
				t.Fatalf("%s, HTTP/2 %v: retry: %v", tc.name, http2, err)
			}
			if got, _ := io.ReadAll(response.Body); string(got) != "order" {
				t.Errorf("%s, HTTP/2 %v: the retry delivered %q, want the whole body", tc.name, http2, got)
			}
			response.Body.Close()

			// This request reuses the connection.
			r, _ = http.NewRequest(http.MethodPost, "https://users/", strings.NewReader("crash"))
			call = roundtrip.NewCall(tc.base, r)
			if _, err := call.Send(good); call.FailedToConnect() || call.CanRetry() {
				t.Errorf("%s, HTTP/2 %v: a received POST counts as unsent after %v", tc.name, http2, err)
			}
		}
	}
}

func TestCustomTransportMustShowThatPostIsUnsent(t *testing.T) {
	for _, tc := range []struct {
		name string
		send func(*httptrace.ClientTrace) error
		want bool
	}{
		{"rejects the certificate without hooks", func(*httptrace.ClientTrace) error {
			return &tls.CertificateVerificationError{Err: io.EOF}
		}, true},
		{"falls back to a protocol without hooks", func(trace *httptrace.ClientTrace) error {
			trace.GetConn("")
			trace.TLSHandshakeDone(tls.ConnectionState{}, io.EOF)
			return io.ErrUnexpectedEOF
		}, false},
		{"redials after a GOAWAY", func(trace *httptrace.ClientTrace) error {
			trace.GotConn(httptrace.GotConnInfo{})
			trace.WroteHeaders()
			trace.GetConn("")
			return &net.OpError{Op: "dial", Err: io.EOF}
		}, true},
		{"fails another handshake after sending", func(trace *httptrace.ClientTrace) error {
			trace.GotConn(httptrace.GotConnInfo{})
			trace.WroteHeaders()
			trace.GetConn("")
			trace.TLSHandshakeDone(tls.ConnectionState{}, io.EOF)
			return io.EOF
		}, false},
	} {
		base := transportFunc(func(r *http.Request) (*http.Response, error) {
			return nil, tc.send(httptrace.ContextClientTrace(r.Context()))
		})
		for _, base := range []http.RoundTripper{base, nested(base)} {
			r, _ := http.NewRequest(http.MethodPost, "https://users/", nil)
			call := roundtrip.NewCall(base, r)
			call.Send(roundtrip.Attempt{})
			if got := call.CanRetry(); got != tc.want {
				t.Errorf("the transport %s: CanRetry() = %v, want %v", tc.name, got, tc.want)
			}
		}
	}
}

func TestStreamedBodyIsClosedExactlyOnce(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: io.EOF}
	for _, err := range []error{nil, refused, io.ErrUnexpectedEOF} {
		for _, tc := range []struct{ reads, closesLate bool }{
			{false, false}, {false, true}, {true, false}, {true, true},
		} {
			r, body := newStreamedPost()
			var lent io.ReadCloser
			call := roundtrip.NewCall(transportFunc(func(r *http.Request) (*http.Response, error) {
				lent = r.Body
				if tc.reads {
					lent.Read(make([]byte, 1))
				}
				if !tc.closesLate {
					lent.Close()
				}
				return new(http.Response), err
			}), r)
			call.Send(roundtrip.Attempt{})
			retry := err == refused && !tc.reads
			if call.CanRetry() != retry {
				t.Errorf("%v, %+v: CanRetry() = %v, want %v", err, tc, !retry, retry)
			}
			if tc.closesLate {
				if n, _ := lent.Read(make([]byte, 1)); (n == 0) != retry {
					t.Errorf("%v, %+v: a late read got %d bytes, want 0 only before a retry", err, tc, n)
				}
				lent.Close()
			}
			call.Close()
			if n := body.closes.Load(); n != 1 {
				t.Errorf("%v, %+v: the body was closed %d times, want 1", err, tc, n)
			}
		}
	}
}

// After an HTTP/2 GOAWAY, net/http redials for a request that the server has not processed.
func TestPostIsUnsentIfStandardTransportFailsToRedial(t *testing.T) {
	base := new(http.Transport)
	base.RegisterProtocol("fake", transportFunc(func(r *http.Request) (*http.Response, error) {
		trace := httptrace.ContextClientTrace(r.Context())
		trace.GotConn(httptrace.GotConnInfo{})
		trace.WroteHeaders()
		trace.GetConn("")
		return nil, &net.OpError{Op: "dial", Err: io.EOF}
	}))
	r, _ := http.NewRequest(http.MethodPost, "fake://users/", nil)
	call := roundtrip.NewCall(base, r)
	if _, err := call.Send(roundtrip.Attempt{}); !call.Unsent() {
		t.Errorf("Unsent() after %v = false, want true", err)
	}
}
