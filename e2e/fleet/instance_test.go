//go:build long && unix

package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// instanceVariable holds the settings of a child process that runs an instance instead of tests.
const instanceVariable = "STRATA_TEST_INSTANCE"

// sessionTimeout is the longest that the fleet allows.
const sessionTimeout = 4 * time.Second

type settings struct {
	Dir, Bind, Probe string
	Join             []string
}

// binary is the path of the strata binary under test. TestMain sets it.
var binary string

func TestMain(m *testing.M) {
	if text := os.Getenv(instanceVariable); text != "" {
		if err := runInstance(text); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(process.WithBinary(func(path string) int {
		binary = path
		return m.Run()
	}))
}

// runInstance runs the service until SIGTERM.
func runInstance(text string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var s settings
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}
	node, err := coord.Open(ctx, coord.Config{
		Role: coord.Auto, Dir: s.Dir, Bind: s.Bind, Join: s.Join, Logger: slog.Default(),
		SessionTimeout: sessionTimeout, MaxSessionTimeout: sessionTimeout,
	})
	if err != nil {
		return err
	}
	defer node.Close()
	handle := func(pattern string, serve func(context.Context, http.ResponseWriter) error) {
		http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if err := serve(r.Context(), w); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
		})
	}
	handle("/ready", func(context.Context, http.ResponseWriter) error { return node.DeployErr() })
	handle("/quorum", func(context.Context, http.ResponseWriter) error { return node.QuorumErr() })
	handle("/role", func(_ context.Context, w http.ResponseWriter) error {
		_, err := fmt.Fprint(w, node.Status().RaftState)
		return err
	})
	handle("/put", func(ctx context.Context, _ http.ResponseWriter) error {
		_, err := node.Put(ctx, "/limit", []byte("100"))
		return err
	})
	handle("/get", func(ctx context.Context, w http.ResponseWriter) error {
		value, _, err := node.Get(ctx, "/limit")
		if err == nil {
			_, err = w.Write(value)
		}
		return err
	})
	handle("/backup", func(ctx context.Context, w http.ResponseWriter) error {
		_, err := node.Backup(ctx, w, false)
		return err
	})
	server := &http.Server{Addr: s.Probe, ReadHeaderTimeout: time.Second}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}
