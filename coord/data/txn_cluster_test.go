package data_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

const defaultMaxTxn = 4 << 20

// onCluster runs f on fake time. The first three nodes are members, and the fourth is an agent.
func onCluster(t *testing.T, f func(t *testing.T, nodes []strata.Client)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
		c.SetLatency(time.Millisecond, 3*time.Millisecond)
		agent := c.Agent(c.AddAgent())
		c.WaitReady()
		f(t, []strata.Client{c.Node(0), c.Node(1), c.Node(2), agent})
	})
}

// pausedHolder has not noticed that its lock is lost.
type pausedHolder struct{ *lock.Held }

func (pausedHolder) Context() context.Context { return context.Background() }

func TestTxnIsAtomicOnMembersAndAgents(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		ctx := t.Context()
		for i, n := range nodes {
			held, err := lock.New(n, "/locks/txn").Acquire(ctx)
			if err != nil {
				t.Fatal(err)
			}
			ephemeral, setting := fmt.Sprintf("/app/%d/alive", i), fmt.Sprintf("/config/%d/a", i)
			stats, err := new(data.Txn).Guard(held).CreateEphemeral(ephemeral, nil).
				Put(setting, nil).Commit(ctx, n)
			if err != nil {
				t.Fatal(err)
			}
			if own, err := n.Session(ctx); err != nil || stats[1].EphemeralOwner != own.ID() {
				t.Errorf("stat of the ephemeral = %+v, %v, want the caller's session as its owner",
					stats[1], err)
			}
			if err := held.Release(ctx); err != nil {
				t.Fatal(err)
			}
			begin := func() *data.Txn { return new(data.Txn).Put(setting, []byte("lost")) }
			for _, c := range []struct {
				txn  *data.Txn
				want error
				path string
			}{
				{begin().Guard(held), data.ErrNotHeld, held.Path()},
				{begin().Guard(pausedHolder{held}), data.ErrNotHeld, held.Path()},
				{begin().Put("/services/a", nil), tiers.ErrContract, "/services/a"},
				{begin().Put("/big", make([]byte, defaultMaxTxn+1)), tiers.ErrTooLarge, "/big"},
				{begin().CreateEphemeral(ephemeral, nil), tiers.ErrNodeExists, ephemeral},
			} {
				_, err := c.txn.Commit(ctx, n)
				wantTxnError(t, err, c.want, 1, c.path)
			}
			if stat, err := data.Stat(ctx, n, setting); err != nil || stat.Version != 0 {
				t.Errorf("failed transactions changed %s: %+v, %v", setting, stat, err)
			}
		}
	})
}

func TestConcurrentUpdatesLoseNoWriteOnMembersAndAgents(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		ctx := t.Context()
		const path, rounds = "/config/deep/count", 5
		var all sync.WaitGroup
		for _, n := range nodes {
			all.Go(func() {
				for range rounds {
					if _, err := data.Update(ctx, n, path, appendX); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		// Each node must see the previous write, although the route is readonly.
		want := rounds * len(nodes)
		for _, n := range nodes {
			_, err := data.Update(ctx, n, path, func(value []byte, _ bool) ([]byte, error) {
				if len(value) != want {
					return nil, fmt.Errorf("read %d bytes, want %d", len(value), want)
				}
				if want++; n == nodes[2] {
					want += defaultMaxTxn // the agent reads and writes a large value
				}
				return []byte(strings.Repeat("x", want)), nil
			})
			if err != nil {
				t.Error(err)
			}
			_, err = data.Update(ctx, n, "/services/a", appendX)
			if !errors.Is(err, tiers.ErrContract) {
				t.Errorf("Update on an eventual route = %v, want ErrContract", err)
			}
		}
	})
}
