package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// TestLimitCommandSetsListsAndRemovesLimits runs "strata limit" against a member.
func TestLimitCommandSetsListsAndRemovesLimits(t *testing.T) {
	t.Parallel()
	m := startMember(t, "a", t.TempDir(), "--zk-listen", "127.0.0.1:0")
	limit := func(code int, want string, args ...string) {
		t.Helper()
		out, got := runCombined(append([]string{"limit", "--admin", m.addrs["admin"]}, args...)...)
		if got != code || !strings.Contains(out, want) {
			t.Errorf("limit %q: exit code %d, want %d with %q:\n%s", args, got, code, want, out)
		}
	}
	eventually := func(want string, args ...string) {
		t.Helper()
		args = append([]string{"limit", "--admin", m.addrs["admin"]}, args...)
		polltest.UntilNoError(t, fmt.Sprint(args), 5*time.Millisecond, time.Minute, func() error {
			if out, _ := runCombined(args...); !strings.Contains(out, want) {
				return fmt.Errorf("output = %q, want it to contain %q", out, want)
			}
			return nil
		})
	}
	limit(0, "no rate limits are set", "list")
	limit(0, "client=10.0.0.7: 100 requests/s, 1.0 MiB/s", "--client", "10.0.0.7/32",
		"--rate", "100", "--bytes", "1MiB", "--for", "1h")
	eventually("client=10.0.0.7  100 requests/s, 1.0 MiB/s", "list")
	limit(0, `"rate": 100`, "list", "-o", "json")
	limit(0, "", "rm", "--client", "10.0.0.7")
	limit(1, "there is no limit for client=10.0.0.7", "rm", "--client", "10.0.0.7")
	limit(0, "path=/app", "--client", "10.0.0.7", "--path", "/app", "--rate", "10")
	limit(1, "limit for client=10.0.0.7 path=/app, specify", "rm", "--client", "10.0.0.7")
	limit(0, "", "rm", "--client", "10.0.0.7", "--path", "/app")
	limit(0, "tag=y: 1000 watches per member", "--tag", "y", "--watches", "1000")
	eventually("1000 watches (now 0 watches)", "list")
	limit(0, "client=10.0.0.7: 50 sessions", "--client", "10.0.0.7", "--sessions", "50")
	eventually(`"has_sessions": 0`, "list", "-o", "json")
	limit(1, "sessions are counted by client", "--tag", "y", "--sessions", "50")
	limit(1, "has no selector", "--rate", "1")
	limit(1, `"strata limit list"`)
	limit(1, "has no maximum", "--tag", "x")
	limit(1, "want 0.001 or more", "--tag", "x", "--rate", "-1")
	limit(1, "like 1h", "--tag", "x", "--rate", "1", "--for", "-1h")
	limit(1, "up to 10m", "--tag", "x", "--rate", "1", "--dry-run", "--during", "1h")

	// A dry run reports the client whose requests the limit would have throttled.
	client := connectZK(t, m.addrs["clients"])
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	load.Go(func() {
		for ctx.Err() == nil {
			_, _, _ = client.Exists("/a") // only the request matters
		}
	})
	eventually("127.0.0.1", "--path", "/a", "--rate", "1", "--dry-run", "--during", "20ms")
}
