package sessions_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// A ZooKeeper client must not learn of the expiry before its znodes are deleted, but an agent must
// stop retrying.
func TestTerminatingSessionCannotBeAttached(t *testing.T) {
	for name, x := range map[string]struct {
		connection sideband.Connection
		duringMove bool
		want       error
	}{
		"handshake":                 {want: tiers.ErrUnavailable},
		"agent":                     {connection: reattaching(0), want: tiers.ErrSessionExpired},
		"handshake during its move": {duringMove: true, want: tiers.ErrUnavailable},
		"agent during its move":     {connection: reattaching(0), duringMove: true, want: tiers.ErrSessionExpired},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				var terminating atomic.Int64
				c.restartWith(func(cfg *sessions.Config) {
					cfg.Terminating = func(id tiers.SessionID) bool { return int64(id) == terminating.Load() }
				})
				from, to := c.members[0], c.members[1]
				l, h := from.open(10 * time.Second)
				neighbor, _ := from.open(10 * time.Second)
				from.mustCreate(l.ID, "/locks/a")
				if x.duringMove {
					to.strong.afterOpen = func(id tiers.SessionID) { terminating.Store(int64(id)) }
				} else {
					terminating.Store(int64(l.ID))
					from.Terminate(l.ID)
					h.expectDisconnect(t, tiers.ErrSessionExpired)
					_, err := from.create(l.ID, "/services/a").Wait(t.Context())
					wantErr(t, err, tiers.ErrSessionExpired)
				}
				to.attachEntries(grouping{split: oneBatch}, []*batchEntry{
					{name: "terminating", lease: l, connection: x.connection, want: x.want},
					{name: "neighbor", lease: neighbor, local: true},
				})
				if at, _ := to.Heard(l.ID); !at.IsZero() {
					t.Error("the terminating session has a holder, want none")
				}
				if at, _ := c.hostOf(l.ID); !x.duringMove && at.member != from.number {
					t.Errorf("host = member %d, want member %d", at.member, from.number)
				}
			})
		})
	}
}

// Anyone can compute the password that ZooKeeper derives from a session's ID.
func TestZooKeeperPasswordResumesOnlyKnownSessionsDuringMigration(t *testing.T) {
	for name, migrating := range map[string]bool{"migration": true, "no migration": false} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *cluster) {
				if migrating {
					c.restartWith(func(cfg *sessions.Config) {
						cfg.Migration = func() migration.State { return migration.State{Phase: migration.Reversible} }
					})
				}
				to, from, crashed := c.members[0], c.members[1], c.members[2]
				cases := []struct {
					name   string
					host   *member
					offset tiers.SessionID // from the ID whose password is presented
					want   error
				}{
					{"held by a member", from, 0, nil},
					{"unknown", crashed, 0, tiers.ErrSessionExpired},
					{"another session's password", from, 1, tiers.ErrBadPassword},
				}
				var leases []tiers.Lease
				for _, x := range cases {
					l, _ := x.host.open(10 * time.Second)
					l.Password = migration.Password(l.ID + x.offset)
					leases = append(leases, l)
				}
				crashed.crash()
				for i, r := range to.attachAll(leases...) {
					want := cases[i].want
					if !migrating {
						want = tiers.ErrBadPassword
					}
					if !errors.Is(r.Err, want) {
						t.Errorf("%s: result = %+v, want error %v", cases[i].name, r, want)
					}
				}
			})
		})
	}
}

// The wait must end before the most impatient client of a batch tries another member.
func TestBatchWaitsForResyncOnlyBriefly(t *testing.T) {
	runCluster(t, 1, func(t *testing.T, c *cluster) {
		var resyncing atomic.Bool
		c.restartWith(func(cfg *sessions.Config) { cfg.Resyncing = resyncing.Load })
		m := c.members[0]
		long, _ := m.open(maxTimeout)
		short, _ := m.open(8 * time.Second)
		other, _ := m.open(maxTimeout)
		resyncing.Store(true)
		if r := m.attachAll(long, short, other)[1]; r.Err != nil || r.took != time.Second {
			t.Errorf("result during a resync = %+v, want success after an eighth of 8s", r)
		}
		time.AfterFunc(90*time.Millisecond, func() { resyncing.Store(false) })
		if r := m.attachAll(long)[0]; r.Err != nil || r.took > 200*time.Millisecond {
			t.Errorf("result of a short resync = %+v, want success within 200ms", r)
		}
	})
}
