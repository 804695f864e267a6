package main

import (
	"net/http"
	"path/filepath"
	"testing"
)

// Only an authenticated user with the role "change" may drain an instance or set the policy of a
// service whose ACL forbids it.
func TestOverridingServiceACLOverHTTPRequiresChangeRole(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users.yaml")
	write(t, users, "alice: {role: change, token: a-token-of-alice}\n"+
		"app: {role: register, token: a-token-of-the-app}\n")
	type request struct {
		token string
		want  int
	}
	for name, c := range map[string]struct {
		flags    []string
		requests []request
	}{
		"without users": {nil, []request{{"", http.StatusForbidden}}},
		"with users": {[]string{"--admin-users", users}, []request{
			{"a-token-of-the-app", http.StatusForbidden}, {"a-token-of-alice", http.StatusOK},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			m := startMember(t, "one", t.TempDir(), c.flags...)
			for _, args := range [][]string{
				{"set", "/services/api/a", `{"addr":"a:1"}`},
				{"acl", "set", "/services/api/a", "world:anyone:r"},
				{"acl", "set", "/services/api", "world:anyone:r"},
			} {
				code, _, errs := runWithStdin("", append(args, "--members", m.addrs["members"])...)
				if code != 0 {
					t.Fatalf("%q: %s", args, errs)
				}
			}
			for _, r := range c.requests {
				for _, path := range []string{"a/drain", "-/policy?policy=fail-closed"} {
					req, err := http.NewRequestWithContext(t.Context(), http.MethodPut,
						"http://"+m.addrs["admin"]+"/v1/services/api/"+path, nil)
					if err != nil {
						t.Fatal(err)
					}
					if r.token != "" {
						req.Header.Set("Authorization", "Bearer "+r.token)
					}
					resp, err := http.DefaultClient.Do(req)
					if err != nil {
						t.Fatal(err)
					}
					resp.Body.Close()
					if resp.StatusCode != r.want {
						t.Errorf("%s with token %q: %s, want %d", path, r.token, resp.Status,
							r.want)
					}
				}
			}
		})
	}
}
