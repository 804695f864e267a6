package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func openNode(t *testing.T, cfg coord.Config) *coord.Node {
	t.Helper()
	node, err := coord.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := node.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return node
}

func memberConfig(t *testing.T) coord.Config {
	return coord.Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"}
}

func start(t *testing.T, node Node, cfg Config) *Server {
	t.Helper()
	srv, err := Start(t.Context(), node, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
	})
	return srv
}

// await repeats a GET request until the response, formatted as "STATUS BODY", matches pattern.
func await(t *testing.T, url, pattern string) {
	t.Helper()
	want := regexp.MustCompile("(?s)" + pattern)
	polltest.UntilNoError(t, "GET "+url, 20*time.Millisecond, time.Minute, func() error {
		resp, err := http.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		if got := fmt.Sprintf("%d %s", resp.StatusCode, body); !want.MatchString(got) {
			return fmt.Errorf("got %s, want %s", got, pattern)
		}
		return nil
	})
}

func TestStartServesEveryRole(t *testing.T) {
	t.Parallel()
	member := openNode(t, memberConfig(t))
	join := []string{member.Addr().String()}
	a, err := agent.Open(t.Context(), agent.Config{Members: join})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	auto := memberConfig(t)
	auto.Role, auto.Voters = coord.Auto, 1
	for _, c := range []struct {
		name, role string
		node       Node
		asAgent    bool
	}{
		{"member", "voter", member, false},
		{"agent", "agent", a, true},
		{"node", "agent", openNode(t, coord.Config{Name: "n", Role: coord.Agent, Join: join}), true},
		{"auto", "voter", openNode(t, auto), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			srv := start(t, c.node, Config{ZKListen: "127.0.0.1:0", AdminListen: "127.0.0.1:0"})
			if got := srv.agent != nil; got != c.asAgent {
				t.Errorf("served as an agent: %v, want %v", got, c.asAgent)
			}
			base := "http://" + srv.Addrs().Admin.String()
			await(t, base+"/readyz", "^200")
			await(t, base+"/v1/status", `^200.*"role": "`+c.role)
			if c.role == "voter" {
				await(t, base+"/v1/members", `^200.*"leader": true`)
			} else {
				await(t, base+"/v1/members", "^50.*member")
			}
			if c.name == "auto" {
				err := c.node.(*coord.Node).Leave(t.Context(), false)
				if err == nil || !strings.Contains(err.Error(), "Role Auto") {
					t.Errorf("Leave() = %v, want an error that names Role Auto", err)
				}
			}
			client, _, err := zk.Connect([]string{srv.Addrs().ZK.String()}, 30*time.Second,
				zk.WithLogInfo(false))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			lock := zk.NewLock(client, "/locks/"+c.name, zk.WorldACL(zk.PermAll))
			if err := lock.Lock(); err != nil {
				t.Fatal(err)
			}
			await(t, base+"/v1/locks", "^200.*/locks/"+c.name)
			await(t, base+"/commands/srvr", `^200.*"node_count" ?: ?[1-9]`)
		})
	}
}

// TestMountedHandlerAndApplicationRegistry checks that a server without listeners uses the
// application's node and metrics registry, and that Close leaves both usable.
func TestMountedHandlerAndApplicationRegistry(t *testing.T) {
	node := openNode(t, memberConfig(t))
	users := filepath.Join(t.TempDir(), "users")
	write(t, users, "alice: {role: read, token: token-of-16-letters}")
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector())
	// The second server requires that the first one has unregistered its collectors.
	for _, c := range []struct{ users, status string }{{"", "^200"}, {users, "^401"}} {
		srv := start(t, node, Config{Registerer: registry, Admin: AdminConfig{UsersFile: c.users}})
		if srv.Addrs() != (Addrs{}) {
			t.Errorf("the zero addresses opened listeners: %v", srv.Addrs())
		}
		mux := http.NewServeMux()
		mux.Handle("/strata/", http.StripPrefix("/strata", srv.AdminHandler()))
		mux.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
		app := httptest.NewServer(mux)
		defer app.Close()
		await(t, app.URL+"/strata/v1/status", c.status)
		await(t, app.URL+"/strata/page/ask.js", "^200.*import.meta.url")
		await(t, app.URL+"/metrics", "^200.*strata_znodes")
		if err := srv.Close(); err != nil || !errors.Is(srv.Err(), net.ErrClosed) {
			t.Errorf("Close() = %v, Err() = %v, want nil and net.ErrClosed", err, srv.Err())
		}
		await(t, app.URL+"/strata/v1/status", "^503")
		if err := node.ReadyErr(); err != nil {
			t.Errorf("Close stopped the application's node: %v", err)
		}
	}
}

func TestAdminRespondsWhileOpeningAndCloseInterrupts(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	srv, err := Listen(Config{AdminListen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	opened := make(chan error)
	go func() {
		_, err := srv.OpenAgent(t.Context(), agent.Config{Members: []string{silent.Addr().String()}})
		opened <- err
	}()
	await(t, "http://"+srv.Addrs().Admin.String()+"/readyz", "^503.*connecting to")
	if err := srv.Close(); err != nil {
		t.Error(err)
	}
	if err := <-opened; err == nil {
		t.Error("OpenAgent succeeded without a member")
	}
	if _, err := srv.OpenNode(t.Context(), memberConfig(t)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("OpenNode() after Close = %v, want net.ErrClosed", err)
	}
}

func TestStartRejectsBadInput(t *testing.T) {
	for want, cfg := range map[string]Config{
		"*coord.Node":         {},
		"Config.ZKListen":     {ZKListen: "2181"},
		"Config.ZK.CertFile":  {ZKTLSListen: "127.0.0.1:0"},
		"different ports":     {ZKListen: "127.0.0.1:1", AdminListen: "127.0.0.1:1"},
		"not a directory":     {Dir: os.DevNull},
		"Config.ZK.MaxFrame":  {ZK: ZKConfig{MaxFrame: 1}},
		"Config.Admin.UsersF": {Admin: AdminConfig{UsersFile: filepath.Join(t.TempDir(), "none")}},
	} {
		_, err := Start(t.Context(), (*coord.Node)(nil), cfg)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error that names %s", err, want)
		}
	}
}

func TestReadinessReportsFailedOpen(t *testing.T) {
	srv, err := Listen(Config{AdminListen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	cfg := memberConfig(t)
	cfg.Dir = filepath.Join(cfg.Dir, "regular-file")
	write(t, cfg.Dir, "")
	if _, err := srv.OpenNode(t.Context(), cfg); err == nil {
		t.Fatal("OpenNode accepted a regular file as its directory")
	}
	await(t, "http://"+srv.Addrs().Admin.String()+"/readyz", "^503.*regular-file")

	cfg = memberConfig(t)
	cfg.Network = listenHook{peernet.System(), func() {
		await(t, "http://"+srv.Addrs().Admin.String()+"/readyz", "^503.*"+errStarting.Error())
	}}
	if _, err := srv.OpenNode(t.Context(), cfg); err != nil {
		t.Errorf("second OpenNode = %v, want nil", err)
	}
}

// listenHook calls a function while a node is opening.
type listenHook struct {
	peernet.Network
	beforeListen func()
}

func (h listenHook) Listen(addr string) (net.Listener, error) {
	h.beforeListen()
	return h.Network.Listen(addr)
}
