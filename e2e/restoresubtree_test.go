//go:build foreign

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
)

// A server that ignored the parameters of a subtree restore would replace the whole tree.
func TestCommandRestoresSubtreeAtServerOfAdjacentRelease(t *testing.T) {
	previous := buildPrevious(t)
	for _, c := range []struct{ name, command, server string }{
		{"previous server", binary, previous},
		{"previous command", previous, binary},
	} {
		t.Run(c.name, func(t *testing.T) {
			// The previous release creates the cluster, because its commands refuse the backups of
			// a newer feature level.
			m := newMember(t, "one", "--bind", freePort(t))
			m.Program = previous
			m.StartForTest(t)
			m.waitReady(t)
			restartWith(t, m, c.server)

			mustRun := func(args ...string) string {
				t.Helper()
				out, err := run(c.command, args...)
				if err != nil {
					t.Fatalf("strata %v: %v\n%s", args, err, out)
				}
				return out
			}

			file := filepath.Join(t.TempDir(), "backup")
			mustRun("set", "/app/value", "saved", "--members", m.Bind)
			mustRun("backup", file, "--admin", m.Admin)
			mustRun("rm", "/app/value", "--members", m.Bind)
			mustRun("set", "/later", "kept", "--members", m.Bind)
			mustRun("restore", file, "--path", "/app", "--admin", m.Admin)

			for path, want := range map[string]string{"/app/value": "saved", "/later": "kept"} {
				if got := mustRun("get", path, "--members", m.Bind); !strings.Contains(got, want) {
					t.Errorf("%s after restore --path /app = %q, want %q", path, got, want)
				}
			}
		})
	}
}
