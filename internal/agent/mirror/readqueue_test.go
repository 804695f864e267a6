package mirror

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// manualUpstream lets a test complete each Follow. Only /config is cacheable.
type manualUpstream struct {
	*fakeUpstream
	sent []*tiers.Pending
}

func (m *manualUpstream) Contract(path string) tiers.Contract {
	c := memtier.Full
	c.Linearizable, c.ReplicatedZxids = path != "/config", path != "/services"
	return c
}

func (m *manualUpstream) Follow(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending {
	m.sent = append(m.sent, new(tiers.Pending))
	return m.sent[len(m.sent)-1]
}

// The member rejects a cacheable read and its predecessor while the first read waits for a quorum.
func TestRejectedReadIsServedFromCacheInRequestOrder(t *testing.T) {
	for name, tc := range map[string]struct {
		firstShows tiers.Zxid
		firstErr   error
		later      string // the path of a later read, which succeeds
		want       error
	}{
		"earlier read fails":          {firstErr: tiers.ErrUnavailable},
		"earlier read is not newer":   {firstShows: 1},
		"earlier read is newer":       {firstShows: 100, want: tiers.ErrStale},
		"later read of the same tree": {later: "/strong", want: tiers.ErrStale},
		"later read of another tree":  {later: "/services"},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				tree := memtier.New(memtier.Options{})
				defer tree.Close()
				txn := tiers.Txn{Ops: []tiers.Op{create("/config")}}
				if _, err := tiers.Do(t.Context(), tree, txn); err != nil {
					t.Fatalf("create /config: %v", err)
				}
				up := &manualUpstream{fakeUpstream: &fakeUpstream{Tier: tree, tree: tree}}
				tier := Over(up, Options{Keep: []string{"/config"}})
				defer tier.Close()
				<-time.After(time.Second)
				follow := func(path string, after *tiers.Pending) *tiers.Pending {
					return tier.Follow(t.Context(), tiers.Query{Path: path, Session: 1}, after)
				}
				read := follow("/config", follow("/strong", follow("/strong", nil)))
				if tc.later != "" {
					follow(tc.later, read)
					up.sent[3].Complete(tiers.Receipt{}, nil)
				}
				up.sent[1].Complete(tiers.Receipt{}, tiers.ErrUnavailable)
				up.sent[2].Complete(tiers.Receipt{}, tiers.ErrStale)
				synctest.Wait()
				first := tiers.View{Stat: tiers.Stat{Mzxid: tc.firstShows}}
				up.sent[0].Complete(tiers.Receipt{View: first}, tc.firstErr)
				if _, err := read.Wait(t.Context()); !errors.Is(err, tc.want) {
					t.Errorf("read /config: %v, want %v", err, tc.want)
				}
			})
		})
	}
}

func TestMarkKeepsWriteInFlightAcrossGenerations(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const writer, other = 1, 2
		var m marks
		write := m.beginWrite(writer)
		<-time.After(2 * generation)
		m.of(other)
		<-time.After(2 * generation)
		m.endWrite(writer, write)
		if n := len(m.of(writer).open); n != 0 {
			t.Errorf("the session has %d writes in flight after its only one completed, want 0", n)
		}
	})
}
