package child

import (
	"context"
	"os/exec"
	"strings"
	"testing"
)

func startScript(ctx context.Context, t *testing.T, script string) *Process {
	t.Helper()
	p, err := Start(ctx, exec.Command("sh", "-c", script))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

func TestReadLineReportsStderrOfFailedHelper(t *testing.T) {
	p := startScript(t.Context(), t, `read line; echo "got $line"; echo broken >&2; exit 3`)
	if got, err := p.Request("ping"); err != nil || got != "got ping" {
		t.Errorf("Request(ping) = %q, %v; want got ping", got, err)
	}
	if _, err := p.ReadLine(); err == nil || !strings.Contains(err.Error(), "exit status 3: broken") {
		t.Errorf("ReadLine error = %v, want the exit status and stderr", err)
	}
}

func TestCanceledContextKillsHelper(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	p := startScript(ctx, t, "sleep 600")
	cancel()
	if err := p.Close(); err == nil {
		t.Error("Close = nil, want an error for the killed process")
	}
}
