package main

import (
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/httpapi"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/traffic"
)

// memory is a cluster in memory.
type memory struct{ tier *memtier.Tier }

func (m memory) Tier() tiers.Tier { return m.tier }

// TestLimitCommand goes from the command to the gate of a member, and back.
func TestLimitCommand(t *testing.T) {
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	var c httpapi.Limits
	c.Init(httpapi.NewTraffic(0, slog.New(slog.DiscardHandler)), 32, slog.New(slog.DiscardHandler))
	server := httptest.NewServer(&c)
	defer server.Close()
	limit := func(code int, want string, args ...string) {
		t.Helper()
		out, got := ask(append([]string{"limit", "--admin", server.URL}, args...)...)
		if got != code || !strings.Contains(out, want) {
			t.Errorf("limit %q: exit code %d, want %d with %q:\n%s", args, got, code, want, out)
		}
	}
	// soon asks again until the answer has come about.
	soon := func(want string, args ...string) {
		t.Helper()
		args = append([]string{"limit", "--admin", server.URL}, args...)
		out, _ := ask(args...)
		for late := time.Now().Add(time.Minute); !strings.Contains(out, want); out,
			_ = ask(args...) {
			if time.Now().After(late) {
				t.Fatalf("%q does not say %q:\n%s", args, want, out)
			}
		}
	}
	limit(1, "not connected to the cluster yet", "--tag", "x", "--rate", "1")
	c.Start(memory{tier})
	defer c.Stop()
	limit(0, "no rate limits are set", "list")
	limit(0, "client=10.0.0.7: 100 requests/s, 1.0 MiB/s", "--client", "10.0.0.7/32",
		"--rate", "100", "--bytes", "1MiB", "--for", "1h")
	soon("client=10.0.0.7  100 requests/s, 1.0 MiB/s", "list")
	limit(0, `"rate": 100`, "list", "-o", "json")
	limit(0, "", "rm", "--client", "10.0.0.7")
	limit(1, "there is no limit for client=10.0.0.7", "rm", "--client", "10.0.0.7")
	limit(0, "tag=y: 1000 watches per member", "--tag", "y", "--watches", "1000")
	soon("1000 watches (now 0 watches)", "list")
	limit(0, "client=10.0.0.7: 50 sessions", "--client", "10.0.0.7", "--sessions", "50")
	soon(`"has_sessions": 0`, "list", "-o", "json")
	limit(1, "sessions are counted by client", "--tag", "y", "--sessions", "50")
	limit(1, "has no selector", "--rate", "1")
	limit(1, `"strata limit list"`)
	limit(1, "has no maximum", "--tag", "x")
	limit(1, "want 0.001 or more", "--tag", "x", "--rate", "-1")
	limit(1, "like 1h", "--tag", "x", "--rate", "1", "--for", "-1h")
	limit(1, "up to 10m", "--tag", "x", "--rate", "1", "--dry-run", "--during", "1h")

	stop := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for at := time.Now(); ; at = at.Add(time.Millisecond) {
			select {
			case <-stop:
				return
			default:
				c.Requests.Recorder.Record(&traffic.Request{For: 1, At: at, Op: "getData",
					Path:   "/a",
					Client: netip.MustParseAddrPort("10.0.0.7:1"), Tag: "x\x1b"})
			}
		}
	}()
	soon(`10.0.0.7  "x\x1b"`, "--path", "/a", "--rate", "1", "--dry-run", "--during", "20ms")
	close(stop)
	<-done
}
