package main

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestAgentRestoresRegistrations(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir())
	args := []string{"--members", m.addrs["members"], "--dir", t.TempDir()}
	waitForState := func(state string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for {
			got := askServices(t, http.MethodGet, m.addrs["admin"], "/api")
			if strings.Contains(got, `"address":"a:1","state":"`+state) {
				return
			}
			select {
			case <-ctx.Done():
				t.Fatalf("a:1 is not %s: %s", state, got)
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	addrs, stop := startAgent(t, args...)
	askServices(t, http.MethodPut, m.addrs["admin"], "/api/b:1")
	askServices(t, http.MethodPut, addrs["admin"], "/api/a:1")
	stop()
	waitForState("draining")
	_, stop = startAgent(t, args...)
	defer stop()
	waitForState("passing")
}
