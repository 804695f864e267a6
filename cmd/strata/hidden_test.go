package main

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

func TestListingsSkipProtectedZnodes(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	alice := loginArgs(t, "alice")
	for _, args := range []string{
		`set /services/api/a {"addr":"192.0.2.1:80"}`, "set /services/vault 1" + alice,
		"set /locks/shared 1", "set /locks/vault 1",
		"set /locks/vault2/nested 1", "acl set /locks/vault2 auth::ra world:anyone:c" + alice,
		"acl set /locks auth::a world:anyone:cdrwa" + alice,
	} {
		expectCommand(t, args, 0, "")
	}
	client, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	session, err := client.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	private := []tiers.ACL{{Perms: tiers.PermAll, Who: config.Digest("alice", "secret")}}
	for path, acl := range map[string][]tiers.ACL{
		"/locks/shared/vault__lock__0000000001": private,
		"/locks/shared/x__lock__0000000002":     tiers.OpenACL,
		"/locks/vault/x__lock__0000000001":      private,
		// These count once, as their unreadable ancestor.
		"/locks/vault2/x__lock__0000000001":        tiers.OpenACL,
		"/locks/vault2/x__lock__0000000002":        private,
		"/locks/vault2/nested/x__lock__0000000001": tiers.OpenACL,
		"/locks/vault2/nested/x__lock__0000000002": private,
	} {
		_, err := tiers.Do(t.Context(), session.Tier(), tiers.Txn{Session: session.ID(),
			Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: path, Mode: tiers.Ephemeral, ACL: acl}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	expectCommand(t, "services -o json", 0, `{"services":["api"],"hidden":1}`)
	expectCommand(t, "services -o json"+alice, 0, `{"services":["api","vault"]}`)

	addrs, stop := startAgent(t, "--members", m.addrs["members"])
	defer stop()
	for role, addr := range map[string]string{"member": m.addrs["admin"], "agent": addrs["admin"]} {
		for path, wants := range map[string][]string{
			"http_sd":                      {"192.0.2.1:80", "Strata-Hidden: 1"},
			"services?counts=true":         {`["api","vault"]`, `"error":`, `"hidden":1`},
			"locks":                        {`"holders":[]`, `"waiting_count":1`, `"hidden":3`},
			"tree/find?below=/services":    {"/services/api/a", `"hidden":1`},
			"tree?path=/locks&like=shared": {`{"scheme":"digest","id":"alice:x","perms":"a"}`},
		} {
			resp, err := http.Get("http://" + addr + "/v1/" + path)
			if err != nil {
				t.Fatal(err)
			}
			var got strings.Builder
			resp.Header.Write(&got)
			io.Copy(&got, resp.Body)
			resp.Body.Close()
			// Only the list of service names mentions an unreadable znode.
			leaks := strings.Contains(got.String(), "vault") && !strings.HasPrefix(path, "services")
			for _, want := range wants {
				if !strings.Contains(got.String(), want) || leaks {
					t.Errorf("%s: /v1/%s: want %s and no vault, got\n%s", role, path, want, &got)
				}
			}
		}
	}
}
