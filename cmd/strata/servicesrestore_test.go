package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestAgentRestoresRegistrations(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir())
	args := []string{"--members", m.addrs["members"], "--dir", t.TempDir()}
	waitForState := func(state string) {
		t.Helper()
		polltest.UntilNoError(t, "instance a:1", 10*time.Millisecond, time.Minute, func() error {
			got := requestServices(t, http.MethodGet, m.addrs["admin"], "/api")
			if !strings.Contains(got, `"address":"a:1","state":"`+state) {
				return fmt.Errorf("service = %s, want state %s", got, state)
			}
			return nil
		})
	}
	addrs, stop := startAgent(t, args...)
	requestServices(t, http.MethodPut, m.addrs["admin"], "/api/b:1")
	requestServices(t, http.MethodPut, addrs["admin"], "/api/a:1")
	stop()
	waitForState("draining")
	_, stop = startAgent(t, args...)
	defer stop()
	waitForState("passing")
}
