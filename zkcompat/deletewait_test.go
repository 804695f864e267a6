package zkcompat_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

func multiOf(op jute.Opcode, parts ...jute.NodeOp) request {
	return request{op, jute.AppendMulti(nil, parts)}
}

// pipeline sends the requests in one write, and returns the xid of the first.
func (c *rawClient) pipeline(requests ...request) (first int32) {
	first = c.xid + 1
	var b []byte
	for _, q := range requests {
		b = append(b, c.frames(1, q)...)
	}
	c.write(b)
	return first
}

// The pipe has no buffer, so the read's reply is being written until the client reads it.
func TestDeleteWaitsUntilItsValueIsSent(t *testing.T) {
	t.Parallel()
	read, deletion := requestOf(get("/item", false)), requestOf(remove("/item"))
	for name, tc := range map[string]struct {
		read, write   request
		member, waits bool
	}{
		"delete": {read: read, write: deletion, waits: true},
		"multi": {
			read: read, write: multiOf(jute.OpMulti, create("/done", ""), remove("/item")), waits: true,
		},
		"multiRead": {
			read:  multiOf(jute.OpMultiRead, get("/", false), get("/item", false)),
			write: deletion, waits: true,
		},
		"another znode": {read: requestOf(get("/", false)), write: deletion},
		"exists":        {read: requestOf(exists("/item", false)), write: deletion},
		"listing":       {read: multiOf(jute.OpMultiRead, list("/item", false)), write: deletion},
		"at a member":   {read: read, write: deletion, member: true},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeTime(t, func(t *testing.T, _ *agentServer, connect func() *rawClient) {
				c, other := connect(), connect()
				c.do(create("/item", "value"), jute.CodeOK)
				want := c.recordOf(tc.read)
				first := c.pipeline(tc.read)
				time.Sleep(time.Second)
				c.pipeline(tc.write)
				time.Sleep(time.Second)
				if tc.waits {
					other.do(exists("/item", false), jute.CodeOK)
				} else {
					other.do(exists("/item", false), jute.CodeNoNode)
				}

				c.expectRecords(first, 1, want)
				c.expectReply(c.xid, jute.CodeOK)
				other.do(exists("/item", false), jute.CodeNoNode)
			}, func(c *testConfig) { c.Agent = !tc.member })
		})
	}
}

func TestDeleteWaitsForLastReadOfItsZnodeOnly(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T, _ *agentServer, connect func() *rawClient) {
		c, other := connect(), connect()
		c.do(create("/item", "value"), jute.CodeOK)
		large, read := c.createLargeReplies()["getData"], requestOf(get("/item", false))
		// Two large replies end a batch.
		first := c.pipeline(read, large, large, read, large, large, large, requestOf(remove("/item")))
		for xid := first; xid < c.xid-1; xid++ {
			time.Sleep(time.Second)
			if xid <= first+3 {
				other.do(exists("/item", false), jute.CodeOK)
			}
			c.expectReply(xid, jute.CodeOK)
		}
		synctest.Wait()
		other.do(exists("/item", false), jute.CodeNoNode)
	})
}

func TestDisconnectDropsWaitingDelete(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T, _ *agentServer, connect func() *rawClient) {
		c := connect()
		c.do(create("/item", "value"), jute.CodeOK)
		c.pipeline(requestOf(get("/item", false)), requestOf(remove("/item")))
		time.Sleep(time.Second)
		c.nc.Close()
		time.Sleep(time.Second)
		connect().do(exists("/item", false), jute.CodeOK)
	})
}

// lossyTier fails the reads of the value at /lost, as a failover can. It also fails the server's
// probes for a quorum, after which that would close the connection.
type lossyTier struct {
	tiers.Tier
	replicated bool
}

func (l lossyTier) Contract(path string) tiers.Contract {
	c := l.Tier.Contract(path)
	c.ReplicatedZxids = l.replicated && path != "/eventual"
	return c
}

func (l lossyTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Fresh {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return l.Tier.Read(ctx, q)
}

func (l lossyTier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	if q.Path == "/lost" && q.Want == tiers.WantData {
		return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
	}
	return l.Tier.Follow(ctx, q, after)
}

func (l lossyTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if err := txn.Pipeline.Err(); err != nil && l.Contract(txn.Ops[0].Path).ReplicatedZxids {
		return tiers.Completed(tiers.Receipt{}, err)
	}
	txn.Pipeline = nil
	return l.Tier.Submit(ctx, txn)
}

func withLossyTier(replicated bool) option {
	return func(c *testConfig) { c.Tier = lossyTier{c.Tier, replicated} }
}

func TestDeleteFailsAfterItsReadHasFailed(t *testing.T) {
	t.Parallel()
	for name, pipelined := range map[string]bool{"waiting": true, "after the reply": false} {
		t.Run(name, func(t *testing.T) {
			onFakeTime(t, func(_ *testing.T, _ *agentServer, connect func() *rawClient) {
				c := connect()
				c.do(create("/lost", "value"), jute.CodeOK)
				if pipelined {
					first := c.pipeline(requestOf(get("/lost", false)), requestOf(remove("/lost")))
					c.expectReply(first, jute.CodeConnectionLoss)
					c.expectReply(c.xid, jute.CodeConnectionLoss)
				} else {
					c.do(get("/lost", false), jute.CodeConnectionLoss)
					c.do(remove("/lost"), jute.CodeConnectionLoss)
				}

				c.do(exists("/lost", false), jute.CodeOK)
				connect().do(remove("/lost"), jute.CodeOK)
			}, withLossyTier(true))
		})
	}
}

func TestEventualDeleteClosesConnectionAfterItsReadHasFailed(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T, _ *agentServer, connect func() *rawClient) {
		c := connect()
		c.do(create("/item", "value"), jute.CodeOK)
		c.do(create("/lost", "value"), jute.CodeOK)
		first := c.pipeline(
			requestOf(get("/item", false)), requestOf(remove("/item")),
			requestOf(get("/lost", false)), requestOf(remove("/lost")),
		)
		c.expectReply(first, jute.CodeOK)
		c.expectReply(first+1, jute.CodeOK)
		c.expectReply(first+2, jute.CodeConnectionLoss)
		if h, _, err := c.tryReadMessage(); err == nil {
			t.Errorf("next message = xid %d, code %d; want a closed connection", h.Xid, h.Code)
		}
		connect().do(remove("/lost"), jute.CodeOK)
	}, withLossyTier(false))
}

func TestFailedStrongReadDoesNotStopEventualDelete(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(_ *testing.T, _ *agentServer, connect func() *rawClient) {
		c := connect()
		c.do(create("/eventual", "value"), jute.CodeOK)
		c.do(get("/lost", false), jute.CodeConnectionLoss)
		first := c.pipeline(requestOf(get("/eventual", false)), requestOf(remove("/eventual")))
		c.expectReply(first, jute.CodeOK)
		c.expectReply(c.xid, jute.CodeOK)
	}, withLossyTier(true))
}
