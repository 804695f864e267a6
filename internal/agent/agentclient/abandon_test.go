package agentclient

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	// oneWayDelay is the network delay in these tests.
	oneWayDelay = 50 * time.Millisecond
	// beforeResponse is a timeout that expires after the member has executed a request, but before
	// its response arrives.
	beforeResponse = oneWayDelay * 3 / 2
)

// memberUsage waits for the messages in flight, and returns the numbers of sessions and watches
// that count against rate limits on the first member.
func (h *testCluster) memberUsage() (sessions, watches int) {
	time.Sleep(10 * oneWayDelay)
	h.servers[0].EachAgent(func(_ tiers.Tier, s, w int) {
		sessions, watches = sessions+s, watches+w
	})
	return sessions, watches
}

// A read can fail in the client after the member has set its watch. It must then neither add a
// watch nor remove the one that an earlier read set.
func TestFailedReadLeavesWatchesUnchanged(t *testing.T) {
	read := func(ctx context.Context, c *Client, q tiers.Query) error {
		_, err := c.Read(ctx, q)
		return err
	}
	follow := func(ctx context.Context, c *Client, q tiers.Query) error {
		_, err := c.Follow(ctx, q, nil).Wait(context.WithoutCancel(ctx))
		return err
	}
	for _, tc := range []struct {
		name                  string
		read                  func(context.Context, *Client, tiers.Query) error
		timeout, maxStaleness time.Duration
		wantErr               error
	}{
		{"Read times out", read, beforeResponse, 0, context.DeadlineExceeded},
		{"Follow times out", follow, beforeResponse, 0, context.DeadlineExceeded},
		{"response is stale", read, time.Minute, oneWayDelay, tiers.ErrStale},
	} {
		for state, want := range map[string]int{"no earlier watch": 0, "earlier watch": 1} {
			t.Run(tc.name+"/"+state, func(t *testing.T) {
				faketime.Test(t, func(t *testing.T) {
					contract := memtier.Full
					contract.Linearizable, contract.MaxStaleness = false, tc.maxStaleness
					h := newTestCluster(t, 1, memtier.Options{Contract: contract})
					c, events := h.client(), new(eventCounter)
					q := tiers.Query{
						Path: "/", Watch: &tiers.WatchSpec{Watcher: events, Scope: tiers.ScopeData},
					}
					if want == 1 {
						if err := read(t.Context(), c, q); err != nil {
							t.Fatal(err)
						}
					}

					h.net.SetDelay(oneWayDelay, oneWayDelay)
					ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
					defer cancel()
					if err := tc.read(ctx, c, q); !errors.Is(err, tc.wantErr) {
						t.Fatalf("read = %v, want %v", err, tc.wantErr)
					}
					if _, got := h.memberUsage(); got != want {
						t.Errorf("the member has %d watches, want %d", got, want)
					}

					set := tiers.Op{Kind: tiers.OpSetData, Path: "/", Version: tiers.AnyVersion}
					if _, err := tiers.Do(t.Context(), c, tiers.Txn{Ops: []tiers.Op{set}}); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Second)
					if got := int(events.Load()); got != want {
						t.Errorf("a write caused %d events, want %d", got, want)
					}
				})
			})
		}
	}
}

func TestUnwatchCoversReplacementByCanceledRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c, w := h.client(), new(eventCounter)
		q := tiers.Query{Path: "/", Watch: &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData}}
		if _, err := c.Read(t.Context(), q); err != nil {
			t.Fatal(err)
		}
		h.net.SetDelay(oneWayDelay, oneWayDelay)
		ctx, cancel := context.WithTimeout(t.Context(), beforeResponse)
		defer cancel()
		if _, err := c.Read(ctx, q); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Read = %v, want a timeout", err)
		}
		c.Unwatch(w, "", tiers.ScopeAny)
		if _, got := h.memberUsage(); got != 0 {
			t.Errorf("the member has %d watches after Unwatch, want 0", got)
		}
	})
}

func TestCanceledOpenReleasesItsSession(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		h.net.SetDelay(oneWayDelay, oneWayDelay)
		ctx, cancel := context.WithTimeout(t.Context(), beforeResponse)
		defer cancel()
		_, err := c.Sessions().Open(ctx, 30*time.Second, func(error) {})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Open = %v, want a timeout", err)
		}
		if got, _ := h.memberUsage(); got != 0 {
			t.Errorf("the member counts %d sessions, want 0", got)
		}
	})
}
