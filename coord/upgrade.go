package coord

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// ErrCantFollow: members of the cluster don't know the level that it shall be raised to.
var ErrCantFollow = errors.New("members can't follow yet")

// upgradeEvery is the interval at which a leader with Config.AutoUpgrade checks whether all members
// can follow.
const upgradeEvery = 5 * time.Second

// Upgrade is where the cluster stands between two releases.
//
// A cluster does what all its members understand: that is its level, of which release 0.1.0 knows
// the first, 0. What a later release brings begins when the level is raised, and from then on no
// member can go back to an earlier release.
type Upgrade struct {
	Level int `json:"level"` // of the cluster, as far as this member has applied
	// Newest is the highest level that a member knows.
	Newest int `json:"newest"`
	// Waits says of each member that keeps the cluster from Newest why it does.
	Waits []string `json:"waits,omitempty"`
}

// upgrader knows what the members' programs can do, and raises the cluster's level.
type upgrader struct {
	auto     bool // raise it as soon as all can follow
	log      *slog.Logger
	dir      *datadir.Dir
	strong   *strong.Tier
	roster   *roster
	greeter  *greeter
	governor *governor
	turns    *turns
}

// outlook tells which level the cluster could be raised to, and which members can't follow. asked
// has those that answered just now, by address; of the others counts what gossip has heard last.
func (u *upgrader) outlook(asked map[string]greeting) Upgrade {
	type known struct {
		name string
		release
		heard, alive bool
	}
	registered := u.strong.Registered()
	newest := max(u.greeter.program.Newest, u.strong.Level())
	var others []known
	for _, m := range u.roster.members() {
		if m.Name == u.roster.self || m.Role == "" && (m.State != stateAlive ||
			rankOf(registered, m) == strong.RankRemoved) {
			continue
		}
		k := known{name: m.Name, release: m.release, heard: m.wants != "",
			alive: m.State == stateAlive}
		if x, answered := asked[m.Address]; answered && x.Name == m.Name {
			k.release, k.heard = x.release, true
		}
		newest = max(newest, k.Newest)
		others = append(others, k)
	}
	up := Upgrade{Level: int(u.strong.Level()), Newest: int(newest)}
	for _, k := range append(others, known{name: u.roster.self, release: u.greeter.program,
		heard: true, alive: true}) {
		switch {
		case newest == u.strong.Level(), k.heard && k.Newest >= newest:
		case !k.heard:
			up.Waits = append(up.Waits, fmt.Sprintf("%s is away, and its version is not known: "+
				"start it, or remove it from the cluster", k.name))
		case k.alive:
			up.Waits = append(up.Waits, fmt.Sprintf("%s runs version %s: start it with a newer one",
				k.name, k.version()))
		default:
			up.Waits = append(up.Waits, fmt.Sprintf("%s is away, and ran version %s: start it "+
				"with a newer one, or remove it from the cluster", k.name, k.version()))
		}
	}
	return up
}

// Outlook tells the cluster's level, and whether it can be raised, as far as this member knows.
func (n *Node) Outlook() Upgrade { return of(n, (*member).outlook) }

func (m *member) outlook() Upgrade { return m.upgrader.outlook(nil) }

// Upgrade raises the cluster to the newest level that its members know. There is no way back: from
// then on members of earlier releases can't take part. It may be asked of any member. If all is
// done already, it changes nothing. Errors: ErrCantFollow, with the members and what to do;
// tiers.ErrReconfigInProgress; tiers.ErrUnavailable without a leader; tiers.ErrUnknownOutcome: the
// leader was lost meanwhile: ask again, which does no harm.
func (n *Node) Upgrade(ctx context.Context) (Upgrade, error) {
	m, err := n.asMember("upgrade the cluster")
	if err != nil {
		return Upgrade{}, err
	}
	_, err = m.leader.do(ctx, &leaderCall{
		method: methodUpgrade, call: &upgradeCall{},
		here: func(ctx context.Context) *leaderAnswer { return m.upgrader.raise(ctx, nil) },
		before: func() error { // a leader of 0.1.0 would not understand the question
			if u := m.outlook(); len(u.Waits) > 0 {
				return cantFollow(u)
			}
			return nil
		},
	})
	if err != nil {
		return m.outlook(), fmt.Errorf("coord: upgrade the cluster: %w", err)
	}
	m.catchUp(ctx)
	return m.outlook(), nil
}

// upgradeCall is an Upgrade on its way to the leader.
type upgradeCall struct {
	_msgpack struct{} `msgpack:",as_array"`
}

func cantFollow(u Upgrade) error {
	return fmt.Errorf("%w, so the level stays %d: %s", ErrCantFollow, u.Level,
		strings.Join(u.Waits, "; "))
}

// raise is Upgrade at the leader. Nobody is taken in meanwhile.
func (u *upgrader) raise(ctx context.Context, _ *upgradeCall) *leaderAnswer {
	switch {
	case !u.strong.Leads():
		return &leaderAnswer{Again: true}
	case !u.turns.enter():
		return refusal(tiers.ErrReconfigInProgress)
	}
	defer u.turns.leave()
	if err := u.turns.begin(ctx); err != nil {
		return refusal(err)
	}
	defer u.turns.end()
	var addrs []string
	for _, m := range u.roster.members() {
		if m.State == stateAlive && m.Name != u.roster.self {
			addrs = append(addrs, m.Address)
		}
	}
	up := u.outlook(u.greeter.askAll(ctx, addrs, u.greeter.introduction()))
	switch {
	case len(up.Waits) > 0:
		return refusal(cantFollow(up))
	case up.Newest > up.Level:
		if _, err := u.governor.proposal(ctx); err != nil {
			return refusal(fmt.Errorf("%w: %w", tiers.ErrBadArguments, err))
		}
		if err := u.strong.RaiseLevel(strong.Level(up.Newest)); err != nil {
			return refusal(err)
		}
		u.log.Info("raised the cluster's level: members of earlier releases can't take part "+
			"any more", "from", up.Level, "to", up.Newest)
	}
	return &leaderAnswer{Zxid: replicated{Tier: u.strong}.Zxid()}
}

// run raises the level once all members can follow, at the leader, if the operator wants that.
func (u *upgrader) run(ctx context.Context) {
	if !u.auto {
		return
	}
	tick := time.NewTicker(upgradeEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if up := u.outlook(nil); !u.strong.Leads() || up.Newest == up.Level || len(up.Waits) > 0 {
			continue
		}
		if err := u.raise(ctx, nil).fault(); err != nil {
			u.log.Debug("the cluster's level was not raised; trying again", "err", err)
		}
	}
}

// noteLevel notes the cluster's level in the directory, for programs that are too old for it.
func (u *upgrader) noteLevel() {
	level := u.strong.Level()
	err := u.dir.Update(func(m *datadir.Meta) bool {
		if level <= m.Level {
			return false
		}
		m.Format, m.Level = datadir.LevelFormat, level
		return true
	})
	why := ""
	if err != nil {
		why = err.Error()
	}
	if u.greeter.refused.news(datadir.MetaFile, why, true) && err != nil {
		u.log.Warn("could not note the cluster's level; trying again", "level", level, "err", err)
	}
}
