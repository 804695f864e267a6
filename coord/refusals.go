package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/coord/internal/refusals"
	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/traffic"
)

// refuseLocksLevel is the feature level from which eventual routes refuse locks. A rolling upgrade
// thus breaks no application, and the operator can set Route.AllowLocks before raising the level.
const refuseLocksLevel = 4

// Refusal counts the writes of one kind that an eventual route has refused in one directory, at any
// member. It is reported for an hour after the last write, or until the route changes.
type Refusal struct {
	// Directory is the prefix that needs a strong route, usually a child of the eventual prefix.
	Directory string `json:"directory"`
	Operation string `json:"operation"` // such as "lock", "multi" or "conditional setData"
	// Tolerated marks locks that were accepted only because the cluster had a single member, or a
	// feature level below 4.
	Tolerated bool      `json:"tolerated"`
	Clients   []string  `json:"clients"` // up to three of the clients
	Requests  int64     `json:"requests"`
	Last      time.Time `json:"last"`
	Remedy    string    `json:"remedy"` // the shell command that moves Directory
}

// checkLock implements eventual.Config.CheckLock.
func (m *member) checkLock(txn *tiers.Txn) error {
	path := txn.Ops[0].Path
	if m.refusals.Route(path).AllowLocks {
		return nil
	}
	if m.strong.Level() >= refuseLocksLevel && len(m.strong.Servers()) != 1 {
		return &tiers.ContractError{
			Tier: TierEventual, Path: path, What: "a lock, election or semaphore",
			Hint: "it could have several holders, so run: " + m.refusals.Remedy(txn),
		}
	}
	if m.refusals.Record(traffic.Caller{}, txn, true) {
		m.log.Warn("a lock or election uses an eventual route, which cannot provide mutual exclusion across members: a cluster with several members refuses it from feature level 4",
			"path", path, "remedy", m.refusals.Remedy(txn))
	}
	return nil
}

// checkAllowLocks rejects the option allow-locks while a member would silently drop it.
func (m *member) checkAllowLocks(routes []Route) error {
	if !slices.ContainsFunc(routes, func(r Route) bool { return r.AllowLocks }) {
		return nil
	}
	if u := m.outlook(); u.Level < refuseLocksLevel && len(u.Waits) > 0 {
		return fmt.Errorf("%w: set allow-locks after upgrading all members, and before \"strata upgrade\"; locks are accepted until then: %s",
			tiers.ErrBadArguments, strings.Join(u.Waits, "; "))
	}
	return nil
}

// applySettings is the callback of routing.Agreement.Activate.
func (m *member) applySettings(was, now *routing.Settings) error {
	m.refusals.SetRoutes(now.Routes)
	return m.table.Apply(was, now)
}

// observeWrite records txn if an eventual route refuses it. p is the result of its submission.
func (m *member) observeWrite(ctx context.Context, txn tiers.Txn, p *tiers.Pending) {
	if len(txn.Ops) == 0 {
		return
	}
	_, err, done := p.Result()
	if done && !errors.Is(err, tiers.ErrContract) {
		return
	}
	// An eventual write is pending only while it waits for earlier requests of its session.
	if _, tier := m.table.Router.Route(txn.Ops[0].Path); !done && tier != m.eventual {
		return
	}
	captured := txn // keeps txn itself on the stack
	p.Then(func(_ tiers.Receipt, err error) {
		if errors.Is(err, tiers.ErrContract) {
			m.refusals.Record(traffic.CallerOf(ctx), &captured, false)
		}
	})
}

// shareRefusals sends this member's refusals to the other members until ctx is canceled.
func (m *member) shareRefusals(ctx context.Context) {
	m.refusals.Run(ctx, func(ctx context.Context, body []byte) {
		var calls sync.WaitGroup
		for _, peer := range m.roster.Listed() {
			if peer.Name == m.cfg.Name || peer.State != membership.StateAlive {
				continue
			}
			calls.Go(func() {
				_, err := m.greeter.CallMember(ctx, peerrpc.MethodRefusals, peer.Name, peer.Address, body)
				if err != nil { // expected for release 0.4.0 and earlier
					m.log.Debug("failed to report refused requests to a member", "to", peer.Name, "err", err)
				}
			})
		}
		calls.Wait()
	})
}

// recordHeldLocks warns of the locks that clients acquired before this member was upgraded. It
// scans the eventual tier only while the cluster has yet to refuse locks.
func (m *member) recordHeldLocks() {
	if m.strong.Level() >= refuseLocksLevel || !m.eventual.Complete() || !m.refusals.ScanDue() {
		return
	}
	held := eventual.NewImporter(m.eventual).Collect(func(path string) bool {
		return locknames.MatchEphemeral(path, func(string) bool { return false })
	})
	for i := range held {
		if z := &held[i]; z.Stat.EphemeralOwner != 0 {
			m.refusals.RecordHeld(z.Path, z.Stat.EphemeralOwner)
		}
	}
}

func (m *member) reportRefusals() ([]Refusal, int64) {
	m.recordHeldLocks()
	recent, total := m.refusals.Report()
	return convertAll(recent, func(r refusals.Refusal) Refusal { return Refusal(r) }), total
}
