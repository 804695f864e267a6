//go:build integration || long

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// pipeWith returns the name of a pipe that contains text.
func pipeWith(t *testing.T, text string) string {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	defer w.Close()
	if _, err := w.WriteString(text); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("/proc/self/fd/%d", r.Fd())
}

func TestCredentialsAreReadFromPipes(t *testing.T) {
	const token = "0123456789abcdef"
	dir := t.TempDir()
	pipeOf := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return pipeWith(t, string(b))
	}
	expectCommand(t, "ca --dir "+dir+" --member one=127.0.0.1 --agent web", 0, "")
	expectCommand(t, "ca --member two --dir "+t.TempDir()+" --key-file "+pipeOf("one/strata.key"),
		0, "")
	m := startMember(t, "one", t.TempDir(), "--tls-dir", dir+"/one",
		"--key-file", pipeOf("one/strata.key"), "--super-user", "x509:CN=web",
		"--agent-tokens", pipeWith(t, "batch: "+token),
		"--admin-users", pipeWith(t, "alice: {role: read, token: "+token+"}"))
	members, https := " --members "+m.addrs["members"], " --admin https://"+m.addrs["admin"]
	for _, line := range []string{
		"set /a 1" + members + " --login " + pipeWith(t, "bob:secret\n") +
			" --member-token-file " + pipeWith(t, token) + " --member-tls-ca " + pipeOf("web/ca.pem"),
		"get /a" + members + " --member-tls-cert " + pipeOf("web/cert.pem") +
			" --member-tls-key " + pipeOf("web/key.pem") + " --member-tls-ca " + pipeOf("web/ca.pem"),
		"status" + https + " --admin-token-file " + pipeWith(t, token) +
			" --admin-ca " + pipeOf("web/ca.pem"),
		"status" + https + " --admin-cert " + pipeOf("web/cert.pem") +
			" --admin-key " + pipeOf("web/key.pem") + " --admin-ca " + pipeOf("web/ca.pem"),
	} {
		expectCommand(t, line, 0, "")
	}
}

func TestLoginFlagReadsCredentialsFromStdin(t *testing.T) {
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	expectCommand(t, "set /mine 7"+loginArgs(t, "bob"), 0, "")
	defer func(stdin *os.File) { os.Stdin = stdin }(os.Stdin)
	for _, c := range []struct {
		args []string
		code int
	}{
		{[]string{"set", "/mine", "-", "--login", "-"}, 1}, // must not store an empty value
		{[]string{"get", "/mine", "--login", "-"}, 0},
		{[]string{"get", "/mine", "--login", "/dev/stdin"}, 0},
	} {
		stdin, err := os.Open(pipeWith(t, "bob:secret\n"))
		if err != nil {
			t.Fatal(err)
		}
		defer stdin.Close()
		os.Stdin = stdin
		if code, out, errs := runStrata(c.args...); code != c.code || code == 0 && out != "7" {
			t.Errorf("%q: exit code %d, output %q %q, want %d", c.args, code, out, errs, c.code)
		}
	}
}

func TestTimeoutInterruptsCredentialPipe(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("STRATA_ADMIN", m.addrs["admin"])
	for _, line := range []string{"get / --login", "services --login", "get / --member-token-file",
		"members --admin-token-file", "members --admin-ca"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		watchdog := time.AfterFunc(5*time.Second, func() { w.Close() })
		code, _, errs := runStrata(splitCommand(
			fmt.Sprintf("%s /proc/self/fd/%d --timeout 300ms", line, r.Fd()))...)
		if !watchdog.Stop() || code != 1 || !strings.Contains(errs, "timed out after 300ms") {
			t.Errorf("%s: exit code %d, %q, want a timeout while the pipe is open", line, code, errs)
		}
		w.Close()
		// Keep the pipe open until the abandoned read has finished with it.
		expectCommand(t, "get / --login "+pipeWith(t, "bob:secret"), 0, "")
		r.Close()
	}
}

func TestTimeoutInterruptsStandardInput(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("STRATA_ADMIN", m.addrs["admin"])
	defer func(stdin *os.File) { os.Stdin = stdin }(os.Stdin)
	for _, line := range []string{"set /a -", "config set /config/a -", "restore - --yes"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		os.Stdin = r
		watchdog := time.AfterFunc(20*time.Second, func() { w.Close() })
		code, _, errs := runStrata(splitCommand(line + " --timeout 300ms")...)
		if !watchdog.Stop() || code != 1 || !strings.Contains(errs, "timed out after 300ms") {
			t.Errorf("%s: exit code %d, %q, want a timeout while the pipe is open", line, code, errs)
		}
		w.Close()
		r.Close()
	}
}

func TestServersSyncFilesListedInPipedConfiguration(t *testing.T) {
	memberFile, agentFile := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "a")
	m := startMember(t, "one", t.TempDir(), "--config", pipeWith(t, "sync: /a="+memberFile))
	agent, stop := startAgent(t, "--members", m.addrs["members"],
		"--config", pipeWith(t, "sync: /a="+agentFile))
	defer stop()

	expectCommand(t, "status -o json --admin "+m.addrs["admin"], 0, memberFile)
	expectCommand(t, "status -o json --admin "+agent["admin"], 0, agentFile)
}

func TestRestoreReadsBackupFromPipe(t *testing.T) {
	t.Setenv("STRATA_ADMIN", startMember(t, "one", t.TempDir()).addrs["admin"])
	code, backup, errs := runStrata("backup", "-")
	if code != 0 {
		t.Fatalf("backup: exit %d, %s", code, errs)
	}

	expectCommand(t, "restore "+pipeWith(t, backup), 1, ": taken ")
	expectCommand(t, "restore --yes "+pipeWith(t, backup[:len(backup)-1]), 1, "not a valid Strata backup")
	expectCommand(t, "restore --yes "+pipeWith(t, backup), 0, "restored ")
}
