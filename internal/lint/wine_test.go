//go:build (integration || long) && linux

package lint

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// WINE may name .ci/wine itself, which must not then inherit the variable and call itself again.
// A stand-in shows what the command inherits, because the recursion would exhaust the machine.
func TestWineScriptDoesNotExportItsCommand(t *testing.T) {
	script, err := filepath.Abs(".ci/wine")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	const standIn = "echo \"wine-10.0 WINE=${WINE:-unset}\"\n"
	if err := os.WriteFile(filepath.Join(dir, "wine"), []byte(standIn), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, script, "--version")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "WINE=sh wine")
	out, err := cmd.CombinedOutput()
	if want := "wine-10.0 WINE=unset"; err != nil || strings.TrimSpace(string(out)) != want {
		t.Errorf(".ci/wine --version = %q, %v; want %q", out, err, want)
	}
}
