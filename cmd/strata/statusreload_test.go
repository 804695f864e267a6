package main

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestStatusWarnsOfEveryFileThatFailedToReload(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one=127.0.0.1 --member zk=127.0.0.1 --agent web", 0, "")
	write(t, "admins.yaml", "alice: {role: read, token: token-of-the-user-alice}\n")
	write(t, "sasl.yaml", "bob: secret\n")
	write(t, "agents.yaml", "batch: token-of-the-agent-batch\n")
	write(t, "strata.yaml", "log-level: error\n")
	m := startMember(t, "one", t.TempDir(), splitCommand(`--config strata.yaml --tls-dir one
		--admin-users admins.yaml --sasl-users sasl.yaml --agent-tokens agents.yaml
		--zk-tls-listen 127.0.0.1:0 --tls-cert zk/cert.pem --tls-key zk/key.pem`)...)
	agent, stop := startAgent(t, "--members", m.addrs["members"], "--member-tls-cert", "web/cert.pem")
	defer stop()
	memberFiles := []string{
		"one/cert.pem", "zk/cert.pem", "admins.yaml", "sasl.yaml", "agents.yaml", "strata.yaml",
	}
	processes := map[string][]string{m.addrs["admin"]: memberFiles, agent["admin"]: {"web/cert.pem"}}
	awaitWarnings := func(want bool) {
		t.Helper()
		for addr, files := range processes {
			for _, file := range files {
				polltest.Until(t, "the warning about "+file+" changes", 50*time.Millisecond, 20*time.Second,
					func() bool {
						out := expectCommand(t, "status --admin "+addr, 0, "")
						return regexp.MustCompile(`warning +failed to reload .*`+file).MatchString(filepath.ToSlash(out)) == want
					})
			}
			if code, text := httpStatus(t, http.DefaultClient, "GET", "http://"+addr+"/readyz", "",
				""); code != http.StatusOK {
				t.Errorf("/readyz = %d %s, want 200", code, text)
			}
		}
	}

	valid := make(map[string]string)
	for _, file := range append(memberFiles, "web/cert.pem") {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		valid[file] = string(b)
		write(t, file, "{truncated")
	}
	awaitWarnings(true)
	for file, text := range valid {
		write(t, file, text)
	}
	awaitWarnings(false)
}
