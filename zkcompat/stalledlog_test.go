package zkcompat_test

import (
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
)

func TestServerRepliesWhileItsLogIsStalled(t *testing.T) {
	t.Parallel()
	var log clustertest.Log
	c := newTestServer(t, func(c *testConfig) { c.Logger = log.Logger() }).connect()
	log.Stall()
	defer log.Resume()
	invalid := jute.AuthRequest{Scheme: "nobody", Auth: []byte{}} // logged before the reply
	c.sendWithXid(xidAuth, jute.OpAuth, invalid.Append(nil))
	c.expectReply(xidAuth, jute.CodeAuthFailed)
}
