package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

const (
	// A member remembers at most maxKnownGroups groups, whose paths have at most maxKnownPath bytes.
	maxKnownGroups, maxKnownPath = 1000, 4 << 10

	// coordinatorSuffix ends the path of the lock for which all instances of a group campaign.
	coordinatorSuffix = "/shard-coordinator"
	// tableSuffix ends the path of a group's routing table, whose data is the shard.Spec.
	tableSuffix = "/shards"
)

// shardGroup is a shard group that a server has found.
type shardGroup struct {
	path    string
	stopped bool // it has no running instance
}

// shardRegistry finds the shard groups in a member's replica. The zero value is ready to use.
//
// A running group is found through the ephemeral znodes of its coordinator's election. Those
// disappear with the last instance, which is when the group most needs to be reported. Finding its
// persistent znodes would take a scan of the whole tree, and a shared index would need applications
// to write outside their own prefix. Each member therefore remembers the groups that it has seen
// running, until their routing table is deleted. [Shards.Remember] stores that list.
//
// Running groups come first, sorted by path. Stopped groups follow, the most recently stopped one
// first. Every limit truncates this order, so abandoned groups never displace running ones.
type shardRegistry struct {
	mu      sync.Mutex    // guards the fields below
	known   []string      // the remembered paths
	changed notify.Signal // set when known changes; nil if the list is not stored
	found   []shardGroup  // the result of the last scan, which is never modified
	until   time.Time     // when found expires
	cost    time.Duration // the duration of the last scan
}

// groups returns the result of a recent scan, or runs a new one. The member must have caught up,
// or it would forget the groups that its replica still lacks.
func (g *shardRegistry) groups(ctx context.Context, d sessioninfo.Directory) []shardGroup {
	g.mu.Lock()
	defer g.mu.Unlock()
	start := time.Now()
	if start.Before(g.until) {
		return g.found
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), surveyTimeout)
	defer cancel()
	g.update(ctx, tiers.As(d.Tier(), identity.Super()), runningGroups(d))
	g.cost = time.Since(start)
	g.until = time.Now().Add(max(minSurveyTTL, surveyShare*g.cost))
	return g.found
}

// update merges the running groups with the remembered ones. The caller must hold g.mu.
func (g *shardRegistry) update(ctx context.Context, t tiers.Tier, running map[string]bool) {
	stopped := slices.DeleteFunc(slices.Clone(g.known),
		func(path string) bool { return running[path] })
	var found []shardGroup
	var known []string
	for _, path := range slices.Concat(slices.Sorted(maps.Keys(running)), stopped) {
		remembered := len(known) < maxKnownGroups && len(path) <= maxKnownPath &&
			!lacksTable(ctx, t, path)
		if remembered {
			known = append(known, path)
		}
		if remembered || running[path] {
			found = append(found, shardGroup{path: path, stopped: !running[path]})
		}
	}

	if !slices.Equal(known, g.known) {
		g.changed.Set()
	}
	g.found, g.known = found, known
}

// runningGroups returns the paths at which a session campaigns to become a coordinator.
func runningGroups(d sessioninfo.Directory) map[string]bool {
	running := make(map[string]bool)
	for _, id := range d.IDs() {
		for _, znode := range d.Ephemerals(id) {
			path, ok := strings.CutSuffix(tiers.ParentPath(znode), coordinatorSuffix)
			if ok && path != "" {
				running[path] = true
			}
		}
	}
	return running
}

// lacksTable reports whether path certainly has no routing table. A failed read proves nothing.
func lacksTable(ctx context.Context, t tiers.Tier, path string) bool {
	v, err := t.Read(ctx, tiers.Query{Path: path + tableSuffix, Want: tiers.WantData, Prefix: true})
	if err != nil {
		return errors.Is(err, tiers.ErrNoNode)
	}
	var spec shard.Spec
	return json.Unmarshal(v.Data, &spec) != nil || spec.Shards < 1
}

// memberGroups returns the groups of this process's member, regardless of ACLs, and the member's
// tree. It fails if the process runs no member, or if the member's replica cannot be trusted.
func (s *Shards) memberGroups(ctx context.Context) ([]shardGroup, tiers.Tier, error) {
	d := s.Locks.Sessions.directory()
	if d == nil {
		return nil, nil, errNotMember
	}
	if err := d.Err(); err != nil {
		return nil, nil, fmt.Errorf("list the shard groups: %w", err)
	}
	if err := checkCaughtUp(s.Locks.Sessions.entry.Load(), "list the shard groups"); err != nil {
		return nil, nil, err
	}
	return s.registry.groups(ctx, d), d.Tier(), nil
}

var errNotMember = errors.New("list the shard groups: this server is not a member")
