package zkcompat_test

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// pipelinedSessions gives every new session the same pipeline.
type pipelinedSessions struct {
	tiers.Sessions
	pipeline *tiers.Pipeline
}

func (s pipelinedSessions) Open(
	ctx context.Context, timeout time.Duration, lost func(error),
) (tiers.Lease, error) {
	l, err := s.Sessions.Open(ctx, timeout, lost)
	l.Pipeline = s.pipeline
	return l, err
}

// The quorum can return at any moment, and a tier then applies the connection's next write unless
// its pipeline has failed.
func TestWriteThatServerDropsFailsItsPipeline(t *testing.T) {
	t.Parallel()
	readOnly, readWrite := (*testServer).connectReadOnly, (*testServer).connect
	for name, test := range map[string]struct {
		connect func(*testServer) *rawClient
		write   func(*rawClient)
		dropped bool
	}{
		"write of a read-only client": {readOnly, func(c *rawClient) {
			c.do(create("/a", ""), jute.CodeNotReadOnly)
		}, true},
		"multi of a read-only client": {readOnly, func(c *rawClient) {
			multi := jute.AppendMulti(nil, []jute.NodeOp{create("/a", "")})
			c.expectReply(c.send(jute.OpMulti, multi), jute.CodeNotReadOnly)
		}, true},
		"write that the tier refuses": {readWrite, func(c *rawClient) {
			c.do(create("/a", ""), jute.CodeConnectionLoss)
		}, true},
		"rejected write that needs no quorum": {readWrite, func(c *rawClient) {
			c.do(remove("/services/missing"), jute.CodeNoNode)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			pipeline := new(tiers.Pipeline)
			ts := newReadOnlyCapableServer(t, func(c *testConfig) {
				c.Sessions, c.SendOnAfter = pipelinedSessions{c.Sessions, pipeline}, time.Hour
			})
			ts.tier.SetReadOnly(true)
			test.write(test.connect(ts))
			if err := pipeline.Err(); (err != nil) != test.dropped {
				t.Errorf("the pipeline's error = %v, want a failure = %v", err, test.dropped)
			}
		})
	}
}
