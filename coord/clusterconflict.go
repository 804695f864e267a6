package coord

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/peernet"
)

var errJoinConflict = errors.New("the join addresses belong to different clusters")

// joinReported records the greetings from the Join addresses, and makes an undecided member join
// the cluster that they agree on. That cluster then takes precedence over any that dials it.
//
// An address that stops responding keeps its last report. Otherwise an outage of this member's own
// cluster would resolve a conflict in favour of the other one.
func (b *belonging) joinReported(greetings map[string]greeting) {
	if !b.undecided() {
		return
	}
	cluster := ""
	b.mu.Lock()
	for addr, x := range greetings {
		if x.Cluster == "" {
			delete(b.joinClusters, addr)
		} else {
			b.joinClusters[addr], cluster = x.Cluster, x.Cluster
		}
	}
	b.mu.Unlock()
	b.join(cluster)
}

// joinConflict returns an error while this member cannot choose a cluster because its Join
// addresses report different ones.
func (b *belonging) joinConflict() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.joinConflictLocked()
}

func (b *belonging) joinConflictLocked() error {
	if b.own.Cluster != "" || b.joining != "" || b.promised ||
		len(slices.Compact(slices.Sorted(maps.Values(b.joinClusters)))) < 2 {
		return nil
	}
	var reports []string
	for _, addr := range slices.Sorted(maps.Keys(b.joinClusters)) {
		reports = append(reports, addr+" is in cluster "+b.joinClusters[addr])
	}
	return fmt.Errorf("%w (%s), so this empty member joins none of them: correct those addresses "+
		"or --join, and restart this member", errJoinConflict, strings.Join(reports, ", "))
}

// reportSplit adds a notice if p, a member of another cluster, shows that two clusters claim one
// member name and address. That happens when a wiped member has bootstrapped its own cluster.
//
// Neither cluster changes its behaviour. Both may have acknowledged writes, and an unrelated
// cluster that reuses the name and the address looks the same, so only an operator can discard one.
func (g *greeter) reportSplit(p peernet.Peer) {
	b := g.belonging
	var why string
	switch own := b.cluster(); {
	case own == "" || p.Cluster == "" || p.Unsolicited:
		return
	case p.Inbound:
		why = fmt.Sprintf("that cluster lists a member %q at this address, but this member is in "+
			"cluster %s; %s", g.self, own, splitRemedy(g.self))
	case b.tier.Load() != nil && b.hasMember(p.Name):
		why = fmt.Sprintf("this member's cluster %s also lists a member %q; %s", own, p.Name,
			splitRemedy(p.Name))
	default:
		return
	}
	// The key keeps the two directions apart, because both can occur with one peer.
	key := fmt.Sprintf("member %q of cluster %s", p.Name, p.Cluster)
	if p.Inbound {
		key = "cluster " + p.Cluster
	}
	if g.notices.news(key, why, true) {
		g.log.Warn("two clusters claim the same member", "peer", key, "why", why)
	}
}

func splitRemedy(name string) string {
	return fmt.Sprintf("if %q lost its disk and bootstrapped a second cluster, save any writes "+
		"made there, then restart it with an empty data directory and --join", name)
}
