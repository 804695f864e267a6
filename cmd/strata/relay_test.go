package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/admin"
)

// An agent serves another one, and commands, with all TLS that members want.
func TestRelay(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	if code, _, stderr := strata("ca", "--dir", dir, "--member", "one", "--agent",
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
	if out, code := ask("status", "--admin", relay["admin"]); !strings.Contains(out,
		", 1 agents\n") {
		t.Errorf("status: exit %d\n%s", code, out)
	}
	if code, _, stderr := command("", append([]string{"set", "/config/a", "1"},
		web...)...); code != 0 {
		t.Fatal(stderr)
	}
	if code, out, stderr := command("", append([]string{"get", "/config/a"},
		web...)...); out != "1" {
		t.Errorf("exit %d, %q, %s", code, out, stderr)
	}
	strataFails(t, []string{"this relay accepts agents only over TLS", "--member-tls-cert"},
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
		strataFails(t, c.words, append([]string{
			"agent", "--members", m.addrs["members"], "--zk-listen", "", "--admin-listen", "",
		}, c.args...)...)
	}

	// Without a member, the relay answers from its memory, once that has what was written.
	for begun := time.Now(); ; <-time.After(100 * time.Millisecond) {
		var s struct{ Status admin.Status }
		out, _ := ask("status", "--admin", relay["admin"], "-o", "json")
		if err := json.Unmarshal([]byte(out), &s); err != nil {
			t.Fatal(err, out)
		}
		age := s.Status.StalenessMS
		if age != nil && time.Duration(*age+1)*time.Millisecond < time.Since(begun) {
			break
		}
	}
	m.stop()
	if code, out, stderr := command("", append([]string{"get", "/config/a"},
		web...)...); out != "1" {
		t.Errorf("exit %d, %q, %s", code, out, stderr)
	}
	strataFails(t, []string{"the relay reaches no member now"},
		append([]string{"set", "/config/a", "2"}, web...)...)
}
