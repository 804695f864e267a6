package agentclient

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/wire"
)

// topology is the client's knowledge of the cluster's members.
type topology struct {
	mu       sync.Mutex
	members  []string // addresses; guarded by mu
	noQuorum bool     // as last reported by the member; guarded by mu
	cluster  string   // ID of the last verified peer, or empty; guarded by mu

	quarantined []string      // member names, as last reported; guarded by mu
	quarantines atomic.Uint32 // number of reports that added a name to quarantined

	noSessionIDs atomic.Bool   // as last reported by the member
	idsRanOut    notify.Signal // set with noSessionIDs; wakes quorumSearch
}

// applyUpdate processes a protocol.Topology from the member.
func (w *topology) applyUpdate(body []byte, pin *clusterPin) error {
	var now protocol.Topology
	if err := wire.Unmarshal(body, &now); err != nil {
		return err
	}
	if err := pin.accept(now.Cluster, now.Members); err != nil {
		return err
	}
	w.setMembers(now.Members, now.Cut)
	w.setCluster(now.Cluster)
	w.setQuarantined(now.Quarantined)
	w.setNoSessionIDs(now.NoSessionIDs)
	return nil
}

func (w *topology) setNoSessionIDs(none bool) {
	w.noSessionIDs.Store(none)
	if none {
		w.idsRanOut.Set()
	}
}

func (w *topology) setMembers(members []string, cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.members, w.noQuorum = members, cut
}

// lacksQuorum reports whether the member was last reported to have no quorum.
func (w *topology) lacksQuorum() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.noQuorum
}

func (w *topology) setQuarantined(names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.ContainsFunc(names, func(n string) bool { return !slices.Contains(w.quarantined, n) }) {
		w.quarantines.Add(1)
	}
	w.quarantined = names
}

// Quarantines returns a counter that increases whenever a member is newly reported as quarantined.
// Data that was cached before then may have come from that member's diverged replica.
func (c *Client) Quarantines() uint32 { return c.topology.quarantines.Load() }

// setCluster records the cluster of a verified peer.
func (w *topology) setCluster(cluster string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if cluster != "" {
		w.cluster = cluster
	}
}

// Whereabouts returns the last known cluster ID and member addresses. The caller must not modify
// the slice.
func (c *Client) Whereabouts() (cluster string, members []string) {
	c.topology.mu.Lock()
	defer c.topology.mu.Unlock()
	return c.topology.cluster, c.topology.members
}

// cachedCluster returns the ID of the cluster to which the zxids of cached data belong. Until the
// first connection, that is the cluster that an earlier run has pinned.
func (c *Client) cachedCluster() string {
	if cluster, _ := c.Whereabouts(); cluster != "" {
		return cluster
	}
	pinned, _ := c.pin.get()
	return cmp.Or(c.pin.predecessor(), pinned)
}

// Alone reports whether the cluster was last reported to have no quorum, either by the most
// recently connected member or through the relay.
func (c *Client) Alone() bool {
	return c.topology.lacksQuorum() || c.relayLacksQuorum()
}

// relayLacksQuorum reports whether a relay is connected, and has reported that it has no quorum.
func (c *Client) relayLacksQuorum() bool {
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	return c.rpc.relay != nil && c.rpc.relay.noQuorum.Load()
}

// ObservedAddr returns the address from which the last member saw the client connect: that of its
// host or its relay. It is invalid if unknown.
func (c *Client) ObservedAddr() netip.Addr {
	if at := c.observedAddr.Load(); at != nil {
		return *at
	}
	return netip.Addr{}
}
