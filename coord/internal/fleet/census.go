package fleet

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/sys/errno"
)

const (
	// seedsPerRound is the number of Join addresses to which a member announces its cluster in each
	// checkInterval.
	seedsPerRound = 8
	// maxProbes limits the concurrent calls of forEachAddress.
	maxProbes = 128
	// confirmationLifetime is the longest time for which announce skips a Join address whose
	// instance has confirmed that it knows the cluster. It must be well below the time that an
	// empty instance waits before it bootstraps a new one.
	confirmationLifetime = 1250 * time.Millisecond
)

// forEachAddress calls f concurrently for each address and waits for the calls to return. It starts
// no further calls once ctx is done.
func forEachAddress(ctx context.Context, addrs []string, f func(addr string)) {
	var work sync.WaitGroup
	defer work.Wait()
	slots := make(chan struct{}, maxProbes)
	for _, addr := range addrs {
		select {
		case <-ctx.Done():
			return
		case slots <- struct{}{}:
		}
		work.Go(func() {
			defer func() { <-slots }()
			f(addr)
		})
	}
}

// announce advertises the cluster to the Join addresses until ctx is done, so that instances with
// empty directories there do not bootstrap another one. It also reconnects members whose addresses
// changed.
func (ap *autopilot) announce(ctx context.Context) {
	var confirmed sync.Map // addresses of the seeds that have confirmed the cluster since cleared
	var cleared time.Time
	for next := 0; retry.Sleep(ctx, align.Until(checkInterval)) == nil; {
		if ap.member.ClusterID() == "" {
			continue
		}
		// Ignore DNS errors, so that one failing name does not keep the other addresses from
		// learning of the cluster.
		addrs := ap.instance.seeds.resolve(ctx).addrs
		var round []string
		for range min(seedsPerRound, len(addrs)) {
			if addr := addrs[next%len(addrs)]; addr != ap.instance.cfg.Host.Address() {
				round = append(round, addr)
			}
			next++
		}
		leader, _ := ap.member.Raft().Leader()
		if leader == "" || time.Since(cleared) > confirmationLifetime {
			confirmed.Clear()
			cleared = time.Now()
		}
		forEachAddress(ctx, round, func(addr string) {
			if _, skip := confirmed.Load(addr); !skip && ap.announceTo(ctx, addr) {
				confirmed.Store(addr, nil)
			}
		})
	}
}

// announceTo sends this instance's status to addr, and reports whether the instance there has
// confirmed that it belongs to the same cluster.
func (ap *autopilot) announceTo(ctx context.Context, addr string) bool {
	x, err := ap.instance.peers.exchangeWith(ctx, addr)
	if err != nil || x.Cluster != ap.member.ClusterID() {
		return false
	}
	known := ap.member.Roster().LiveAddresses()
	if slices.Contains(known, addr) {
		return true
	}
	var others []string
	if x.Votes {
		others = append(others, addr)
	}
	if leader, _ := ap.member.Raft().Leader(); leader == "" { // all known members may have left
		others = append(others, x.Members...)
	}
	for _, a := range others {
		if ctx.Err() != nil {
			return false
		}
		if err := ap.member.JoinGossip(a); err != nil {
			ap.log.Debug("failed to connect to a member for gossip", "address", a, "err", err)
		}
	}
	return !x.Votes // a voter that gossip did not list needs another look
}

// census tracks whether the leader must probe all known instances to learn which are still running.
// That is needed after each election, and whenever their reported status appears stale. Until it is
// done, the leader must not conclude that all instances are stopping.
type census struct {
	requested, completed int // generations
	requestedAt          time.Time
	// inherited holds the addresses of instances that the previous leader knew, and that this
	// leader has not probed yet.
	inherited []string
}

func (c *census) request() { c.requested, c.requestedAt = c.requested+1, time.Now() }

func (c *census) outstanding() bool { return c.completed != c.requested }

// runCensus probes all known instances whenever that is requested, until ctx is done.
func (ap *autopilot) runCensus(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-ap.censusDue:
		}
		ap.mu.Lock()
		c, addrs := ap.census, ap.peerAddresses()
		ap.mu.Unlock()
		if !c.outstanding() {
			continue
		}
		addrs = sortedUnion(addrs, ap.instance.seeds.resolve(ctx).addrs)
		forEachAddress(ctx, addrs, func(addr string) { ap.probe(ctx, addr) })
		ap.mu.Lock()
		ap.census.completed = c.requested
		if !ap.census.outstanding() && ap.member.Raft().Leads() {
			ap.census.inherited = nil
		}
		ap.mu.Unlock()
		_ = retry.Sleep(ctx, checkInterval) // the select above checks ctx
	}
}

// probe fetches the current status of the instance at addr. A non-voter that refuses the connection
// has exited and is forgotten. After any other error it may be paused or partitioned.
func (ap *autopilot) probe(ctx context.Context, addr string) {
	begun := time.Now()
	x, err := ap.instance.peers.exchangeWith(ctx, addr)
	if err == nil {
		ap.recordStatus(&x, &Status{Cluster: ap.member.ClusterID()})
		return
	}
	ap.mu.Lock()
	defer ap.mu.Unlock()
	for name, r := range ap.reports {
		switch {
		case r.Address != addr || r.Votes || r.last.After(begun):
		case !errno.Is(err, syscall.ECONNREFUSED):
			r.silent = true
		default:
			delete(ap.reports, name)
		}
	}
}

// peerAddresses returns the addresses of all instances that may be running and are not stopping.
// The caller holds mu.
func (ap *autopilot) peerAddresses() []string {
	var addrs []string
	for _, r := range ap.reports {
		if !r.Leaves {
			addrs = append(addrs, r.Address)
		}
	}
	return sortedUnion(addrs, ap.census.inherited)
}

// inherit stores the leader's list of instances, in case this member is elected next.
func (ap *autopilot) inherit(addrs []string) {
	ap.mu.Lock()
	defer ap.mu.Unlock()
	ap.census.inherited = addrs[:min(len(addrs), maxReports)]
}
