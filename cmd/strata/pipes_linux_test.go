package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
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

func TestLoginFromStandardInput(t *testing.T) {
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
		if code, out, errs := strata(c.args...); code != c.code || code == 0 && out != "7" {
			t.Errorf("%q: exit code %d, output %q %q, want %d", c.args, code, out, errs, c.code)
		}
	}
}
