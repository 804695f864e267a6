package server

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
)

func probeStatus(srv *Server, path string) int {
	w := httptest.NewRecorder()
	srv.AdminHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code
}

func TestServerReportsClosedNode(t *testing.T) {
	t.Parallel()
	member := openNode(t, memberConfig(t))
	join := []string{member.Addr().String()}
	a, err := agent.Open(t.Context(), agent.Config{Members: join})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	nodeAgent := openNode(t, coord.Config{Name: "n", Role: coord.Agent, Join: join})
	autoConfig := memberConfig(t)
	autoConfig.Role, autoConfig.Voters = coord.Auto, 1
	auto := openNode(t, autoConfig)
	for _, c := range []struct {
		name  string
		node  Node
		close func() error
	}{
		{"agent", a, a.Close},
		{"agent role", nodeAgent, nodeAgent.Close},
		{"aborted auto", auto, auto.Abort},
		{"member", member, member.Close},
	} {
		t.Run(c.name, func(t *testing.T) {
			srv := start(t, c.node, Config{})
			if code := probeStatus(srv, "/healthz"); code != http.StatusOK || srv.Err() != nil {
				t.Errorf("open node: /healthz = %d, Err() = %v, want 200 and nil", code, srv.Err())
			}
			if err := c.close(); err != nil {
				t.Fatal(err)
			}
			for _, path := range []string{"/healthz", "/readyz", "/readyz?for=discovery"} {
				if code := probeStatus(srv, path); code != http.StatusServiceUnavailable {
					t.Errorf("closed node: %s = %d, want 503", path, code)
				}
			}
			<-srv.Done()
			if err := srv.Err(); !errors.Is(err, tiers.ErrClosed) {
				t.Errorf("closed node: Err() = %v, want ErrClosed", err)
			}
		})
	}
}

func TestServerThatClosesItsNodeStaysLive(t *testing.T) {
	srv, err := Listen(Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	node, err := srv.OpenNode(t.Context(), memberConfig(t))
	if err != nil {
		t.Fatal(err)
	}
	srv.closeNode = func() error {
		err := node.Close()
		if code := probeStatus(srv, "/healthz"); code != http.StatusOK {
			t.Errorf("/healthz during Close = %d, want 200", code)
		}
		return err
	}
	if err := srv.Close(); err != nil || !errors.Is(srv.Err(), net.ErrClosed) {
		t.Errorf("Close() = %v, Err() = %v, want nil and net.ErrClosed", err, srv.Err())
	}
}
