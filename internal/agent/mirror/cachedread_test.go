package mirror

import (
	"cmp"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// sharingUpstream wants every watch at the member, and records the shared and the deferred ones.
type sharingUpstream struct {
	*flakyUpstream

	state            agentclient.Connectivity
	hasWatch         bool // an identical watch exists
	shared, deferred int
}

func (u *sharingUpstream) Connectivity() agentclient.Connectivity { return u.state }
func (u *sharingUpstream) IsOrdered(tiers.Watcher) bool           { return true }
func (u *sharingUpstream) ResumeWatch(agentclient.Resumption)     { u.deferred++ }

func (u *sharingUpstream) JoinWatch(tiers.Query, tiers.Stat) bool {
	if u.hasWatch {
		u.shared++
	}
	return u.hasWatch
}

func TestDecideReadChoosesBetweenCacheMemberAndRefusal(t *testing.T) {
	const (
		online, failingOver = agentclient.Online, agentclient.FailingOver
		offline             = agentclient.Offline
		unreached           = tiers.Zxid(1000) // later than the cache
	)
	for name, x := range map[string]struct {
		state            agentclient.Connectivity
		path             string // "/a" if empty
		watch            *tiers.WatchSpec
		hasWatch         bool
		attempt          readAttempt
		want             verdict
		wantErr          error
		shared, deferred int
	}{
		"current cache":     {state: online, want: useCache},
		"lagging cache":     {state: online, attempt: readAttempt{seen: mark{zxid: unreached}}, want: askMember},
		"new watch":         {state: online, watch: &tiers.WatchSpec{}, want: askMember},
		"shared watch":      {state: online, watch: &tiers.WatchSpec{}, hasWatch: true, want: useCache, shared: 1},
		"failover, a watch": {state: failingOver, watch: &tiers.WatchSpec{}, want: useCache, deferred: 1},
		"strong route": {
			state: offline, attempt: readAttempt{contract: tiers.Contract{Linearizable: true}}, want: askMember,
		},
		"restored watch that has missed a change": {
			state: online, watch: &tiers.WatchSpec{Rearm: true}, hasWatch: true, want: askMember,
		},
		"failover, lagging cache": {
			state: failingOver, attempt: readAttempt{seen: mark{zxid: unreached}}, want: askMember,
		},
		"offline, lagging cache": {
			state: offline, attempt: readAttempt{seen: mark{zxid: unreached}}, want: useCache,
		},
		"offline, lagging cache, lock holder": {
			state: offline, want: refuse,
			attempt: readAttempt{seen: mark{zxid: unreached}, memberFailed: true, holder: true},
		},
		"offline, not cached": {
			state: offline, path: "/b", attempt: readAttempt{memberFailed: true}, want: refuse,
		},
		"offline, restored watch on a missing znode": {
			state: offline, path: "/b", watch: &tiers.WatchSpec{Rearm: true, ExpectMissing: true},
			want: useCache, wantErr: tiers.ErrNoNode, deferred: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				up := &sharingUpstream{
					flakyUpstream: newFlakyUpstream(t, "one"), state: x.state, hasWatch: x.hasWatch,
				}
				up.do(t, create("/a"))
				tier := Over(up, Options{Keep: []string{"/a"}, Room: -1})
				defer tier.Close()
				<-time.After(time.Second) // until the cache is loaded

				q := tiers.Query{Path: cmp.Or(x.path, "/a"), Want: tiers.WantStat, Watch: x.watch}
				if x.watch != nil {
					x.watch.Watcher, x.watch.Scope = new(events), tiers.ScopeData
				}
				x.attempt.contract.ReplicatedZxids = true
				_, got, err := tier.decideRead(t.Context(), &q, &x.attempt)
				if got != x.want || !errors.Is(err, x.wantErr) {
					t.Errorf("decideRead() = %v, %v; want %v, %v", got, err, x.want, x.wantErr)
				}
				if up.shared != x.shared || up.deferred != x.deferred {
					t.Errorf("shared %d watches and deferred %d, want %d and %d",
						up.shared, up.deferred, x.shared, x.deferred)
				}
			})
		})
	}
}
