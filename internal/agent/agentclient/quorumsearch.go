package agentclient

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
)

const (
	// quorumProbeInterval is the mean time between probes while the connected member has no quorum.
	quorumProbeInterval = 5 * time.Second
	// probeLookupTimeout is how long a probe waits for DNS. A lookup that takes longer continues in
	// the resolver, and serves the next probe.
	probeLookupTimeout = time.Second
	// One of directShare probes goes to a member's own address if the configured addresses are the
	// more likely way to a quorum.
	directShare = 5
	// A search for session IDs begins with quickProbes probes at a mean interval of
	// quickProbeInterval, because callers are waiting for it.
	quickProbes        = 10
	quickProbeInterval = 500 * time.Millisecond
)

var (
	errQuorumElsewhere = errors.New("the member has no quorum, but another member has one")
	errIDsElsewhere    = errors.New("the member has run out of session IDs, but another member has some")
)

// responses holds the last response from each dialed address. It is nil for an address at which
// nothing responded, or another cluster did.
type responses map[string]*protocol.Welcome

// quorumSearch looks for a member with a quorum while the connected one has none. The client cannot
// just wait, because a partitioned or quarantined member may never regain its quorum. Such a member
// soon reports no address but its own, so the search uses all that the client knows.
//
// A whole fleet searches during an outage, so each client makes only one probe per
// quorumProbeInterval, however many addresses it has. The probes alternate between two groups, and
// rotate within each:
//
//   - Direct addresses are those that members advertise or have advertised. Each leads to one
//     member, so that of the connected member is left out.
//   - Indirect addresses are the remaining configured ones, and the hosts of their DNS names. They
//     can be load balancers or relays, so they are probed even if they led to the connected member.
//
// Direct addresses get only one of directShare probes if none of them responds, as behind a
// firewall. The same applies behind a relay, which searches on behalf of its agents.
//
// A member that has run out of session IDs starts the same search, for a member that has both IDs
// and a quorum. Ordinary failovers ignore the IDs, so that they never delay existing sessions.
//
// The client keeps its connection until a probe succeeds, and then continues on the probe's
// connection. The search belongs to one connection, and to the goroutine that calls run.
type quorumSearch struct {
	cn        *connector
	link      *protocol.Link
	relayed   bool
	responses responses
	probes    int            // the number so far
	lastProbe map[string]int // the number of the last probe of each address
}

// newQuorumSearch returns the search for the connection l. It is called by Client.run.
func newQuorumSearch(cn *connector, l *protocol.Link, w *protocol.Welcome) *quorumSearch {
	s := &quorumSearch{
		cn: cn, link: l, relayed: w.Relayed, responses: responses{}, lastProbe: map[string]int{},
	}
	maps.Copy(s.responses, cn.responses)
	s.responses[l.Addr] = w
	return s
}

// run searches until it has closed the connection, or ctx is done. It also closes the connection if
// the cluster has been superseded. ctx must end with the connection.
func (s *quorumSearch) run(ctx context.Context) {
	c := s.cn.c
	quick := 0 // the number of quick probes so far
	interval := func() time.Duration {
		mean := quorumProbeInterval
		if s.needsSessionIDs() && quick < quickProbes {
			quick++
			mean = quickProbeInterval
		}
		return mean/2 + rand.N(mean)
	}
	timer := time.NewTimer(interval())
	defer timer.Stop()
	for s.link.Err() == nil {
		select {
		case <-timer.C:
		case <-c.topology.idsRanOut:
			if quick == 0 {
				timer.Reset(interval())
			}
			continue
		case <-ctx.Done():
			return
		}
		timer.Reset(interval()) // before the probe, so that silent addresses do not lower the rate

		if cluster, _ := c.pin.successor(); cluster != "" {
			s.link.Fail(errWrongCluster)
		} else if c.Alone() {
			s.probe(ctx)
		} else if s.needsSessionIDs() {
			s.probeForSessionIDs(ctx)
		}
	}
}

// needsSessionIDs reports whether the client opens sessions, and its member refuses them.
func (s *quorumSearch) needsSessionIDs() bool {
	return !s.cn.c.chunksOnly && s.cn.c.topology.noSessionIDs.Load()
}

// probeForSessionIDs dials the next address, and hands the connection over if that member has both
// session IDs and a quorum.
func (s *quorumSearch) probeForSessionIDs(ctx context.Context) {
	addr, _ := s.nextAddress(ctx)
	if addr == "" {
		return
	}
	d := s.cn.dial(ctx, addr, s.cn.c.cfg.Dial)
	s.responses[addr] = d.ownWelcome()
	switch {
	case d.err != nil:
	case d.welcome.Alone || d.welcome.NoSessionIDs:
		d.link.Fail(errUnused)
	default:
		s.cn.handOver(s.link, &d, errIDsElsewhere)
	}
}

