//go:build integration || long

package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
)

// awaitResponse waits until path responds with the status code and a body that contains text.
func (m *member) awaitResponse(t *testing.T, path string, code int, text string) {
	t.Helper()
	until(t, m.Name+" responds to "+path, func() error {
		body, err := m.Get(path)
		switch {
		case code == http.StatusOK && err != nil:
			return err
		case code != http.StatusOK && !strings.Contains(fmt.Sprint(err), http.StatusText(code)):
			return fmt.Errorf("GET %s = %v, want status %d", path, err, code)
		case !strings.Contains(body, text):
			return fmt.Errorf("no %q in %s", text, body)
		}
		return nil
	})
}

func TestProbesAndMetricsReflectStoppedVoters(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	agent := startAgent(t, c, "--dir", t.TempDir(), "--dns-listen", "127.0.0.1:0")
	survivor := c[0]
	survivor.awaitResponse(t, "/metrics", http.StatusOK, "\nstrata_failure_tolerance 1\n")

	c[2].signal(t, syscall.SIGTERM)
	survivor.awaitResponse(t, "/metrics", http.StatusOK, "\nstrata_voters_available 2\n")
	survivor.awaitResponse(t, "/v1/status", http.StatusOK, "voter three is unavailable")
	survivor.awaitResponse(t, "/readyz?for=quorum", http.StatusOK, "ready")

	c[1].signal(t, syscall.SIGKILL)
	survivor.awaitResponse(t, "/readyz?for=quorum", http.StatusServiceUnavailable, "quorum")
	survivor.awaitResponse(t, "/readyz", http.StatusOK, "ready")
	agent.awaitResponse(t, "/v1/status", http.StatusOK, "member one has no quorum")
	agent.awaitResponse(t, "/readyz?for=reads", http.StatusOK, "ready")

	survivor.signal(t, syscall.SIGKILL)
	agent.awaitResponse(t, "/readyz?for=reads", http.StatusServiceUnavailable, "not ready")
}
