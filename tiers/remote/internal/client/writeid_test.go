package client

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// An agent that settles by plain xid must not receive the outcome of an acknowledged write.
func TestPlainXidDoesNotMatchAcknowledgedWrite(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		c := h.client()
		c.rpc.mu.Lock()
		c.rpc.qualifyXids = false
		c.rpc.mu.Unlock()
		l, err := c.Sessions().Open(tiers.ForClient(t.Context()), time.Minute, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		write := func(path string) tiers.Txn {
			ops := []tiers.Op{create(path, tiers.Persistent)}
			return tiers.Txn{Session: l.ID, Request: 1, Ops: ops}
		}
		if _, err := tiers.Do(t.Context(), h.Tier, write("/first")); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(t.Context(), tiers.Query{Path: "/first"}); err != nil {
			t.Fatal(err)
		}
		h.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		p := c.Submit(t.Context(), write("/second"))
		<-time.After(5 * time.Millisecond)
		host, _, _ := net.SplitHostPort(h.addrs[c.Member()[1]-'1'])
		h.net.Down(host)
		if _, err := p.Wait(t.Context()); !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("lost write returned %v, want ErrUnknownOutcome", err)
		}
	})
}
