package zkcompat_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/traffic"
)

func TestLimitAndDryRunMatchEveryPathOfMulti(t *testing.T) {
	t.Parallel()
	for op, parts := range map[jute.Opcode][]jute.NodeOp{
		jute.OpMulti:     {set("/other", ""), set("/limited/a", "")},
		jute.OpMultiRead: {get("/other", false), get("/limited/a", false)},
	} {
		t.Run(op.String(), func(t *testing.T) {
			g, recorder := gate.New(), book.NewRecorder()
			requests := recorder.Follow(func(r *traffic.Request) bool { return r.Op == op.String() })
			defer requests.Close()
			ts := newTestServer(t, withGate(g), func(cfg *testConfig) { cfg.Traffic = recorder })
			c, limit := ts.connect(), traffic.Limit{Path: "/limited", Rate: 0.001}
			setLimit(t, g, limit)
			c.expectReply(c.send(op, jute.AppendMulti(nil, parts)), jute.CodeOK)

			trial, err := g.Trial(limit)
			if err != nil {
				t.Fatal(err)
			}
			r := <-requests.C
			trial.Add(&r)
			if got := trial.Victims(); len(got) != 1 || got[0].Requests != 1 {
				t.Errorf("Victims() = %+v, want one client with one request", got)
			}

			c.send(op, jute.AppendMulti(nil, parts))
			ts.waitFor("the second request is throttled", func() bool {
				count := g.Counts(time.Now())[0]
				return count.Waiting+count.Held > 0
			})
		})
	}
}
