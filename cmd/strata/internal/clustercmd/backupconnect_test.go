package clustercmd

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestDetailedExitCodeRetriesOnlyFailuresToConnect(t *testing.T) {
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/denied/v1/backup":
			http.Error(w, "unknown token", http.StatusUnauthorized)
		case "/down/v1/backup":
			http.Error(w, "no quorum", http.StatusServiceUnavailable)
		}
	}))
	defer member.Close()

	const (
		retrying = "--detailed-exit-code "
		admin    = retrying + "--admin=http://127.0.0.1:1"
		success  = "<nil>"
		never    = time.Hour
	)
	refused, noName := syscall.ECONNREFUSED, &net.DNSError{Err: "server misbehaving"}
	for name, c := range map[string]struct {
		args     string
		cause    error         // of each dial; if nil, the dial gets no response
		admitted time.Duration // when dials begin to succeed
		took     time.Duration
		want     string
	}{
		"refused":             {admin, refused, 3 * time.Second, 3 * time.Second, success},
		"no route":            {admin, syscall.EHOSTUNREACH, 29 * time.Second, 29 * time.Second, success},
		"blocked name server": {admin, noName, 3 * time.Second, 3 * time.Second, success},
		"stale":               {admin + " --stale", refused, 3 * time.Second, 3 * time.Second, success},
		"never admitted":      {admin, refused, never, 30 * time.Second, "no member listens"},
		"without the flag":    {"--admin=http://127.0.0.1:1", refused, never, 0, "no member listens"},
		"wrong token":         {admin + "/denied", refused, 0, 0, "unknown token"},
		"wrong token later":   {admin + "/denied", refused, time.Second, time.Second, "unknown token"},
		"no quorum":           {admin + "/down", refused, 0, 0, "no quorum"},
		"missing token file":  {admin + " --admin-token-file=missing", refused, never, 0, "--admin-token-file"},

		"members refuse":      {retrying + "--members=127.0.0.1:1,127.0.0.1:2", refused, never, 30 * time.Second, "any member"},
		"stale member":        {retrying + "--members=127.0.0.1:1 --stale", refused, never, 30 * time.Second, "any member"},
		"member is silent":    {retrying + "--members=127.0.0.1:1", nil, never, 32 * time.Second, "any member"},
		"one member responds": {retrying + "--members=127.0.0.1:1,127.0.0.1:9", refused, never, 0, "--bind address"},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				start := time.Now()
				ctx, closeResolver := resolver.NewContext(t.Context(), resolver.System)
				defer closeResolver()
				resolver.FromContext(ctx).Simulated = func(ctx context.Context, addr string) (net.Conn, error) {
					cause := c.cause
					switch {
					case addr == "127.0.0.1:9": // a server that is not a member
						client, server := net.Pipe()
						return client, server.Close()
					case time.Since(start) >= c.admitted:
						return net.Dial("tcp", member.Listener.Addr().String())
					case cause == nil:
						<-ctx.Done()
						cause = ctx.Err()
					}
					return nil, &net.OpError{Op: "dial", Net: "tcp", Err: cause}
				}

				// Omit the rest of the command, whose signal handler cannot run on fake time.
				b, flags := new(backupCommand), pflag.NewFlagSet("", pflag.ContinueOnError)
				b.register(flags)
				if err := flags.Parse(strings.Fields(c.args)); err != nil {
					t.Fatal(err)
				}
				var stderr strings.Builder
				body, err := b.connect(ctx, &stderr)
				if err == nil {
					body.Close()
				}

				if !strings.Contains(fmt.Sprint(err), c.want) {
					t.Errorf("connect = %v, want %q", err, c.want)
				}
				if took := time.Since(start); took != c.took {
					t.Errorf("connect took %v, want %v", took, c.took)
				}
				if notices := strings.Count(stderr.String(), "retrying"); notices != min(int(c.took), 1) {
					t.Errorf("stderr = %q, want one notice if the command retries, and none otherwise", &stderr)
				}
			})
		})
	}
}
