package zkcompat_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// expectWarnings checks how many warnings the server has logged, and that the log contains words.
func (ts *testServer) expectWarnings(want int, words ...string) {
	ts.t.Helper()
	log := ts.log.String()
	if got := strings.Count(log, "level=WARN"); got != want {
		ts.t.Errorf("warnings = %d, want %d:\n%s", got, want, log)
	}
	for _, word := range words {
		if !strings.Contains(log, word) {
			ts.t.Errorf("log = %q, want it to contain %q", log, word)
		}
	}
}

func TestOversizedRequestIsLoggedOnce(t *testing.T) {
	t.Parallel()
	forEachIOMode(t, func(t *testing.T, mode option) {
		ts := newTestServer(t, mode, func(c *testConfig) { c.MaxFrame = 4096 })
		sendLength := func(n int32) {
			c := ts.connect()
			h := jute.RequestHeader{Xid: 1, Op: jute.OpSetData}
			c.write(h.Append(jute.AppendInt(nil, n)))
			c.expectClosed()
		}
		for _, healthCheck := range []string{"GET / HTTP/1.0\r\n\r\n", "\x16\x03\x01\x02\x00", "PING\r\n"} {
			c := ts.dial()
			c.write([]byte(healthCheck))
			c.expectClosed()
		}
		sendLength(-1)
		ts.connect().do(create("/small", ""), jute.CodeOK)
		ts.expectWarnings(0)

		sendLength(4097)
		sendLength(1 << 30)
		ts.expectWarnings(1, "--max-frame", "client=127.0.0.1:", "bytes=4097 limit=4096")
	})
}

// replicaTier never reaches a client's zxid. Its fresh reads return the cluster's zxid, or an error.
type replicaTier struct {
	tiers.Tier
	clusterZxid tiers.Zxid
	quorumErr   error
	freshReads  atomic.Int32
}

func (r *replicaTier) Contract(path string) tiers.Contract {
	c := r.Tier.Contract(path)
	c.ReplicatedZxids = true
	return c
}

func (r *replicaTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	switch {
	case q.AtLeast > 0:
		return tiers.View{}, context.DeadlineExceeded
	case q.Fresh:
		r.freshReads.Add(1)
		return tiers.View{Zxid: r.clusterZxid}, r.quorumErr
	}
	return r.Tier.Read(ctx, q)
}

func TestRefusedZxidIsLoggedOnlyIfClusterLacksIt(t *testing.T) {
	t.Parallel()
	const clientZxid, retries = 1000, 3
	for name, c := range map[string]struct {
		tier     *replicaTier
		warnings int
		words    []string
	}{
		"lagging member":   {tier: &replicaTier{clusterZxid: clientZxid}},
		"without a quorum": {tier: &replicaTier{quorumErr: tiers.ErrUnavailable}},
		"older cluster": {&replicaTier{clusterZxid: clientZxid - 1}, 1,
			[]string{"restart the client", "client=127.0.0.1:", "client_zxid=0x3e8"}},
	} {
		t.Run(name, func(t *testing.T) {
			tier := memtier.New(memtier.Options{})
			t.Cleanup(tier.Close)
			c.tier.Tier = tier
			ts := newTestServerWithTier(t, tier, c.tier)
			for range retries {
				client := ts.dial()
				q := jute.ConnectRequest{Timeout: 4000, LastZxidSeen: clientZxid, Password: make([]byte, 16)}
				client.writeFrame(q.Append(nil))
				client.expectClosed()
			}
			ts.waitFor("the zxids are checked", func() bool { return c.tier.freshReads.Load() == retries })
			if err := ts.server.Close(t.Context()); err != nil { // waits for the checks to finish
				t.Fatal(err)
			}
			ts.expectWarnings(c.warnings, c.words...)
		})
	}
}
