package shard_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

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
						r.URL.Host != "a" || grant.Token != router.Shard(0).Token {
						t.Errorf("request to %s with body %q and %+v", r.URL, body, grant)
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
				t.Errorf("%s: %d attempts, error %v", tc.name, attempts, err)
			}
		}
		primary.Close()
		other.Close()
		g.expect(router, ":1")
		if err := router.Do(t.Context(), "key", nil); !errors.Is(err, shard.ErrNotPrimary) {
			t.Errorf("Do without a primary = %v", err)
		}
	})
}
