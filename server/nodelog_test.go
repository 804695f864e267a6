package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

func TestClusterWorksWhileAllLogsAreStalled(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var log clustertest.Log
		c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Logger, cfg.AuditWrites = log.Logger(), true
		}))
		withLog := func(cfg *agent.Config) { cfg.Logger = log.Logger() }
		holder, waiter := c.AddAgent(withLog), c.AddAgent(withLog)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		_, err := lock.New(c.Agent(holder), "/locks/job").Acquire(ctx)
		mustDo(t, "acquire the free lock", err)

		log.Stall()
		defer log.Resume()
		context.AfterFunc(ctx, func() { log.Resume() }) // turns a hang into a failure
		c.Crash(holder)
		c.Crash(c.Leader())
		_, err = lock.New(c.Agent(waiter), "/locks/job").Acquire(ctx)
		mustDo(t, "acquire the crashed holder's lock", errors.Join(err, ctx.Err()))
		if log.Resume() == 0 {
			t.Error("no node has logged during the stall")
		}
	})
}

// lockedText is a log output that a test can read at any time.
type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lockedText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestServerWithoutLoggerAuditsToNodeLogger(t *testing.T) {
	t.Parallel()
	open := func(t *testing.T, srv *Server, cfg coord.Config) *coord.Node {
		node, err := srv.OpenNode(t.Context(), cfg)
		mustDo(t, "open the node", err)
		return node
	}
	for name, attach := range map[string]func(*testing.T, *Server, coord.Config) *coord.Node{
		"OpenNode": open,
		"Start": func(t *testing.T, srv *Server, cfg coord.Config) *coord.Node {
			node := openNode(t, cfg)
			mustDo(t, "adopt the node", srv.adopt(node))
			return node
		},
		"node also logs to server": func(t *testing.T, srv *Server, cfg coord.Config) *coord.Node {
			cfg.Logger = slog.New(slog.NewMultiHandler(cfg.Logger.Handler(), srv.Logger().Handler()))
			return open(t, srv, cfg)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var log lockedText
			srv, err := Listen(Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{Loopback: "all"}})
			mustDo(t, "listen", err)
			defer srv.Close()
			cfg := memberConfig(t)
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			mustDo(t, "wait for the node", attach(t, srv, cfg).Ready(t.Context()))
			response, err := http.Get(fmt.Sprintf("http://%s/v1/backup", srv.Addrs().Admin))
			mustDo(t, "download a backup", err)
			response.Body.Close()
			srv.Logger().Warn("not an audit record")
			mustDo(t, "close the server", srv.Close())

			got := log.String()
			if n := strings.Count(got, `"audit: backup download started" who=`); n != 1 {
				t.Errorf("the node's log has %d records of the download, want 1:\n%s", n, got)
			}
			if strings.Contains(got, "not an audit record") {
				t.Error("the node's log has the server's other messages")
			}
		})
	}
}

func TestDroppedLinesAreCountedInMetrics(t *testing.T) {
	t.Parallel()
	var log clustertest.Log
	srv := start(t, openNode(t, memberConfig(t)), Config{Logger: log.Logger()})
	log.Stall()
	defer log.Resume()
	text := strings.Repeat("a", 8<<20)
	for range 5 { // two lines fill the queue
		srv.Logger().Info(text)
	}
	response := httptest.NewRecorder()
	srv.AdminHandler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if want := "\nstrata_log_lines_dropped_total 3\n"; !strings.Contains(response.Body.String(), want) {
		t.Errorf("the metrics lack %q", want)
	}
}
