package agentclient

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// AttachAll implements sideband.BatchResumer.
func (s faultySessions) AttachAll(ctx context.Context, requests []sideband.ResumeRequest) {
	if hook := s.h.onBatch.Load(); hook != nil {
		(*hook)(requests)
	}
	for _, r := range requests {
		l, err := s.Attach(ctx, r.ID, r.Password, r.Timeout, r.Disconnect)
		owned, failed := s.h.Tier.Read(ctx,
			tiers.Query{Path: "/", Want: tiers.WantEphemerals, Session: r.ID})
		r.Done(sideband.ResumeResult{Lease: l, Local: failed == nil && len(owned.Children) == 0, Err: err})
	}
}

// openSessions opens sessions that must survive the test.
func openSessions(t *testing.T, c *Client, count int) []tiers.Lease {
	t.Helper()
	leases := make([]tiers.Lease, count)
	for i := range leases {
		var err error
		if leases[i], err = c.Sessions().Open(t.Context(), time.Minute, func(error) {}); err != nil {
			t.Fatal(err)
		}
	}
	return leases
}

// failOver restarts the only member, and waits until c has recovered.
func (h *testCluster) failOver(c *Client) {
	h.t.Helper()
	h.kill(0)
	h.start(0)
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()
	if _, err := c.Read(ctx, tiers.Query{Path: "/"}); err != nil {
		h.t.Fatalf("read after the failover: %v", err)
	}
}

func TestFailoverMovesOwnersOfEphemeralZnodesFirst(t *testing.T) {
	for _, resumed := range []bool{false, true} {
		t.Run(fmt.Sprintf("resumed=%v", resumed), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 1, memtier.Options{})
				c := h.client()
				leases := openSessions(t, c, 40)
				var owners []tiers.SessionID
				for _, l := range leases[20:24] {
					create := tiers.Op{Kind: tiers.OpCreate, Path: fmt.Sprint("/", l.ID),
						Mode: tiers.Ephemeral, ACL: tiers.OpenACL}
					txn := tiers.Txn{Session: l.ID, Ops: []tiers.Op{create}}
					if _, err := tiers.Do(t.Context(), c, txn); err != nil {
						t.Fatal(err)
					}
					owners = append(owners, l.ID)
				}
				if resumed { // by an agent that has not seen the creates
					previous := c
					c = h.client()
					for _, l := range leases {
						_, err := c.Sessions().Attach(t.Context(), l.ID, l.Password[:], l.Timeout,
							func(error) {})
						if err != nil {
							t.Fatal(err)
						}
					}
					previous.Close()
				}
				h.failOver(c)
				// Attachments have the numbers of their requests.
				c.sessions.mu.Lock()
				defer c.sessions.mu.Unlock()
				var order []tiers.SessionID
				for _, n := range slices.Sorted(maps.Keys(c.sessions.byAttachment)) {
					order = append(order, c.sessions.byAttachment[n].lease.ID)
				}
				if first := slices.Sorted(slices.Values(order[:len(owners)])); !slices.Equal(first, owners) {
					t.Errorf("the first sessions to move were %v, want the owners %v", first, owners)
				}
			})
		})
	}
}

// The moves wait for longer than an agent waits for the response to a ping, as they do behind a
// slow disk. There are more of them than the member accepts concurrently.
func TestLargeFailoverOutlastsSlowCommit(t *testing.T) {
	const count = protocol.MaxRequests + 500
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		openSessions(t, c, count)
		var batches, requests atomic.Int64
		committed := make(chan struct{})
		commit := sync.OnceFunc(func() { time.AfterFunc(5*time.Second, func() { close(committed) }) })
		h.onBatch.Store(new(func(batch []sideband.ResumeRequest) {
			batches.Add(1)
			requests.Add(int64(len(batch)))
			commit()
			<-committed
		}))
		h.failOver(c)
		if n := requests.Load(); n != count+1 { // the client has a session of its own
			t.Errorf("the member received %d requests to move a session, want %d", n, count+1)
		}
		if n := batches.Load(); n > count/2 {
			t.Errorf("the member resumed %d sessions in %d batches, want at most half as many", count, n)
		}
	})
}
