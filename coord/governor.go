package coord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers/strong"
)

// governEvery is the interval at which a leader compares the settings that members were given.
const governEvery = 10 * time.Second

// governor decides the settings that the members have alike, where this member leads.
type governor struct {
	log       *slog.Logger
	agreement *agreement
	strong    *strong.Tier
	roster    *membership.Roster
	changing  chan struct{} // capacity 1: full while the settings are being changed
}

// run decides the cluster's settings, at the leader: once the level allows it, what its
// members run with; and then other timeouts of sessions, when all members are told the same new
// ones.
func (g *governor) run(ctx context.Context) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	var looked time.Time
	failed := ""
	for {
		var now time.Time
		select {
		case <-ctx.Done():
			return
		case now = <-tick.C:
		}
		if !g.strong.Leads() || g.strong.Level() == 0 {
			looked = time.Time{}
			continue
		}
		if s := g.agreement.now(); s.Revision > 0 && len(s.Closed) == 0 &&
			now.Sub(looked) < governEvery {
			continue
		}
		looked = now
		err := g.settle(ctx)
		if err != nil && ctx.Err() == nil && err.Error() != failed {
			failed = err.Error()
			g.log.Warn("the cluster's settings are not decided; trying again", "err", err)
		}
	}
}

// settle proposes what the members run with, or were told, if that decides anything new.
func (g *governor) settle(ctx context.Context) error {
	select {
	case g.changing <- struct{}{}:
		defer func() { <-g.changing }()
	default:
		return nil // an operator changes them
	}
	// What a lost leader has left: paths that it had closed, or a decision that came too late and
	// that no member has followed.
	now := g.agreement.now()
	last, err := decodeSettings(g.strong.Settings())
	if len(now.Closed) > 0 || err == nil && (last.Revision < now.Revision ||
		len(differences(last.Routes, now.Routes, sameReads)) > 0) {
		return g.reopen()
	}
	s, err := g.proposal(ctx)
	if err != nil || s.Revision == now.Revision {
		return err
	}
	return g.commit(&s)
}

// proposal returns the settings that the cluster should have, after asking all members: the present
// ones, or new ones with the next revision. Errors: *DisputeError names the member whose routes
// differ.
func (g *governor) proposal(ctx context.Context) (ClusterSettings, error) {
	var addrs []string
	servers := g.strong.Servers()
	for _, s := range servers {
		if addr, ok := g.roster.Address(s.Name); ok && s.Name != g.agreement.self {
			addrs = append(addrs, addr)
		}
	}
	offers := g.agreement.consult(ctx, addrs)
	me := g.agreement.offer()
	me.Joined = me.Old // a member that has just formed the cluster has shown nothing to anyone
	for i := range offers {
		offers[i].Joined = offers[i].Old
	}
	s, err := decide(&me, offers)
	if differs := (*RoutesError)(nil); errors.As(err, &differs) && differs.By != "" {
		err = &DisputeError{Members: [2]string{me.Member, differs.By},
			Routes: [2][]Route{differs.Told, differs.Cluster}}
	}
	if err != nil {
		return s, err
	}
	want := me.Told.timeouts()
	for _, x := range offers {
		if x.Told.timeouts() != want {
			want = timeouts{}
		}
	}
	if s.Revision > 0 && (want == (timeouts{}) || want == s.timeouts() ||
		len(offers)+1 < len(servers)) {
		return s, nil
	}
	if want != (timeouts{}) {
		s.setTimeouts(want)
	}
	s.Revision++
	if s.Revision == 1 {
		s.Since = time.Now().Round(time.Millisecond).UTC()
	}
	return s, nil
}

// reopen shows closed paths again as they were. Callers have filled changing.
func (g *governor) reopen() error {
	s := g.agreement.now()
	s.Closed = nil
	s.Revision++
	return g.commit(&s)
}

// commit makes settings the cluster's, by the log.
func (g *governor) commit(s *ClusterSettings) error {
	b, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode the cluster's settings: %w", err)
	}
	return g.strong.SetSettings(b, historyOf(s.Routes))
}
