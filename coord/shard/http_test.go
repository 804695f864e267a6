package shard_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
)

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestTransportRetriesOnlyWhenSafe(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		primary, router := g.join("a", shard.Config{}), g.router()
		g.expect(router, "a:1")
		other := g.join("b", shard.Config{})
		key := func(r *http.Request) string { return r.URL.Path }
		serve := func(in *shard.Instance) roundTripper {
			return func(r *http.Request) (*http.Response, error) {
				w := httptest.NewRecorder()
				in.Middleware(key, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					grant, _ := shard.FromContext(r.Context())
					if body, _ := io.ReadAll(r.Body); string(body) != "body" ||
						r.URL.Host != "a:1" || grant.Token != router.Shard(0).Token {
						t.Errorf("request to %s with body %q and %+v, want the primary, the whole body and the current token",
							r.URL, body, grant)
					}
				})).ServeHTTP(w, r)
				return w.Result(), nil
			}
		}
		fail := func(op string) roundTripper {
			return func(r *http.Request) (*http.Response, error) {
				io.ReadAll(r.Body)
				return nil, &net.OpError{Op: op, Err: io.ErrUnexpectedEOF}
			}
		}
		forwarded := func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusMisdirectedRequest, Body: http.NoBody,
				Header: http.Header{shard.RejectedHeader: {"1"}}}, nil
		}
		for _, tc := range []struct {
			name, method string
			first        roundTripper
			streamed     bool
			attempts     int
			notPrimary   bool
		}{
			{"rejected", "POST", serve(other), false, 2, false},
			{"refused", "POST", fail("dial"), false, 2, false},
			{"broken GET", "GET", fail("read"), false, 2, false},
			{"broken POST", "POST", fail("read"), false, 1, false},
			{"another shard's rejection", "POST", forwarded, false, 1, false},
			{"rejected stream", "POST", serve(other), true, 1, true},
		} {
			attempts := 0
			transport := &shard.Transport{Router: router, Key: key,
				Base: roundTripper(func(r *http.Request) (*http.Response, error) {
					if attempts++; attempts == 1 {
						return tc.first(r)
					}
					return serve(primary)(r)
				})}
			r, _ := http.NewRequestWithContext(t.Context(), tc.method, "http://users/key",
				strings.NewReader("body"))
			if tc.streamed {
				r.GetBody = nil
			}
			_, err := transport.RoundTrip(r)
			if attempts != tc.attempts || attempts == 2 && err != nil ||
				errors.Is(err, shard.ErrNotPrimary) != tc.notPrimary {
				t.Errorf("%s: %d attempts with error %v, want %d attempts and ErrNotPrimary: %t", tc.name,
					attempts, err, tc.attempts, tc.notPrimary)
			}
		}
		primary.Close()
		other.Close()
		g.expect(router, ":1")
		if err := router.Do(t.Context(), "key", nil); !errors.Is(err, shard.ErrNotPrimary) {
			t.Errorf("Do without a primary = %v, want ErrNotPrimary", err)
		}
	})
}

// pipeTransport returns a transport to in-memory servers. Instance "b" always responds.
// Instance "a" hangs, except that it sends a late response for /late, and a late body for
// /body. If reachable is false, dials to "a" hang.
func pipeTransport(t *testing.T, router *shard.Router, reachable bool) *shard.Transport {
	serve := func(conn net.Conn, addr string) {
		defer conn.Close()
		r, err := http.ReadRequest(bufio.NewReader(conn))
		if err != nil {
			return
		}
		io.ReadAll(r.Body)
		const header = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n"
		switch {
		case addr == "b:1":
			io.WriteString(conn, header+"b")
		case r.URL.Path == "/late":
			for router.Shard(0).Primary.Name == "a" {
				<-time.After(100 * time.Millisecond)
			}
			io.WriteString(conn, header+"a")
		case r.URL.Path == "/body":
			io.WriteString(conn, header)
			<-time.After(time.Minute)
			io.WriteString(conn, "a")
		}
		io.ReadAll(conn)
	}
	dial := func(_ context.Context, _, addr string) (net.Conn, error) {
		if addr == "a:1" && !reachable {
			<-t.Context().Done()
			return nil, net.ErrClosed
		}
		client, server := net.Pipe()
		go serve(server, addr)
		return client, nil
	}
	return &shard.Transport{Router: router, Key: func(*http.Request) string { return "" },
		Base: &http.Transport{DialContext: dial}}
}

