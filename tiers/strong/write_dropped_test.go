package strong

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestWriteThatMemberDropsStopsItsPipeline(t *testing.T) {
	for name, test := range map[string]struct {
		outage time.Duration // before the first write, relative to Config.Patience
		first  tiers.Op
	}{
		"times out unsent":            {-time.Second, create("/first", "", tiers.Persistent)},
		"times out while held back":   {-time.Second, create("/missing/first", "", tiers.Persistent)},
		"refused after a long outage": {5 * time.Second, create("/first", "", tiers.Persistent)},
	} {
		t.Run(name, func(t *testing.T) {
			withFollower(t, func(t *testing.T, c *cluster, m *member, id tiers.SessionID) {
				write := func(p *tiers.Pipeline, op tiers.Op) error {
					txn := tiers.Txn{Session: id, Pipeline: p, Ops: []tiers.Op{op}}
					_, err := m.tier.Submit(t.Context(), txn).Wait(t.Context())
					return err
				}
				c.isolate(m)
				time.Sleep(m.tier.cfg.Patience + test.outage)
				pipeline := new(tiers.Pipeline)
				if err := write(pipeline, test.first); !errors.Is(err, tiers.ErrUnavailable) {
					t.Fatalf("write without a quorum = %v, want ErrUnavailable", err)
				}
				c.net.Heal()
				m.awaitMode(t, false)

				// The prediction that a write fails must not hide the gap either.
				second := create("/second", "", tiers.Persistent)
				for _, op := range []tiers.Op{second, set("/missing", "")} {
					if err := write(pipeline, op); !errors.Is(err, tiers.ErrUnavailable) {
						t.Errorf("%v in the same pipeline = %v, want ErrUnavailable", op.Kind, err)
					}
				}
				if err := write(new(tiers.Pipeline), second); err != nil {
					t.Errorf("create in a new pipeline = %v, want success", err)
				}
			})
		})
	}
}
