package agentclient

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// PinStore persists the ID of the one cluster that a Client may connect to.
type PinStore interface {
	// LoadPin returns the cluster ID and member addresses, or an empty ID if none is stored. It is
	// called for every connection until the client has settled on a cluster.
	LoadPin() (cluster string, members []string)
	// SavePin stores the cluster ID and member addresses. It is never called concurrently.
	SavePin(cluster string, members []string) error
}

// SuccessorSource is an optional capability of a PinStore. It lets an instance with the role Auto
// follow the cluster that an operator has recovered or restored in place of its own.
type SuccessorSource interface {
	// Successor returns the ID and the member addresses of the cluster that has replaced the pinned
	// one, or an empty ID. The client then switches to it without further evidence.
	Successor(pinned string) (cluster string, members []string)
}

const pinRetryInterval = 5 * time.Second

var errWrongCluster = fmt.Errorf("%w: cluster ID mismatch", tiers.ErrUnavailable)

// clusterPin records the one cluster that a client may use, so that it never fails over to a member
// of another. It is safe for concurrent use.
type clusterPin struct {
	store PinStore      // may be nil
	dirty notify.Signal // signals unsaved changes; capacity 1

	mu       sync.Mutex
	cluster  string   // empty until pinned
	members  []string // addresses, most recently advertised first; never modified in place
	replaced string   // the cluster that was pinned before the last adoption
}

func newClusterPin(store PinStore) *clusterPin {
	return &clusterPin{store: store, dirty: notify.NewSignal()}
}

// get returns the ID of the one cluster that the client may use, and its member addresses. The ID
// is empty until a cluster has been chosen.
func (p *clusterPin) get() (cluster string, members []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cluster == "" && p.store != nil {
		p.cluster, p.members = p.store.LoadPin()
	}
	return p.cluster, p.members
}

// verify returns errWrongCluster if the client is restricted to a cluster and a peer reports
// another ID or none.
func (p *clusterPin) verify(cluster string) error {
	switch pinned, _ := p.get(); {
	case pinned == "" || pinned == cluster:
		return nil
	case cluster == "":
		return fmt.Errorf("%w: the peer has not joined a cluster, but this agent is pinned to %s",
			errWrongCluster, pinned)
	default:
		return fmt.Errorf("%w: the peer belongs to cluster %s, but this agent is pinned to %s",
			errWrongCluster, cluster, pinned)
	}
}

// accept checks that a connected peer belongs to the client's cluster, and records the member
// addresses that it advertises. If the client has no cluster yet, it is restricted to the peer's
// from now on.
func (p *clusterPin) accept(cluster string, members []string) error {
	if err := p.verify(cluster); err != nil || cluster == "" {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cluster != "" && p.cluster != cluster { // another goroutine pinned a cluster after verify
		return errWrongCluster
	}
	members = union(members)
	if p.cluster == "" || countCommon(members, p.members) < len(members) {
		p.markDirty()
	}
	// Peers advertise only live members, so keep the stored address list from shrinking during an
	// outage. Otherwise an unrelated cluster at a single address could cover a majority of the
	// list, and the client would switch to it.
	all := union(members, p.members)
	p.cluster, p.members = cluster, all[:min(len(all), max(len(members), len(p.members)))]
	return nil
}

// replace restricts the client to a different cluster, and remembers the previous one.
func (p *clusterPin) replace(cluster string, members []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replaced, p.cluster, p.members = p.cluster, cluster, union(members)
	p.markDirty()
}

// successor returns the cluster that has replaced the client's according to the store, or an empty
// ID.
func (p *clusterPin) successor() (cluster string, members []string) {
	source, ok := p.store.(SuccessorSource)
	if !ok {
		return "", nil
	}
	pinned, _ := p.get()
	return source.Successor(pinned)
}

// predecessor returns the ID of the cluster that the client used before it last switched, if any.
func (p *clusterPin) predecessor() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.replaced
}

func (p *clusterPin) markDirty() {
	p.dirty.Set()
}

// persist saves changes of the cluster ID and member addresses in the background until ctx is done,
// so that a slow disk never delays a connection. It retries failed saves and logs the first failure
// of a series.
func (p *clusterPin) persist(ctx context.Context, log *slog.Logger) {
	var retry <-chan time.Time
	for done := false; !done; {
		select {
		case <-p.dirty:
		case <-retry:
		case <-ctx.Done():
			done = true
			if len(p.dirty) == 0 && retry == nil {
				return
			}
		}
		err := p.store.SavePin(p.get())
		if err != nil && retry == nil {
			log.Warn("failed to save the ID of the agent's cluster to disk; retrying", "err", err)
		}
		retry = nil
		if err != nil {
			retry = time.After(pinRetryInterval)
		}
	}
}

// union concatenates lists and drops duplicates.
func union(lists ...[]string) (all []string) {
	for _, s := range slices.Concat(lists...) {
		if !slices.Contains(all, s) {
			all = append(all, s)
		}
	}
	return all
}

// countCommon returns how many elements of a occur in b.
func countCommon(a, b []string) (n int) {
	for _, s := range a {
		if slices.Contains(b, s) {
			n++
		}
	}
	return n
}

// coversMajority reports whether the first list contains more than half of the distinct addresses
// in the second.
func coversMajority(addrs, all []string) bool {
	all = union(all)
	return 2*countCommon(all, addrs) > len(all)
}