// probe dials the next address, and hands the connection over if it is better than the current one.
func (s *quorumSearch) probe(ctx context.Context) {
	c := s.cn.c
	addr, isDirect := s.nextAddress(ctx)
	if addr == "" {
		return
	}

	// A relay behind a load balancer can lack a quorum, and still forward a probe to a member that
	// has one. If the client has such a member already, only a relay with a quorum is better.
	staleRelay := c.relayLacksQuorum()
	if staleRelay && !isDirect && !c.topology.lacksQuorum() {
		if d := s.cn.probe(ctx, addr, c.cfg.DialRelay); d.err != nil || d.welcome.Cut {
			return
		}
	}

	d := s.cn.dial(ctx, addr, c.cfg.Dial)
	s.responses[addr] = d.ownWelcome()
	switch {
	case d.err != nil:
	case d.welcome.Alone || !c.Alone():
		d.link.Fail(errUnused)
	case !staleRelay && s.isConnectedMember(d.welcome):
		// The member has regained its quorum, and has not reported that on the connection yet.
		d.link.Fail(errUnused)
		c.topology.setMembers(d.welcome.Members, false)
	default:
		s.cn.handOver(s.link, &d, errQuorumElsewhere)
	}
}

// isConnectedMember reports whether w, which may be nil, is from the connected member's process.
func (s *quorumSearch) isConnectedMember(w *protocol.Welcome) bool {
	return w != nil && w.Instance != 0 && w.Instance == s.link.Instance
}

// nextAddress chooses the address of the next probe, or returns "" if there is none.
func (s *quorumSearch) nextAddress(ctx context.Context) (addr string, isDirect bool) {
	direct := s.directAddresses()
	indirect := s.indirectAddresses(ctx, direct)
	share := 2
	if s.relayed || s.isUnreachable(direct) {
		share = directShare
	}

	// Forget the addresses that are no longer in use, because a search can last indefinitely.
	all := slices.Concat(direct, indirect)
	unused := func(a string) bool { return !slices.Contains(all, a) }
	maps.DeleteFunc(s.responses, func(a string, _ *protocol.Welcome) bool { return unused(a) })
	maps.DeleteFunc(s.lastProbe, func(a string, _ int) bool { return unused(a) })

	direct = slices.DeleteFunc(direct, func(a string) bool {
		return a == s.link.Addr || !s.relayed && s.isConnectedMember(s.responses[a])
	})
	s.probes++
	group := indirect
	isDirect = len(indirect) == 0 || len(direct) > 0 && s.probes%share == 0
	if isDirect {
		group = direct
	}
	if len(group) == 0 {
		return "", false
	}

	// The first rotation has a random order, which spreads a fleet over the members.
	shuffle(group)
	addr = slices.MinFunc(group, func(a, b string) int { return s.lastProbe[a] - s.lastProbe[b] })
	s.lastProbe[addr] = s.probes
	return addr, isDirect
}

// directAddresses returns the members' own addresses, including those in redirects.
func (s *quorumSearch) directAddresses() []string {
	c := s.cn.c
	_, reported := c.Whereabouts()
	_, pinned := c.pin.get()
	addrs := union(reported, pinned, c.findMembers())
	for _, w := range s.responses {
		if w != nil {
			addrs = union(addrs, w.Members)
		}
	}
	return addrs
}

// indirectAddresses returns the configured addresses that are not among the direct ones, under any
// name. A DNS name of several hosts is replaced by their addresses, because dialing the name would
// always reach the same host.
func (s *quorumSearch) indirectAddresses(ctx context.Context, direct []string) (addrs []string) {
	c := s.cn.c
	isDirect := func(a string) bool { return slices.Contains(direct, a) }
	seeds := slices.DeleteFunc(union(c.cfg.Members), isDirect)
	resolved := make([][]string, len(seeds))
	var lookups sync.WaitGroup
	for i, seed := range seeds {
		lookups.Go(func() { resolved[i] = c.lookup(ctx, seed, probeLookupTimeout) })
	}
	lookups.Wait()

	for i, seed := range seeds {
		hosts := hostsOf(seed, resolved[i])
		if len(hosts) > 1 || !slices.ContainsFunc(resolved[i], isDirect) {
			addrs = union(addrs, slices.DeleteFunc(hosts, isDirect))
		}
	}
	return addrs
}

// isUnreachable reports whether some of addrs have been dialed, and none of those has responded.
func (s *quorumSearch) isUnreachable(addrs []string) (unreachable bool) {
	for _, a := range addrs {
		w, dialed := s.responses[a]
		if w != nil {
			return false
		}
		unreachable = unreachable || dialed
	}
	return unreachable
}
