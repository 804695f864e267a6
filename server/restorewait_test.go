package server

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// The wait outlasts the admin listener's timeouts for headers, bodies and idle connections.
func TestRestoreOverHTTPWaitsForLockHolderWithLongSession(t *testing.T) {
	const sessionTimeout = 3 * time.Minute
	withSimulatedNetwork(t, func(t *testing.T, network *simnet.Net) {
		s, err := Listen(Config{})
		mustDo(t, "create a server", err)
		defer s.Close()
		host := network.Host("127.0.0.1") // local clients need no credential
		s.admin.listener, err = host.Listen("127.0.0.1:8080")
		mustDo(t, "listen", err)
		node, err := s.OpenNode(t.Context(), coord.Config{
			Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:7400", Network: host,
			SessionTimeout: sessionTimeout, MaxSessionTimeout: sessionTimeout,
		})
		mustDo(t, "open a member", err)
		mustDo(t, "wait for the member", node.Ready(t.Context()))

		var backup bytes.Buffer
		_, err = node.Backup(t.Context(), &backup, false)
		mustDo(t, "take a backup", err)
		_, err = lock.New(node, "/locks/job").Acquire(t.Context())
		mustDo(t, "acquire a lock", err)

		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
			"http://127.0.0.1:8080/v1/restore", &backup)
		mustDo(t, "create the request", err)
		r.Header.Set("Strata-Confirm", "restore")
		transport := &http.Transport{
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				return host.Dial(ctx, addr)
			},
		}
		defer transport.CloseIdleConnections()

		start := time.Now()
		response, err := transport.RoundTrip(r)
		mustDo(t, "restore", err)
		defer response.Body.Close()
		if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
			t.Errorf("response = %d %s, %v; want 200", response.StatusCode, body, err)
		}
		if took := time.Since(start); took < sessionTimeout/2 {
			t.Errorf("the restore took %v, want about the holder's session timeout, %v", took,
				sessionTimeout)
		}
	})
}
