package shard_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock/fence"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// tlsServer is an HTTPS server at primaryAddr, which responds with the protocol and the SNI.
type tlsServer struct {
	roots                    *x509.CertPool
	requests, accepted, open atomic.Int32
}

// serveTLS starts a server whose certificate is valid for the given DNS names and IP addresses.
func (w *web) serveTLS(names ...string) *tlsServer {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	public, key, _ := ed25519.GenerateKey(nil)
	der, err := x509.CreateCertificate(nil, template, template, public, key)
	if err != nil {
		w.t.Fatal(err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		w.t.Fatal(err)
	}
	s := &tlsServer{roots: x509.NewCertPool()}
	s.roots.AddCert(certificate)

	listener, err := w.net.Host("10.0.0.1").Listen(primaryAddr)
	if err != nil {
		w.t.Fatal(err)
	}
	server := &http.Server{
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}},
		ErrorLog:  slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.requests.Add(1)
			if r.URL.Query().Has("delay") {
				time.Sleep(time.Second)
			}
			if to := r.URL.Query().Get("redirect"); to != "" {
				http.Redirect(w, r, to, http.StatusTemporaryRedirect)
				return
			}
			fmt.Fprint(w, r.Proto, " ", r.TLS.ServerName)
		}),
		ConnState: func(_ net.Conn, state http.ConnState) {
			switch state {
			case http.StateNew:
				s.accepted.Add(1)
				s.open.Add(1)
			case http.StateClosed:
				s.open.Add(-1)
			}
		},
	}
	go server.ServeTLS(listener, "", "")
	w.t.Cleanup(func() { server.Close() })
	return s
}

// trusting returns a transport that trusts s and keeps its connections open.
func (w *web) trusting(s *tlsServer) *http.Transport {
	base := w.direct()
	base.DisableKeepAlives = false
	base.TLSClientConfig = &tls.Config{RootCAs: s.roots}
	w.t.Cleanup(base.CloseIdleConnections)
	return base
}

// wantOpen checks the number of the server's connections, after those in transit have closed.
func (s *tlsServer) wantOpen(t *testing.T, when string, want int32) {
	t.Helper()
	time.Sleep(2 * time.Second)
	synctest.Wait()
	if got := s.open.Load(); got != want {
		t.Errorf("open connections %s = %d, want %d", when, got, want)
	}
}

func wantPost(t *testing.T, client *http.Client, url, want string) {
	t.Helper()
	if got := post(client, url); !strings.Contains(got, want) {
		t.Errorf("POST %s = %q, want %q", url, got, want)
	}
}

// forEachStack runs a test for each way to nest the transports.
func forEachStack(t *testing.T, test func(t *testing.T, w *web, stack string)) {
	for _, stack := range []string{"shard", "discovery", "fence,shard", "shard,fence",
		"discovery,fence", "discovery,discovery", "discovery,shard", "shard,discovery,fence"} {
		t.Run(stack, func(t *testing.T) {
			withWeb(t, func(t *testing.T, w *web) { test(t, w, stack) })
		})
	}
}

func TestHTTPSAcceptsCertificateForServiceName(t *testing.T) {
	forEachStack(t, func(t *testing.T, w *web, stack string) {
		s := w.serveTLS("users")
		client := w.client(stack, w.trusting(s))
		wantPost(t, client, "https://users/", "200 HTTP/1.1 users")
		wantPost(t, client, "https://users:8443/?redirect=/b", "200 HTTP/1.1 users")
		if n := s.accepted.Load(); n != 1 {
			t.Errorf("connections for three requests = %d, want 1", n)
		}
		client.CloseIdleConnections()
		s.wantOpen(t, "after CloseIdleConnections", 0)
	})
}

