package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/testkit/polltest"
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

func TestListingsShowGrantedPrefixBelowUnreadableAncestors(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	client, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	session, err := client.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	granted := []tiers.ACL{{Perms: tiers.PermAll &^ tiers.PermAdmin, Who: tiers.Anyone}}
	for _, dir := range []string{
		"/locks/red/job", "/locks/red/db/shard-coordinator", "/jobs/red/db/shard-coordinator",
		"/locks/vault/open", "/locks/vault/unreadable", "/locks/public/job",
	} {
		expectCommand(t, "set "+dir+" 1", 0, "")
		_, err := tiers.Do(t.Context(), session.Tier(), tiers.Txn{Session: session.ID(), Ops: []tiers.Op{{
			Kind: tiers.OpCreate, Path: dir + "/x__lock__0000000001", Mode: tiers.Ephemeral, ACL: granted,
		}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{"/services/red", "/services/red/api", "/services/red/vault"} {
		expectCommand(t, "set "+dir+`/192.0.2.1:80 {"addr":"192.0.2.1:80"}`, 0, "")
	}
	for _, path := range []string{"/locks/red", "/jobs/red"} {
		expectCommand(t, "acl set "+path+" world:anyone:cdrw", 0, "")
	}
	expectCommand(t, "acl set /locks/public world:anyone:r", 0, "")
	for _, path := range []string{
		"/locks/vault/unreadable", "/locks/vault", "/locks", "/jobs", "/services/red/vault", "/services", "/",
	} {
		expectCommand(t, "acl set "+path+" auth::cdrwa"+loginArgs(t, "alice"), 0, "")
	}

	expectCommand(t, "services", 1, "--below")
	expectCommand(t, "services api --below red", 1, "omit either")
	expectCommand(t, "services --below /services//x", 1, "--below: invalid")
	expectCommand(t, "services --below vault", 0, "no services")
	expectCommand(t, "services --below red/vault", 1, "denied")
	for _, prefix := range []string{"red", "/services/red/"} {
		expectCommand(t, "services -o json --below "+prefix, 0, `{"services":["red","red/api"],"hidden":1}`)
	}

	// The member scans for groups in the background, and reuses a result for a second.
	polltest.Until(t, "the member has found the groups", 50*time.Millisecond, time.Minute, func() bool {
		resp, err := http.Get("http://" + m.addrs["admin"] + "/v1/shards?below=/jobs/red")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return strings.Contains(string(body), "/jobs/red/db")
	})

	addrs, stop := startAgent(t, "--members", m.addrs["members"])
	defer stop()
	for role, addr := range map[string]string{"member": m.addrs["admin"], "agent": addrs["admin"]} {
		// Commands would send the member's local token, which bypasses ACLs.
		for _, c := range []struct{ target, want, omitted string }{
			{"locks", `"count":0`, "x__lock__"},
			{"locks?like=/locks/pub", `"count":0`, "public"},
			{"locks?like=/locks/public", "/locks/public/job", "vault"},
			{"locks?like=/locks/vault/open/", `"count":1`, "unreadable"},
			{"locks?like=/locks/vault/unreadable/", `"count":0`, "x__lock__"},
			{"locks?like=/locks/red/", "/locks/red/job", `"hidden"`},
			{"locks?like=/locks/red/", `"count":2`, `"count":2,"note"`}, // an agent's coverage has its own note
			{"shards?below=/locks/red", "/locks/red/db", `"hidden"`},
			{"locks?like=/locks/red/", "/locks/red/job", "/jobs"},
			{"locks?like=/jobs/red/", "/jobs/red/db", "/locks/red"},
			{"locks?like=/locks/vault/", `"count":0`, "x__lock__"},
			{"shards", `"groups":[]`, "/locks/red"},
			{"shards?below=/jobs/red&health=true", "/jobs/red/db", "/locks"},
			{"shards?below=/locks/re", `"groups":[]`, "/locks/red"},
		} {
			resp, err := http.Get("http://" + addr + "/v1/" + c.target)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if got := string(body); !strings.Contains(got, c.want) || strings.Contains(got, c.omitted) {
				t.Errorf("%s: /v1/%s = %s, want %s and no %s", role, c.target, got, c.want, c.omitted)
			}
		}
		shards := "shards --admin http://" + addr + " --below "
		expectCommand(t, shards+"/jobs/red/ -o json", 0, `"/jobs/red/db"`)
		expectCommand(t, shards+"/jobs/blue", 0, "no shard groups")
		expectCommand(t, shards+"red", 1, `below="red"`)
		expectCommand(t, shards+"/jobs /jobs/red/db", 1, "omit either")
	}
}
