package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

func TestNewInstallationRequiresPasswordsFromAgents(t *testing.T) {
	t.Parallel()
	ca := t.TempDir()
	expectCommand(t, "ca --dir "+ca+" --member one=127.0.0.1 --agent web", 0, "")
	for flags, trustsHashes := range map[string]bool{
		"--tls-dir CA/one":                                               false,
		"--tls-dir CA/one --trust-login-hashes":                          true,
		"--key-file CA/one/strata.key --member-tls-cert CA/one/cert.pem": true,
	} {
		dir := t.TempDir()
		m := startMember(t, "one", dir, strings.Fields(strings.ReplaceAll(flags, "CA", ca))...)
		web := " --members " + m.addrs["members"] + " --member-tls-cert " + ca + "/web/cert.pem"
		expectCommand(t, "set /mine 7"+web+loginArgs(t, "bob"), 0, "")
		expectCommand(t, "get /mine"+web+loginArgs(t, "bob"), 0, "7")
		status := expectCommand(t, "status --admin "+m.addrs["admin"], 0, "")
		if got := strings.Contains(status, "--trust-login-hashes=false"); got != trustsHashes {
			t.Errorf("%s: status = %q, want a warning: %v", flags, status, trustsHashes)
		}

		a, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]},
			TLS: agent.TLS{Cert: ca + "/web/cert.pem", Key: ca + "/web/key.pem", CA: ca + "/web/ca.pem"}})
		if err != nil {
			t.Fatal(err)
		}
		bob := config.Digest("bob", "secret")
		q := tiers.Query{Path: "/mine", Want: tiers.WantData, Caller: []tiers.Identity{bob}}
		if _, err := a.Tier().Read(t.Context(), q); errors.Is(err, tiers.ErrNoAuth) == trustsHashes {
			t.Errorf("%s: read with only the hash = %v, want success: %v", flags, err, trustsHashes)
		}
		a.Login(bob, "secret")
		if _, err := a.Tier().Read(t.Context(), q); err != nil {
			t.Errorf("%s: read after Login: %v", flags, err)
		}
		a.Close()

		addrs, stop := startAgent(t, strings.Fields(web)...)
		client, _, err := zk.Connect([]string{addrs["clients"]}, 30*time.Second, zk.WithLogInfo(false))
		if err != nil {
			t.Fatal(err)
		}
		if err := client.AddAuth("digest", []byte("bob:secret")); err != nil {
			t.Errorf("%s: addauth at an agent: %v", flags, err)
		}
		if data, _, err := client.Get("/mine"); err != nil || string(data) != "7" {
			t.Errorf("%s: get at an agent = %q, %v; want 7", flags, data, err)
		}
		client.Close()
		stop()
		m.stop()
	}
}
