//go:build foreign

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
)

// Release 0.5.0 ignores the parameters of POST /v1/restore, and would replace the whole tree.
func TestRelease050RefusesSubtreeRestore(t *testing.T) {
	old := newMember(t, "old", "--bind", "127.0.0.1:0")
	old.Program = buildRelease(t, "0.5.0")
	old.StartForTest(t)
	old.waitReady(t)
	must := func(args ...string) string {
		t.Helper()
		out, err := run(binary, args...)
		if err != nil {
			t.Fatalf("strata %v: %v\n%s", args, err, out)
		}
		return out
	}
	file := filepath.Join(t.TempDir(), "backup")
	must("set", "/app/value", "saved", "--members", old.Bind)
	must("backup", file, "--admin", old.Admin)
	must("set", "/later", "kept", "--members", old.Bind)
	for _, flag := range []string{"--dry-run", "--overwrite", "--yes"} {
		out, err := run(binary, "restore", file, "--path", "/app", flag, "--admin", old.Admin)
		if err == nil || !strings.Contains(out, "nothing was restored") {
			t.Errorf("restore --path %s = %v, %q; want a refusal", flag, err, out)
		}
		if got := must("get", "/later", "--members", old.Bind); !strings.Contains(got, "kept") {
			t.Errorf("/later after restore --path %s = %q, want kept", flag, got)
		}
	}
}
