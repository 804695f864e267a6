package roundtrip_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/iotest"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/roundtrip"
)

// startTLS starts a server, and returns its address and a transport that trusts it.
func startTLS(t *testing.T, http2 bool, c *tls.Config, h http.HandlerFunc) (string, *http.Transport) {
	s := httptest.NewUnstartedServer(h)
	s.EnableHTTP2, s.TLS = http2, c
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String(), s.Client().Transport.(*http.Transport)
}

// The error depends on a race between the server's alert and the client's writes, so each case
// makes several attempts.
func TestRejectedCertificateIsFailureToConnect(t *testing.T) {
	const attempts = 2
	ca, err := certs.NewAuthority("untrusted", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	untrusted, err := ca.Issue(certs.Holder{Name: "web"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	large := make([]byte, 4<<20)
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		for _, http2 := range []bool{false, true} {
			for name, own := range map[string][]tls.Certificate{"untrusted": {*untrusted}, "missing": nil} {
				t.Run(fmt.Sprintf("%s, HTTP2 %v, %s", tls.VersionName(version), http2, name), func(t *testing.T) {
					addr, direct := startTLS(t, http2, &tls.Config{
						MaxVersion: version, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
					}, func(http.ResponseWriter, *http.Request) { t.Error("the server executed a request") })
					direct.TLSClientConfig.Certificates = own
					bases := []http.RoundTripper{direct, transportFunc(direct.RoundTrip), nested(direct)}
					for i := range attempts * len(bases) {
						body := large[:i%2*len(large)]
						r, _ := http.NewRequest(http.MethodPost, "https://users/", bytes.NewReader(body))
						call := roundtrip.NewCall(bases[i%len(bases)], r)
						_, err := call.Send(roundtrip.Attempt{Addr: addr})
						if !call.FailedToConnect() && !call.MaybeRejected() {
							t.Errorf("POST of %d bytes: %q counts as no rejection, want a certain or possible one", len(body), err)
						}
						if version == tls.VersionTLS12 && !call.CanRetry() {
							t.Errorf("CanRetry() after %q = false, want true for a failed handshake", err)
						}
					}
				})
			}
		}
	}
}

// A server can request a certificate after it has read the request.
func TestAlertAfterSendingDoesNotResendPost(t *testing.T) {
	base := transportFunc(func(r *http.Request) (*http.Response, error) {
		return nil, &net.OpError{Op: "remote error", Err: tls.AlertError(116)}
	})
	for method, want := range map[string]bool{http.MethodPost: false, http.MethodGet: true} {
		r, _ := http.NewRequest(method, "https://users/", nil)
		call := roundtrip.NewCall(base, r)
		call.Send(roundtrip.Attempt{})
		if !call.FailedToConnect() {
			t.Errorf("%s: FailedToConnect() = false, want true", method)
		}
		if call.Unsent() || call.CanRetry() != want {
			t.Errorf("%s: Unsent(), CanRetry() = %v, %v; want false, %v", method, call.Unsent(), call.CanRetry(), want)
		}
	}
}

func TestOtherFailureOnNewConnectionIsNotFailureToConnect(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		addr, direct := startTLS(t, http2, nil, func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			panic(http.ErrAbortHandler)
		})
		for name, body := range map[string]io.Reader{
			"the handler aborts":             bytes.NewReader([]byte("order")),
			"the body's source has an alert": iotest.ErrReader(&net.OpError{Op: "remote error", Err: tls.AlertError(42)}),
		} {
			r, _ := http.NewRequest(http.MethodPost, "https://users/", body)
			call := roundtrip.NewCall(direct.Clone(), r)
			if _, err := call.Send(roundtrip.Attempt{Addr: addr}); err == nil || call.FailedToConnect() {
				t.Errorf("HTTP/2 %v, %s: error %v, FailedToConnect() = %v; want an error and false",
					http2, name, err, call.FailedToConnect())
			}
		}
	}
}
