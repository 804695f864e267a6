//go:build integration || long

package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/admin"
)

func TestRelayServesAgentsAndCommandsOverTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	if code, _, stderr := runStrata("ca", "--dir", dir, "--member", "one", "--agent",
		"relay=127.0.0.1",
		"--agent", "web"); code != 0 {
		t.Fatal(stderr)
	}
	m := startMember(t, "one", t.TempDir(), "--member-tls-cert", file("one/cert.pem"), "--key-file",
		file("one/strata.key"))
	relay, stop := startAgent(t, "--members", m.addrs["members"], "--listen", "127.0.0.1:0",
		"--mirror", "/config", "--member-tls-cert", file("relay/cert.pem"))
	defer stop()
	web := []string{"--members", relay["agents"], "--member-tls-cert", file("web/cert.pem")}
	_, stop = startAgent(t, web...)
	defer stop()
	if out, code := runCombined("status", "--admin", relay["admin"]); !strings.Contains(out,
		", 1 agents\n") {
		t.Errorf("status of the relay: exit %d, want one agent:\n%s", code, out)
	}
	if code, _, stderr := runWithStdin("", append([]string{"set", "/config/a", "1"},
		web...)...); code != 0 {
		t.Fatal(stderr)
	}
	if code, out, stderr := runWithStdin("", append([]string{"get", "/config/a"},
		web...)...); out != "1" {
		t.Errorf(`get through the relay: exit %d, %q, %s, want "1"`, code, out, stderr)
	}
	expectFailure(t, []string{"this relay accepts agents only over TLS", "--member-tls-cert"},
		"get", "/config/a", "--members", relay["agents"])

	for _, c := range []struct{ args, words []string }{
		{[]string{"--listen", "0.0.0.0:0"}, []string{"--listen 0.0.0.0:0", "TLS is not configured",
			"--member-tls-cert"}},
		{[]string{"--listen", "there"}, []string{`--listen "there"`, "HOST:PORT"}},
		{
			[]string{"--listen", relay["agents"], "--member-tls-cert", file("relay/cert.pem")},
			[]string{"--listen " + relay["agents"], "in use"},
		},
		{
			[]string{"--listen", "127.0.0.1:0", "--member-tls-cert", file("web/cert.pem")},
			[]string{"CN=web", "--agent NAME=HOST"},
		},
	} {
		expectFailure(t, c.words, append([]string{
			"agent", "--members", m.addrs["members"], "--zk-listen", "", "--admin-listen", "",
		}, c.args...)...)
	}

	// Wait until the relay's cache has the write. It then serves the value without a member.
	for begun := time.Now(); ; <-time.After(100 * time.Millisecond) {
		var s struct{ Status admin.Status }
		out, _ := runCombined("status", "--admin", relay["admin"], "-o", "json")
		if err := json.Unmarshal([]byte(out), &s); err != nil {
			t.Fatal(err, out)
		}
		age := s.Status.StalenessMS
		if age != nil && time.Duration(*age+1)*time.Millisecond < time.Since(begun) {
			break
		}
	}
	m.stop()
	if code, out, stderr := runWithStdin("", append([]string{"get", "/config/a"},
		web...)...); out != "1" {
		t.Errorf(`get without a member: exit %d, %q, %s, want "1"`, code, out, stderr)
	}
	expectFailure(t, []string{"the relay reaches no member now"},
		append([]string{"set", "/config/a", "2"}, web...)...)
}
