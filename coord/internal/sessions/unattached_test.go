package sessions_test

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

func TestRenewLeaseSendsHeartbeatOnlyForOwnerOfLiveSession(t *testing.T) {
	const timeout = 10 * time.Second
	for name, x := range map[string]struct {
		path        string // of the session's ephemeral znode, if not /locks/a
		terminating bool
		edit        func(*cluster, *sideband.LeaseRenewal)
		want        error
	}{
		"live session": {},
		"verification only": {
			edit: func(_ *cluster, r *sideband.LeaseRenewal) { r.Timeout = 0 },
		},
		"verification of a wrong password": {
			edit: func(_ *cluster, r *sideband.LeaseRenewal) { r.Timeout, r.Password = 0, nil },
			want: tiers.ErrBadPassword,
		},
		"wrong password": {
			edit: func(_ *cluster, r *sideband.LeaseRenewal) { r.Password[0]++ },
			want: tiers.ErrBadPassword,
		},
		"no password": {
			edit: func(_ *cluster, r *sideband.LeaseRenewal) { r.Password = nil },
			want: tiers.ErrBadPassword,
		},
		"expired session": {
			edit: func(c *cluster, r *sideband.LeaseRenewal) { c.expire(r.ID) },
			want: tiers.ErrSessionExpired,
		},
		"member behind the read": {
			edit: func(_ *cluster, r *sideband.LeaseRenewal) { r.Seen++ },
			want: tiers.ErrUnavailable,
		},
		"lowered maximum": {
			edit: func(c *cluster, _ *sideband.LeaseRenewal) { c.members[1].SetTimeouts(time.Second, timeout/2) },
			want: tiers.ErrBadArguments,
		},
		"terminating session":             {terminating: true, want: sessioninfo.ErrEnded},
		"no znode in the replicated tree": {path: "/services/a", want: tiers.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				var sent atomic.Bool
				c.restartWith(func(cfg *sessions.Config) {
					cfg.Terminating = func(tiers.SessionID) bool { return x.terminating }
					cfg.Renew = func(context.Context, tiers.SessionID) (time.Duration, error) {
						sent.Store(true)
						return timeout, nil
					}
				})
				host, other := c.members[0], c.members[1]
				l, _ := host.open(timeout)
				host.mustCreate(l.ID, cmp.Or(x.path, "/locks/a"))
				advance(time.Second)
				r := sideband.LeaseRenewal{
					ID: l.ID, Password: l.Password[:], Timeout: timeout, Seen: other.strong.Zxid(),
				}
				if x.edit != nil {
					x.edit(c, &r)
				}

				if _, err := other.RenewLease(t.Context(), r); !errors.Is(err, x.want) {
					t.Errorf("RenewLease = %v, want %v", err, x.want)
				}
				if want := x.want == nil && r.Timeout > 0; sent.Load() != want {
					t.Errorf("heartbeat sent = %t, want %t", sent.Load(), want)
				}
				if _, hosted := other.Hosted(l.ID); hosted {
					t.Error("the member has taken over the session")
				}
			})
		})
	}
}

func TestHostWithoutQuorumKeepsOnlyDetachedHTTPHolder(t *testing.T) {
	const timeout = 10 * time.Second
	for name, x := range map[string]struct{ http, detached, owns, kept bool }{
		"HTTP holder":               {http: true, detached: true, owns: true, kept: true},
		"attached HTTP contender":   {http: true, owns: true},
		"HTTP client without znode": {http: true, detached: true},
		"other holder":              {detached: true, owns: true},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 1, func(t *testing.T, c *cluster) {
				host, client := c.members[0], sessioninfo.NewRecord(sessioninfo.Description{}, nil)
				client.FixedTimeout = x.http
				l, err := host.Open(sessioninfo.WithRecord(t.Context(), client), timeout, func(error) {})
				if err != nil {
					t.Fatal(err)
				}
				if x.owns {
					host.mustCreate(l.ID, "/locks/a")
				}
				if x.detached {
					host.Detach(l)
				}
				host.strong.setReadOnly(true)
				advance(2 * timeout)
				if _, hosted := host.Hosted(l.ID); hosted != x.kept {
					t.Errorf("hosted after the timeout = %t, want %t", hosted, x.kept)
				}
			})
		})
	}
}