func TestHTTPSRefusesAnotherServiceAtReusedAddress(t *testing.T) {
	forEachStack(t, func(t *testing.T, w *web, stack string) {
		s := w.serveTLS("billing", "10.0.0.1")
		base := w.trusting(s)
		base.ForceAttemptHTTP2 = true
		// These requests leave idle connections that were verified for other names.
		wantPost(t, &http.Client{Transport: base}, "https://"+primaryAddr, "200 HTTP/2.0")
		wantPost(t, w.client("shard", base), "https://billing/", "200 HTTP/2.0 billing")

		before := s.requests.Load()
		wantPost(t, w.client(stack, base), "https://users/", "valid for billing, not users")
		if n := s.requests.Load() - before; n != 0 {
			t.Errorf("requests that reached the other service = %d, want 0", n)
		}
	})
}

func TestHTTPSNameMismatchNamesRemedy(t *testing.T) {
	forEachStack(t, func(t *testing.T, w *web, stack string) {
		base := w.trusting(w.serveTLS("10.0.0.1"))
		r, _ := http.NewRequest(http.MethodGet, "https://users/", nil)
		_, err := w.client(stack, base).Transport.RoundTrip(r)
		if _, ok := errors.AsType[x509.HostnameError](err); !ok {
			t.Errorf("RoundTrip = %v, want an x509.HostnameError", err)
		}
		if n := strings.Count(fmt.Sprint(err), "VerifyAddress"); n != 1 {
			t.Errorf("RoundTrip = %v, want an error that names VerifyAddress once", err)
		}
	})
}

func TestHTTPSKeepsProtocolsOfBase(t *testing.T) {
	withWeb(t, func(t *testing.T, w *web) {
		s := w.serveTLS("users")
		disabled := w.trusting(s)
		disabled.ForceAttemptHTTP2 = true
		disabled.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
		wantPost(t, w.client("discovery", disabled), "https://users/", "200 HTTP/1.1")

		// Without a TLS configuration, the system's CAs apply.
		wantPost(t, w.client("discovery", w.direct()), "https://users/", "tls: failed to verify")

		// Like http.DefaultTransport, this one has a Proxy function that chooses no proxy. It enables
		// HTTP/2 on its first use, which Transport.Clone does not preserve.
		implicit := &http.Transport{Proxy: http.ProxyURL(nil)}
		implicit.CloseIdleConnections()
		implicit.DialContext, implicit.TLSClientConfig.RootCAs = w.direct().DialContext, s.roots
		wantPost(t, w.client("discovery", implicit), "https://users/", "200 HTTP/2.0")

		// Transport.Clone copies this hook, although net/http has installed it.
		explicit := w.trusting(s)
		explicit.Protocols = new(http.Protocols)
		explicit.Protocols.SetHTTP2(true)
		explicit.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
		wantPost(t, w.client("discovery", explicit), "https://users/", "200 HTTP/2.0")

		// This hook leads to another transport's pool.
		owner := w.trusting(s)
		owner.ForceAttemptHTTP2 = true
		owner.CloseIdleConnections() // installs the hook
		hooked := w.trusting(s)
		hooked.TLSClientConfig, hooked.TLSNextProto = owner.TLSClientConfig, owner.TLSNextProto
		wantPost(t, w.client("discovery", hooked), "https://users/", "200 HTTP/2.0")
		wantPost(t, w.client("shard", hooked), "https://billing/", "valid for users, not billing")
		wantPost(t, &http.Client{Transport: owner}, "https://"+primaryAddr, "doesn't contain any IP")
	})
}

func TestHTTPSVerifiesNameIfBaseHasOwnHTTP2(t *testing.T) {
	configure := func(t *testing.T, base *http.Transport) {
		//nolint:staticcheck // applications still use it
		if _, err := http2.ConfigureTransports(base); err != nil {
			t.Fatal(err)
		}
	}
	for name, setUp := range map[string]func(*testing.T, *http.Transport){
		"xnet": configure,
		"xnet after the first use": func(t *testing.T, base *http.Transport) {
			base.CloseIdleConnections() // counts as its first use
			configure(t, base)
		},
		"hook": func(t *testing.T, base *http.Transport) {
			base.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{
				"h2": func(string, *tls.Conn) http.RoundTripper {
					t.Error("the hook of Base was called")
					return http.NewFileTransport(http.Dir(t.TempDir()))
				},
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWeb(t, func(t *testing.T, w *web) {
				s := w.serveTLS("billing", "10.0.0.1")
				base := w.trusting(s)
				setUp(t, base)
				// These requests leave idle connections that were verified for other names.
				wantPost(t, &http.Client{Transport: base}, "https://"+primaryAddr, "200")
				wantPost(t, w.client("shard", base), "https://billing/", "200 HTTP/2.0 billing")

				before := s.requests.Load()
				wantPost(t, w.client("discovery", base), "https://users/", "valid for billing, not users")
				wantPost(t, w.client("shard", base), "https://users/", "valid for billing, not users")
				if n := s.requests.Load() - before; n != 0 {
					t.Errorf("requests that reached the other service = %d, want 0", n)
				}
			})
		})
	}
}

