package membership

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/peernet"
)

// ErrJoinConflict indicates that a new member cannot join, because its Join addresses belong to
// different clusters.
var ErrJoinConflict = errors.New("the join addresses belong to different clusters")

// errLoneCluster replaces peernet.ErrNoMembers at a member that already has a cluster. The remedy
// of that error would only bring two clusters into contact.
var errLoneCluster = errors.New("the member there has no --join, and runs a cluster of its own; if it lost its disk and bootstrapped a second cluster, save any writes made there, then restart it with an empty data directory and all members in --join; if it belongs elsewhere, remove its address from --join")

// RecordJoinGreetings records the greetings from the Join addresses, and makes an undecided member
// join the cluster that they agree on. That cluster then takes precedence over any that dials it.
//
// An address that stops responding keeps its last report. Otherwise an outage of this member's own
// cluster would resolve a conflict in favour of the other one.
func (a *Affiliation) RecordJoinGreetings(greetings map[string]Greeting) {
	if !a.Undecided() {
		return
	}
	cluster := ""
	a.mu.Lock()
	for addr, x := range greetings {
		if x.Cluster == "" {
			delete(a.joinClusters, addr)
		} else {
			a.joinClusters[addr], cluster = x.Cluster, x.Cluster
		}
	}
	a.mu.Unlock()
	a.join(cluster)
}

// JoinConflict returns an error while this member cannot choose a cluster because its Join
// addresses report different ones.
func (a *Affiliation) JoinConflict() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.joinConflictLocked()
}

func (a *Affiliation) joinConflictLocked() error {
	if a.own.Cluster != "" || a.joining != "" || a.promised ||
		len(slices.Compact(slices.Sorted(maps.Values(a.joinClusters)))) < 2 {
		return nil
	}
	var reports []string
	for _, addr := range slices.Sorted(maps.Keys(a.joinClusters)) {
		reports = append(reports, addr+" is in cluster "+a.joinClusters[addr])
	}
	return fmt.Errorf("%w (%s), so this empty member joins none of them: correct those addresses or --join, and restart this member", ErrJoinConflict, strings.Join(reports, ", "))
}

// reportSplit adds a notice if p, a member of another cluster, shows that two clusters claim one
// member name and address. That happens when a wiped member has bootstrapped its own cluster.
//
// Neither cluster changes its behaviour. Both may have acknowledged writes, and an unrelated
// cluster that reuses the name and the address looks the same, so only an operator can discard one.
func (g *Greeter) reportSplit(p peernet.Peer) {
	a := g.affiliation
	var why string
	switch own := a.ClusterID(); {
	case own == "" || p.Cluster == "" || p.Unsolicited:
		return
	case p.Inbound:
		why = fmt.Sprintf("that cluster lists a member %q at this address, but this member is in cluster %s; %s", g.self, own, splitRemedy(g.self))
	case a.raft.Load() != nil && a.hasMember(p.Name):
		why = fmt.Sprintf("this member's cluster %s also lists a member %q; %s", own, p.Name,
			splitRemedy(p.Name))
	default:
		return
	}
	// Use separate keys for inbound and outbound connections, because one peer can cause a warning
	// for each.
	key := fmt.Sprintf("member %q of cluster %s", p.Name, p.Cluster)
	if p.Inbound {
		key = "cluster " + p.Cluster
	}
	if g.Notices.Record(key, why, true) {
		g.log.Warn("two clusters claim the same member", "peer", key, "why", why)
	}
}

func splitRemedy(name string) string {
	return fmt.Sprintf("if %q lost its disk and bootstrapped a second cluster, save any writes made there, then restart it with an empty data directory and all members in --join", name)
}
