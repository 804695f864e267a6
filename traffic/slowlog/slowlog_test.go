package slowlog

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/traffic"
)

type counter struct {
	traffic.Sink
	requests int
}

func (c *counter) Record(*traffic.Request) { c.requests++ }

func TestSlowRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		sink := &counter{}
		l := Beside(sink, 100*time.Millisecond, slog.New(slog.NewTextHandler(&out, nil)))
		ask := func(took time.Duration) {
			l.Record(&traffic.Request{Op: "getData", Path: "/a", Took: took, Tag: "shop",
				Client: netip.MustParseAddrPort("10.0.0.1:5000")})
		}
		ask(99 * time.Millisecond)
		ask(-1) // there was no answer
		if out.Len() > 0 {
			t.Errorf("quick requests: %s", out.String())
		}
		ask(120 * time.Millisecond)
		const want = `msg="slow request" op=getData took=120ms path=/a tag=shop ` +
			"client=10.0.0.1:5000\n"
		if !strings.HasSuffix(out.String(), want) {
			t.Errorf("%s, want %s", out.String(), want)
		}
		for range 1000 {
			ask(time.Second)
		}
		time.Sleep(time.Second)
		ask(time.Second)
		if n := strings.Count(out.String(), "\n"); n != atOnce+1 || sink.requests != 1004 ||
			!strings.HasSuffix(out.String(), "left_out_before=951\n") {
			t.Errorf("%d lines of %d requests, the last: %s", n, sink.requests,
				out.String()[strings.LastIndex(out.String(), "op="):])
		}
	})
}

func (*counter) Sample(uint32) (stands int, whole, wanted bool) { return 0, false, false }

func TestSelectsUnsampledRequests(t *testing.T) {
	l := Beside(&counter{}, time.Second, slog.New(slog.DiscardHandler))
	if stands, whole, wanted := l.Sample(1); stands != 0 || whole || !wanted {
		t.Errorf("Sample = %d, %t, %t; want 0, false, true", stands, whole, wanted)
	}
}