func fetch(ctx context.Context, transport *shard.Transport, method, path string) (string, error) {
	r, _ := http.NewRequestWithContext(ctx, method, "http://users"+path, strings.NewReader("x"))
	response, err := transport.RoundTrip(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

func TestTransportAbandonsUnresponsivePrimary(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		a, router := g.join("a", shard.Config{}), g.router()
		g.expect(router, "a:1")
		g.join("b", shard.Config{})
		var requests sync.WaitGroup
		for _, tc := range []struct {
			method, path string
			reachable    bool
			want         string
		}{
			{"GET", "/", true, "b"},
			{"POST", "/", false, "b"},
			{"POST", "/", true, ""},
			{"POST", "/late", true, "a"},
			{"GET", "/body", true, "a"},
		} {
			requests.Go(func() {
				got, err := fetch(t.Context(), pipeTransport(t, router, tc.reachable), tc.method,
					tc.path)
				if got != tc.want || (err == nil) != (got != "") ||
					errors.Is(err, shard.ErrNotPrimary) || errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%+v: got %q, %v", tc, got, err)
				}
			})
		}
		g.expect(router, "a:1")
		a.Close()
		requests.Wait()
	})
}

func TestTransportStopsAtDefaultOrCallerDeadline(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		g.join("a", shard.Config{})
		router := g.router()
		g.expect(router, "a:1")
		for _, reachable := range []bool{true, false} {
			for _, limit := range []time.Duration{30 * time.Second, time.Minute} {
				ctx, cancel := t.Context(), func() {}
				if limit == time.Minute {
					ctx, cancel = context.WithTimeout(ctx, limit)
				}
				start := time.Now()
				_, err := fetch(ctx, pipeTransport(t, router, reachable), "GET", "/")
				cancel()
				if !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != limit ||
					errors.Is(err, shard.ErrNotPrimary) == reachable ||
					strings.Count(err.Error(), "exceeded") != 1 ||
					strings.Contains(err.Error(), "\n") {
					t.Errorf("reachable %v, limit %v: after %v: %v, want one deadline error at the limit",
						reachable, limit,
						time.Since(start), err)
				}
			}
		}
	})
}

func TestTransportDoesNotRetryInvalidCertificate(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		g.join("a", shard.Config{})
		router := g.router()
		g.expect(router, "a:1")
		invalid, attempts := &tls.CertificateVerificationError{Err: errors.New("expired")}, 0
		transport := pipeTransport(t, router, true)
		transport.Base = roundTripper(func(*http.Request) (*http.Response, error) {
			attempts++
			return nil, invalid
		})
		if _, err := fetch(t.Context(), transport, "POST", "/"); !errors.Is(err, invalid) || attempts != 1 {
			t.Errorf("POST = %v after %d attempts, want the certificate's error after 1", err, attempts)
		}
	})
}

func TestTransportReportsMissingAddr(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		node := g.node("a")
		defer node.Leave()
		instance, err := shard.Join(t.Context(), node, path, shard.Config{Spec: g.spec})
		if err != nil {
			t.Fatal(err)
		}
		defer instance.Close()
		_, err = fetch(t.Context(), pipeTransport(t, g.router(), true), "GET", "/")
		if err == nil || !strings.Contains(err.Error(), "set shard.Config.Addr") {
			t.Errorf("error = %v, want advice to set Config.Addr", err)
		}
	})
}
