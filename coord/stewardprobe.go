package coord

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// seedsAtOnce is the number of seeds that a member contacts in one round.
	seedsAtOnce = 8
	// maxProbes limits the concurrent calls of forEachAddress.
	maxProbes = 128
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

// announce advertises the cluster to the seeds until ctx is done, so that seeds with empty
// directories do not bootstrap another one. It also reconnects members whose addresses changed.
func (s *steward) announce(ctx context.Context) {
	for next := 0; sleepFor(ctx, tendEvery); {
		if s.member.affiliation.ClusterID() == "" {
			continue
		}
		// A name that fails to resolve must not hide the cluster from the other seeds.
		addrs := s.instance.seeds.resolve(ctx).addrs
		var round []string
		for range min(seedsAtOnce, len(addrs)) {
			if addr := addrs[next%len(addrs)]; addr != s.member.cfg.Advertise {
				round = append(round, addr)
			}
			next++
		}
		forEachAddress(ctx, round, func(addr string) { s.announceTo(ctx, addr) })
	}
}

func (s *steward) announceTo(ctx context.Context, addr string) {
	x, err := s.instance.near.call(ctx, addr)
	if err != nil || x.Cluster != s.member.affiliation.ClusterID() {
		return
	}
	known := s.member.roster.LiveAddresses()
	if slices.Contains(known, addr) {
		return
	}
	var others []string
	if x.Votes {
		others = append(others, addr)
	}
	if leader, _ := s.member.strong.Leader(); leader == "" { // all known members may have left
		others = append(others, x.Members...)
	}
	for _, a := range others {
		if err := s.member.eventual.Join(a); err != nil {
			s.log.Debug("failed to join a member", "address", a, "err", err)
		}
	}
}

// census tracks the leader's probes of all known instances. A census follows each election and each
// sign that the reports are stale. The fleet cannot halt while one is outstanding.
type census struct {
	requested, completed int // generations
	requestedAt          time.Time
	// inherited holds addresses known to the previous leader that have not been probed yet.
	inherited []string
}

func (c *census) request() { c.requested, c.requestedAt = c.requested+1, time.Now() }

func (c *census) outstanding() bool { return c.completed != c.requested }

// runCensus takes a census whenever one is due, until ctx is done.
func (s *steward) runCensus(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.censusDue:
		}
		s.mu.Lock()
		c, addrs := s.census, s.peerAddresses()
		s.mu.Unlock()
		if !c.outstanding() {
			continue
		}
		addrs = sortedUnion(addrs, s.instance.seeds.resolve(ctx).addrs)
		forEachAddress(ctx, addrs, func(addr string) { s.probe(ctx, addr) })
		s.mu.Lock()
		if s.census.completed = c.requested; !s.census.outstanding() && s.member.strong.Leads() {
			s.census.inherited = nil
		}
		s.mu.Unlock()
		sleepFor(ctx, tendEvery)
	}
}

// probe refreshes the report of the instance at addr. A non-voter that refuses the connection has
// exited and is forgotten. After any other error it may be paused or partitioned.
func (s *steward) probe(ctx context.Context, addr string) {
	begun := time.Now()
	x, err := s.instance.near.call(ctx, addr)
	if err == nil {
		s.note(&x, &card{Cluster: s.member.affiliation.ClusterID()})
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, r := range s.reports {
		switch {
		case r.Address != addr || r.Votes || r.last.After(begun):
		case !errors.Is(err, syscall.ECONNREFUSED):
			r.silent = true
		default:
			delete(s.reports, name)
		}
	}
}

// peerAddresses returns the addresses of all instances that may be running and are not stopping.
// The caller holds mu.
func (s *steward) peerAddresses() []string {
	var addrs []string
	for _, r := range s.reports {
		if !r.Leaves {
			addrs = append(addrs, r.Address)
		}
	}
	return sortedUnion(addrs, s.census.inherited)
}

// inherit stores the leader's list of instances, in case this member is elected next.
func (s *steward) inherit(addrs []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.census.inherited = addrs[:min(len(addrs), maxReports)]
}