func TestHTTP2ConnectionKeepsPingsOfBaseAndClosesWithClient(t *testing.T) {
	forEachStack(t, func(t *testing.T, w *web, stack string) {
		base := w.trusting(w.serveTLS("users"))
		base.ForceAttemptHTTP2 = true
		base.HTTP2 = &http.HTTP2Config{SendPingTimeout: time.Second}
		var writes atomic.Int32
		dial := base.DialContext
		base.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			return countingConn{conn, &writes}, err
		}
		writesWhileIdle := func() int32 {
			time.Sleep(time.Second)
			before := writes.Load()
			time.Sleep(3 * time.Second)
			return writes.Load() - before
		}

		client := w.client(stack, base)
		wantPost(t, client, "https://users/", "200 HTTP/2.0 users")
		if writesWhileIdle() == 0 {
			t.Error("writes to the idle connection = 0, want pings")
		}
		client.CloseIdleConnections()
		if n := writesWhileIdle(); n != 0 {
			t.Errorf("writes after CloseIdleConnections = %d, want 0", n)
		}
	})
}

type countingConn struct {
	net.Conn
	writes *atomic.Int32
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

type wrapper struct{ http.RoundTripper }

func TestHTTPSLeavesVerificationToBaseOnRequest(t *testing.T) {
	withWeb(t, func(t *testing.T, w *web) {
		s := w.serveTLS("10.0.0.1", "pool")
		named := w.trusting(s)
		named.TLSClientConfig.ServerName = "pool"
		for _, stack := range []string{"discovery", "shard"} {
			client := w.client(stack, named)
			wantPost(t, client, "https://users/", "200 HTTP/1.1 pool")
			client.CloseIdleConnections()
			s.wantOpen(t, "of Base after CloseIdleConnections", 0)
		}

		base := wrapper{w.trusting(s)}
		wantPost(t, w.client("shard", base), "https://10.9.9.9/", "200") // names no service
		sharded := &shard.Transport{Router: w.router, Key: constantKey, Base: base}
		for _, transport := range []http.RoundTripper{
			&discovery.Transport{Service: w.service, Base: base, VerifyAddress: true},
			&discovery.Transport{Service: w.service, Base: sharded, VerifyAddress: true},
			&shard.Transport{Router: w.router, Key: constantKey, VerifyAddress: true,
				Base: &fence.Transport{Held: w.lock, Base: base}},
		} {
			wantPost(t, &http.Client{Transport: transport}, "https://users/", "200")
		}
	})
}

func TestPlainHTTPAcceptsAnyBase(t *testing.T) {
	forEachStack(t, func(t *testing.T, w *web, stack string) {
		w.serve(primaryAddr, describe("primary"))
		wantPost(t, w.client(stack, wrapper{w.direct()}), "http://users/", "200 primary")
	})
}

type trackedBody struct {
	io.Reader
	closed bool
}

func (b *trackedBody) Close() error { b.closed = true; return nil }

func TestHTTPSFailsBeforeSendingIfBaseCannotVerifyName(t *testing.T) {
	forEachStack(t, func(t *testing.T, w *web, stack string) {
		s := w.serveTLS("users", "10.0.0.1")
		dialing, legacy, proxied := w.trusting(s), w.trusting(s), w.trusting(s)
		legacy.DialTLS = func(_, _ string) (net.Conn, error) { return nil, net.ErrClosed } //nolint:staticcheck // applications may still set it
		dialing.DialTLSContext = dialing.DialContext
		proxied.Proxy = http.ProxyURL(&url.URL{Scheme: "https", Host: primaryAddr})
		for name, base := range map[string]http.RoundTripper{
			"http2.Transport": new(http2.Transport), //nolint:staticcheck // applications still use it
			"wrapper":         wrapper{w.trusting(s)}, "DialTLSContext": dialing, "DialTLS": legacy,
			"HTTPS proxy": proxied,
		} {
			for _, method := range []string{http.MethodGet, http.MethodPost} {
				body, start := &trackedBody{Reader: strings.NewReader("secret")}, time.Now()
				r, _ := http.NewRequest(method, "https://users/", body)
				r.GetBody = func() (io.ReadCloser, error) {
					t.Errorf("%s: %s was retried", name, method)
					return http.NoBody, nil
				}
				_, err := w.client(stack, base).Transport.RoundTrip(r)
				if err == nil || !strings.Contains(err.Error(), "VerifyAddress") || time.Since(start) > 0 {
					t.Errorf("%s: %s = %v after %v, want an immediate error that names VerifyAddress",
						name, method, err, time.Since(start))
				}
				if !body.closed {
					t.Errorf("%s: %s left the request's body open", name, method)
				}
			}
		}
		if n := s.accepted.Load(); n != 0 {
			t.Errorf("connections = %d, want 0", n)
		}
	})
}

func TestHTTPSVerifiesServiceNameThroughProxy(t *testing.T) {
	withWeb(t, func(t *testing.T, w *web) {
		s := w.serveTLS("users")
		w.serve(proxyAddr, http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			server, err := w.net.Host("10.0.0.3").Dial(r.Context(), r.Host)
			if err != nil {
				t.Errorf("CONNECT %s: %v", r.Host, err)
				return
			}
			w.proxied.Add(1)
			client, _, _ := http.NewResponseController(rw).Hijack()
			defer client.Close()
			io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
			go func() { io.Copy(server, client); server.Close() }()
			io.Copy(client, server)
		}))
		base := w.trusting(s)
		base.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: proxyAddr})
		wantPost(t, w.client("discovery", base), "https://users/", "200 HTTP/1.1 users")
		wantPost(t, w.client("shard", base), "https://billing/", "valid for users, not billing")
		if n := w.proxied.Load(); n != 2 {
			t.Errorf("tunnels = %d, want 2", n)
		}
	})
}

