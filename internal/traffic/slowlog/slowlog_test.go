package slowlog

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

type counter struct {
	traffic.Sink
	requests int
}

func (c *counter) Record(*traffic.Request) { c.requests++ }

func TestLogsSlowRequestsWithRateLimit(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var out strings.Builder
		sink := &counter{}
		l := Beside(sink, 100*time.Millisecond, slog.New(slog.NewTextHandler(&out, nil)))
		record := func(took time.Duration) {
			l.Record(&traffic.Request{Op: "getData", Path: "/a", Took: took, Tag: "shop",
				Client: netip.MustParseAddrPort("10.0.0.1:5000")})
		}
		record(99 * time.Millisecond)
		record(-1) // an unanswered request
		if out.Len() > 0 {
			t.Errorf("log after fast requests = %q, want it empty", out.String())
		}
		record(120 * time.Millisecond)
		const want = `msg="slow request" op=getData took=120ms path=/a tag=shop ` +
			"client=10.0.0.1:5000\n"
		if !strings.HasSuffix(out.String(), want) {
			t.Errorf("log = %q, want suffix %q", out.String(), want)
		}
		for range 1000 {
			record(time.Second)
		}
		time.Sleep(time.Second)
		record(time.Second)
		if n := strings.Count(out.String(), "\n"); n != burst+1 || sink.requests != 1004 ||
			!strings.HasSuffix(out.String(), "left_out_before=951\n") {
			t.Errorf("logged %d lines for %d requests, ending with %s; want one burst and a line that counts 951 omitted", n, sink.requests, out.String()[strings.LastIndex(out.String(), "op="):])
		}
	})
}

func (*counter) Sample(uint32) (weight int, whole, wanted bool) { return 0, false, false }

func TestSlowLogObservesUnsampledRequests(t *testing.T) {
	l := Beside(&counter{}, time.Second, slog.New(slog.DiscardHandler))
	if weight, whole, wanted := l.Sample(1); weight != 0 || whole || !wanted {
		t.Errorf("Sample = %d, %t, %t; want 0, false, true", weight, whole, wanted)
	}
}
