package admin_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestLongPollIsAuthorizedAgainBeforeItsResponse(t *testing.T) {
	const token, secret = "token-of-16-letters", "hunter2"
	const value, service = "/v1/config/value?index=1", "/v1/services/api?index=1"
	for _, c := range []struct {
		name, target string
		after        admin.User
		want         int
	}{
		{"unchanged", value, admin.User{Role: admin.Changes, Token: token}, 200},
		{"token replaced", value, admin.User{Role: admin.Changes, Token: "another"}, 401},
		{"role too low", value, admin.User{Role: admin.Reads, Token: token}, 403},
		{"identity lost", value, admin.User{Role: admin.BacksUp, Token: token}, 403},
		{"limit trial", "/v1/limits/trial", admin.User{Role: admin.Changes, Token: "another"}, 401},
		{"service", service, admin.User{Role: admin.Changes, Token: "another"}, 401},
	} {
		t.Run(c.name, func(t *testing.T) {
			user := admin.User{Name: "ann", Role: admin.Changes, Token: token}
			poll := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				user = c.after
				httpjson.Stream(w, r, httpjson.Body{
					Size: int64(len(secret)), Header: http.Header{"Etag": {secret}},
					Write: func(w io.Writer) error { _, err := io.WriteString(w, secret); return err },
				})
			})
			s := listen(t, admin.FakeHandlerWith(t, admin.Config{Status: leaderStatus,
				Access: &admin.Access{
					Users: func() []admin.User { return []admin.User{user} },
					Identities: func(u admin.User) []tiers.Identity {
						return []tiers.Identity{{Scheme: "x509", ID: u.Role.String()}}
					},
				}}, poll))

			r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+c.target, nil)
			r.Header.Set("Authorization", "Bearer "+token)
			response, err := s.Client().Do(r)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			if err != nil || response.StatusCode != c.want {
				t.Errorf("response = %d %s, %v, want status %d", response.StatusCode, body, err, c.want)
			}
			sent := string(body) + response.Header.Get("ETag")
			if strings.Contains(sent, secret) != (c.want == http.StatusOK) {
				t.Errorf("body and ETag = %q, want the data only with status 200", sent)
			}
		})
	}
}

func TestStreamIsAuthorizedAgainWhenUsersChange(t *testing.T) {
	const token = "token-of-16-letters"
	ann := admin.User{Name: "ann", Role: admin.Changes, Token: token}
	bob := admin.User{Name: "bob", Role: admin.Reads, Token: "another"}
	for _, c := range []struct {
		name  string
		after []admin.User
		busy  bool // an event directly follows the change
		want  string
		took  time.Duration
	}{
		{"another user added", []admin.User{ann, bob}, true, "early late", time.Minute},
		{"removed", []admin.User{bob}, true, "early", 0},
		{"removed while idle", []admin.User{bob}, false, "early", time.Second},
		{"identity lost", []admin.User{{Name: "ann", Role: admin.Reads, Token: token}}, true, "early", 0},
	} {
		for target, accept := range map[string]string{
			"/v1/services/api": "text/event-stream", "/v1/traffic/requests": "*/*",
		} {
			t.Run(c.name+target, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					var users atomic.Pointer[[]admin.User]
					users.Store(&[]admin.User{ann})
					stream := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						io.WriteString(w, "early")
						synctest.Wait() // for the stream's first check
						users.Store(&c.after)
						if c.busy {
							if _, err := io.WriteString(w, " late"); err != nil {
								return
							}
						}
						retry.Sleep(r.Context(), time.Minute)
					})
					h := admin.FakeHandlerWith(t, admin.Config{Status: leaderStatus,
						Access: &admin.Access{
							Users: func() []admin.User { return *users.Load() },
							Identities: func(u admin.User) []tiers.Identity {
								return []tiers.Identity{{Scheme: "x509", ID: u.Role.String()}}
							},
						}}, stream)

					r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://one"+target, nil)
					r.Header.Set("Authorization", "Bearer "+token)
					r.Header.Set("Accept", accept)
					w, began := httptest.NewRecorder(), time.Now()
					h.ServeHTTP(w, r)
					if w.Body.String() != c.want {
						t.Errorf("stream = %q, want %q", w.Body, c.want)
					}
					if took := time.Since(began); took != c.took {
						t.Errorf("the stream ended after %v, want %v", took, c.took)
					}
				})
			})
		}
	}
}

func TestIdleStreamsShareTheCheckOfUsers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const streams, seconds = 20, 10
		var checks atomic.Int64
		h := admin.FakeHandlerWith(t, admin.Config{Status: leaderStatus,
			Access: &admin.Access{Users: func() []admin.User {
				checks.Add(1)
				return []admin.User{{Name: "ann", Role: admin.Reads, Token: "token-of-16-letters"}}
			}}}, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		for range streams {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://one/v1/services/api", nil)
			r.Header.Set("Authorization", "Bearer token-of-16-letters")
			r.Header.Set("Accept", "text/event-stream")
			go h.ServeHTTP(httptest.NewRecorder(), r)
			synctest.Wait()
		}

		checks.Store(0)
		<-time.After(seconds*time.Second + time.Millisecond)
		if got := checks.Load(); got != seconds {
			t.Errorf("checks of the users = %d, want %d", got, seconds)
		}
	})
}
