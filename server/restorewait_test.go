package server

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// The wait outlasts the deadlines that the admin handler sets on the connection.
func TestRestoreOverHTTPWaitsForLockHolderWithLongSession(t *testing.T) {
	const sessionTimeout = 3 * time.Minute
	withSimulatedNetwork(t, func(t *testing.T, network *simnet.Net) {
		s, err := Listen(Config{Admin: AdminConfig{Loopback: "all"}})
		mustDo(t, "create a server", err)
		defer s.Close()
		host := network.Host("127.0.0.1")
		node, err := s.OpenNode(t.Context(), coord.Config{
			Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:7400", Network: host,
			SessionTimeout: sessionTimeout, MaxSessionTimeout: sessionTimeout,
		})
		mustDo(t, "open a member", err)
		mustDo(t, "wait for the member", node.Ready(t.Context()))

		l, err := host.Listen("127.0.0.1:8080")
		mustDo(t, "listen", err)
		asUnixSocket := func(w http.ResponseWriter, r *http.Request) {
			local := context.WithValue(r.Context(), http.LocalAddrContextKey, new(net.UnixAddr))
			s.AdminHandler().ServeHTTP(w, r.WithContext(local))
		}
		web := &http.Server{Handler: http.HandlerFunc(asUnixSocket), ReadHeaderTimeout: time.Second}
		var serving sync.WaitGroup
		defer serving.Wait()
		defer web.Close()
		serving.Go(func() { _ = web.Serve(l) }) // fails only because of Close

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
