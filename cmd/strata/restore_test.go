package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/api"
)

func TestRestoreCommandRestoresValidBackupOnlineAndOffline(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "d")
	m := startMember(t, "one", dir)
	file := filepath.Join(t.TempDir(), "b")
	if code, _, stderr := runStrata("backup", file, "--admin", m.addrs["admin"]); code != 0 {
		t.Fatal(stderr)
	}
	expectFailureOnLastLine(t, "--yes", "restore", file, "--admin", m.addrs["admin"])
	code, stdout, stderr := runStrata("restore", file, "--admin", m.addrs["admin"], "--yes")
	if code != 0 || !strings.Contains(stdout, "restored 4 znodes") {
		t.Fatalf("restore --yes: exit %d, %s%s, want 0 with 4 znodes", code, stdout, stderr)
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
	expectFailure(t, []string{"checksum", "take another"}, "restore", broken, "--admin",
		m.addrs["admin"], "--yes")
	expectFailure(t, []string{"in use"}, "restore", file, "--data-dir", dir, "--name", "one")
	m.stop()
	expectFailure(t, []string{"not empty", "restore into"}, "restore", file, "--data-dir", dir,
		"--name", "one")

	fresh := filepath.Join(t.TempDir(), "new")
	expectFailure(t, []string{"checksum"}, "restore", broken, "--data-dir", fresh, "--name", "two")
	code, stdout, stderr = runStrata("restore", file, "--data-dir", fresh, "--name", "two",
		"--bind", "127.0.0.1:0")
	hint := "strata serve --name two --data-dir " + api.ShellWord(filepath.ToSlash(fresh))
	if code != 0 || !strings.Contains(stdout, hint) {
		t.Fatalf("restore --data-dir: exit %d, %s%s, want 0 and the command to start the member",
			code, stdout, stderr)
	}
	startMember(t, "two", fresh)
}

// garbageReader produces a long text, and counts the bytes that were read.
type garbageReader struct{ bytesRead atomic.Int64 }

const garbageSize = 256 << 20

func (g *garbageReader) Read(b []byte) (int, error) {
	if g.bytesRead.Load() >= garbageSize {
		return 0, io.EOF
	}
	for i := range b {
		b[i] = byte('a' + i%26)
	}
	g.bytesRead.Add(int64(len(b)))
	return len(b), nil
}

func TestRestoreRejectsInvalidBackupAtItsFirstBytes(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", filepath.Join(t.TempDir(), "d"), "--trust-loopback")
	var sent garbageReader
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
		"http://"+m.addrs["admin"]+"/v1/restore", &sent)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Strata-Confirm", "restore")
	// The request may also fail, if the server closes the connection during the upload.
	if a, err := http.DefaultClient.Do(r); err == nil {
		a.Body.Close()
		if a.StatusCode != http.StatusBadRequest {
			t.Errorf("POST /v1/restore = %s, want 400", a.Status)
		}
	}
	if n := sent.bytesRead.Load(); n >= garbageSize {
		t.Errorf("the server read all %d bytes, want it to stop early", n)
	}
}

func TestRecoverCommandRequiresStoppedMemberAndConfirmation(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "d")
	m := startMember(t, "one", dir)
	expectFailure(t, []string{"in use", "stop it"}, "recover", "--data-dir", dir, "--dry-run")
	m.stop()
	expectFailure(t, []string{"--data-dir"}, "recover")
	expectFailure(t, []string{"never belonged"}, "recover", "--data-dir",
		filepath.Join(dir, "nosuch"), "--yes")
	code, dry, stderr := runStrata("recover", "--data-dir", dir, "--dry-run")
	if code != 0 || !strings.Contains(dry, "member     one") ||
		!strings.Contains(dry, "removes no members") {
		t.Fatalf("recover --dry-run: exit %d, %s%s, want 0 and a plan", code, dry, stderr)
	}
	expectFailureOnLastLine(t, "--yes", "recover", "--data-dir", dir)
	code, stdout, stderr := runStrata("recover", "--data-dir", dir, "--yes")
	if code != 0 || !strings.HasPrefix(stdout, dry) || !strings.Contains(stdout, "recovered: one") {
		t.Fatalf("recover --yes: exit %d, %s%s, want 0, the plan and a confirmation",
			code, stdout, stderr)
	}
	startMember(t, "one", dir)
}

func TestRecoverCommandDiscardsEntriesOnlyAfterConfirmation(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "d")
	startMember(t, "one", dir).stop()
	_, _, log := runStrata("recover", "--data-dir", dir, "--dry-run", "--verbose")
	entries := strings.Count(log, "applying a log entry")
	before := func(index int, flags ...string) []string {
		return append([]string{"recover", "--data-dir", dir, "--before-index", fmt.Sprint(index)}, flags...)
	}
	expectFailure(t, []string{"not in the log"}, before(0, "--yes")...)
	expectFailure(t, []string{"the log ends"}, before(entries+1, "--yes")...)
	expectFailureOnLastLine(t, "discards 1 log entry", before(entries)...)
	for _, step := range []struct {
		args []string
		want string
	}{
		{before(entries-1, "--dry-run", "-o", "json"), `"discarded":2`},
		{before(1, "--yes"), fmt.Sprintf("discards   %d log entries (indexes 1 to %[1]d)", entries)},
	} {
		code, stdout, stderr := runStrata(step.args...)
		if code != 0 || !strings.Contains(stdout, step.want) {
			t.Fatalf("%v: exit %d, %s%s, want 0 and %s", step.args, code, stdout, stderr, step.want)
		}
	}
	startMember(t, "one", dir)
}
