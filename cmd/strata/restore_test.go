package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestRestoreCommand(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	m := startMember(t, "one", dir)
	file := filepath.Join(t.TempDir(), "b")
	if code, _, stderr := strata("backup", file, "--admin", m.addrs["admin"]); code != 0 {
		t.Fatal(stderr)
	}
	strataFailsAtEnd(t, "--yes", "restore", file, "--admin", m.addrs["admin"])
	code, stdout, stderr := strata("restore", file, "--admin", m.addrs["admin"], "--yes")
	if code != 0 || !strings.Contains(stdout, "restored 4 znodes") {
		t.Fatal(code, stdout, stderr)
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	broken := filepath.Join(t.TempDir(), "broken")
	raw[len(raw)-1] ^= 1
	if err := os.WriteFile(broken, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	strataFails(t, []string{"checksum", "take another"}, "restore", broken, "--admin",
		m.addrs["admin"], "--yes")
	strataFails(t, []string{"in use"}, "restore", file, "--data-dir", dir, "--name", "one")
	m.stop()
	strataFails(t, []string{"not empty", "restore into"}, "restore", file, "--data-dir", dir,
		"--name", "one")

	fresh := filepath.Join(t.TempDir(), "new")
	strataFails(t, []string{"checksum"}, "restore", broken, "--data-dir", fresh, "--name", "two")
	code, stdout, stderr = strata("restore", file, "--data-dir", fresh, "--name", "two",
		"--bind", "127.0.0.1:0")
	if code != 0 || !strings.Contains(stdout, "strata serve --name two --data-dir "+fresh) {
		t.Fatal(code, stdout, stderr)
	}
	startMember(t, "two", fresh)
}

// garbage is a long text, and counts what was taken of it.
type garbage struct{ taken atomic.Int64 }

const longGarbage = 256 << 20

func (g *garbage) Read(b []byte) (int, error) {
	if g.taken.Load() >= longGarbage {
		return 0, io.EOF
	}
	for i := range b {
		b[i] = byte('a' + i%26)
	}
	g.taken.Add(int64(len(b)))
	return len(b), nil
}

// What is no backup is refused at its first bytes, however long it is.
func TestGarbageIsNotStored(t *testing.T) {
	m := startMember(t, "one", filepath.Join(t.TempDir(), "d"))
	var sent garbage
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		"http://"+m.addrs["admin"]+"/v1/restore", &sent)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Strata-Confirm", "restore")
	// else the connection was cut while it was sent
	if a, err := http.DefaultClient.Do(r); err == nil {
		a.Body.Close()
		if a.StatusCode != http.StatusBadRequest {
			t.Error(a.Status)
		}
	}
	if n := sent.taken.Load(); n >= longGarbage {
		t.Errorf("all of it was taken, %d bytes", n)
	}
}

// strataFailsAtEnd wants an error with this word; lines of another kind may be before it.
func strataFailsAtEnd(t *testing.T, word string, args ...string) {
	t.Helper()
	code, _, stderr := strata(args...)
	lines := strings.Split(strings.TrimSpace(stderr), "\n")
	if last := lines[len(lines)-1]; code != 1 || !strings.HasPrefix(last, "strata: ") ||
		!strings.Contains(last, word) {
		t.Errorf("%v: exit code %d: %q", args, code, stderr)
	}
}

func TestRecoverCommand(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	m := startMember(t, "one", dir)
	strataFails(t, []string{"in use", "stop it"}, "recover", "--data-dir", dir, "--dry-run")
	m.stop()
	strataFails(t, []string{"--data-dir"}, "recover")
	strataFails(t, []string{"never belonged"}, "recover", "--data-dir",
		filepath.Join(dir, "nosuch"), "--yes")
	code, dry, stderr := strata("recover", "--data-dir", dir, "--dry-run")
	if code != 0 || !strings.Contains(dry, "member     one") ||
		!strings.Contains(dry, "removes no members") {
		t.Fatal(code, dry, stderr)
	}
	strataFailsAtEnd(t, "--yes", "recover", "--data-dir", dir)
	code, stdout, stderr := strata("recover", "--data-dir", dir, "--yes")
	if code != 0 || !strings.HasPrefix(stdout, dry) || !strings.Contains(stdout, "recovered: one") {
		t.Fatal(code, stdout, stderr)
	}
	startMember(t, "one", dir)
}