func TestHTTPSVerifiesHostNameOfInstance(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		node := g.node("discovery")
		defer node.Leave()
		instance := discovery.Instance{Addr: "host.example:1"}
		registration, err := discovery.Register(t.Context(), node, "/services/users", instance)
		if err != nil {
			t.Fatal(err)
		}
		defer registration.Close()
		w := &web{t: t, net: simnet.New(1)}
		if w.service, err = discovery.Follow(t.Context(), node, "/services/users"); err != nil {
			t.Fatal(err)
		}
		defer w.service.Close()
		base := w.trusting(w.serveTLS("host.example"))
		base.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return w.net.Host("10.0.0.9").Dial(ctx, primaryAddr)
		}
		wantPost(t, w.client("discovery", wrapper{base}), "https://users/", "200 HTTP/1.1 host.example")
	})
}

func TestHTTPSConnectionsAreBoundedAndCloseWithTheirOwner(t *testing.T) {
	const maxPools = 64
	withWeb(t, func(t *testing.T, w *web) {
		s := w.serveTLS("users", "*.example")
		base := w.trusting(s)
		for range 3 {
			wantPost(t, w.client("discovery", base), "https://users/", "200")
		}
		s.wantOpen(t, "of three transports for one service", 1)
		w.service.Close()
		s.wantOpen(t, "after Watcher.Close", 0)

		for n := range maxPools + 3 {
			wantPost(t, w.client("shard", base), fmt.Sprintf("https://n%d.example/", n), "200")
		}
		s.wantOpen(t, "for many names", maxPools)
		w.router.Close()
		s.wantOpen(t, "after Router.Close", 0)
	})
}
