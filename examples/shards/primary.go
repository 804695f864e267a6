package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/shard"
)

// minReplicas is the number of replicas that must have a write before it is acknowledged.
const minReplicas = 2

// write is a client's request to the primary.
type write struct {
	key, value string
	done       chan error // buffered
}

// primary is the state of one Primary callback. It maintains the store's invariant: every replica
// in the in-sync set has every acknowledged write.
type primary struct {
	server     *server
	local      *replica
	shard      int
	token, seq int64
	// synced holds the replicas that receive writes. If there are at least minReplicas, they are
	// exactly the in-sync set. Otherwise, writes fail.
	synced []replicaRef
}

// runPrimary is the Primary callback. It executes the shard's writes one at a time.
func (s *server) runPrimary(ctx context.Context, n int, token int64, ready func()) {
	p := &primary{server: s, local: s.replicas[n].Load(), shard: n, token: token}
	if err := p.takeOver(ctx); err != nil {
		shard.Fail(ctx, err)
		return
	}
	ready()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			_ = p.repair(ctx) // the next tick retries
		case w := <-p.local.writes:
			err := p.replicate(ctx, w)
			if err != nil && p.repair(ctx) == nil {
				err = p.replicate(ctx, w)
			}
			w.done <- err
		}
	}
}

// takeOver gives the local replica all acknowledged writes. The previous primary cannot acknowledge
// any more: it can no longer change the in-sync set, and one replica in it has a newer token.
func (p *primary) takeOver(ctx context.Context) error {
	if p.local == nil {
		return errors.New("the shard is not loaded")
	}
	set, err := updateInSync(ctx, p.server.node, p.shard, p.token,
		func(set []replicaRef) []replicaRef { return set })
	if err != nil {
		return err
	}
	if slices.Contains(set, p.local.ref) {
		set = []replicaRef{p.local.ref}
	}
	var source reply
	for _, ref := range set {
		if source, err = p.send(ctx, ref, message{Fetch: true}); err == nil {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("no in-sync replica is available: %w", err)
	}
	if _, err := p.send(ctx, p.local.ref, message{Snapshot: true, Values: source.Values}); err != nil {
		return err
	}
	return p.repair(ctx)
}

// replicate stores a write in all in-sync replicas. The local one is last, so that readers do not
// see a write that a failover would undo.
func (p *primary) replicate(ctx context.Context, w write) error {
	if len(p.synced) < minReplicas {
		return errors.New("too few replicas are in sync")
	}
	for _, ref := range p.synced {
		if _, err := p.send(ctx, ref, message{Values: map[string]string{w.key: w.value}}); err != nil {
			return err
		}
	}
	return nil
}

// repair makes the in-sync set match the replicas that Strata has placed and that are reachable.
func (p *primary) repair(ctx context.Context) error {
	peers, err := shard.ReadPeers(ctx)
	if err != nil {
		return err
	}
	var synced []replicaRef
	for _, peer := range slices.Concat(peers.Loaded, peers.Loading) {
		// A crashed process stays listed for a while, and its successor may have the same address.
		ref, err := p.sync(ctx, peer.Addr)
		if err == nil && ref != p.local.ref && !slices.Contains(synced, ref) {
			synced = append(synced, ref)
		}
	}
	synced = append(synced, p.local.ref)
	if slices.Equal(synced, p.synced) {
		return nil
	}
	p.synced = nil // the set is unknown if the update fails
	_, err = updateInSync(ctx, p.server.node, p.shard, p.token, func(set []replicaRef) []replicaRef {
		switch {
		case len(synced) >= minReplicas:
			return synced
		case len(set) > 0 && !slices.Contains(set, p.local.ref):
			return append(set, p.local.ref)
		}
		return set // writes fail, so even the unreachable replicas stay in sync
	})
	if err == nil {
		p.synced = synced
	}
	return err
}

// sync ensures that the replica at addr has all acknowledged writes.
func (p *primary) sync(ctx context.Context, addr string) (replicaRef, error) {
	for _, ref := range p.synced {
		if ref.Addr == addr {
			_, err := p.send(ctx, ref, message{}) // checks that it still exists
			return ref, err
		}
	}
	contents, err := p.send(ctx, p.local.ref, message{Fetch: true})
	if err != nil {
		return replicaRef{}, err
	}
	filled, err := p.send(ctx, replicaRef{Addr: addr}, message{Snapshot: true, Values: contents.Values})
	return replicaRef{addr, filled.ID}, err
}

// send numbers a message and delivers it to a replica.
func (p *primary) send(ctx context.Context, to replicaRef, m message) (reply, error) {
	p.seq++
	m.Shard, m.ID, m.Token, m.Seq = p.shard, to.ID, p.token, p.seq
	if to == p.local.ref {
		return p.local.apply(m)
	}
	return p.server.post(ctx, to.Addr, m)
}
