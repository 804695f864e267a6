package agentclient

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestTxnReadNeverReturnsLaterValueAfterLostResponse(t *testing.T) {
	for changed, want := range map[string]error{"/other": nil, "/read": tiers.ErrUnknownOutcome} {
		t.Run(changed[1:], func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 3, memtier.Options{})
				c := h.client()
				read := create("/read", tiers.Persistent)
				read.Data = []byte("old")
				setup := tiers.Txn{Ops: []tiers.Op{read, create("/other", tiers.Persistent)}}
				r, err := tiers.Do(t.Context(), c, setup)
				if err != nil {
					t.Fatal(err)
				}
				h.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
				p := c.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{
					{Kind: tiers.OpCheckMzxid, Path: "/read", AsOf: r.Zxid},
					{Kind: tiers.OpGet, Path: "/read"}, create("/new", tiers.Persistent),
				}})
				<-time.After(15 * time.Millisecond) // the response is in flight
				host, _, _ := net.SplitHostPort(h.addrs[c.Member()[1]-'1'])
				h.net.Down(host)
				set := tiers.Op{Kind: tiers.OpSetData, Path: changed, Version: tiers.AnyVersion}
				if _, err := tiers.Do(t.Context(), h.Tier,
					tiers.Txn{Ops: []tiers.Op{set}}); err != nil {
					t.Fatal(err)
				}
				if r, err = p.Wait(t.Context()); !errors.Is(err, want) {
					t.Fatalf("transaction = %v, want %v", err, want)
				}
				if err == nil && (string(*r.Results[1].Data) != "old" || r.Results[2].Path != "/new") {
					t.Errorf("results = %+v, want the old value and the new path", r.Results)
				}
			})
		})
	}
}
