package coord

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers/strong"
)

// voterProbeTimeout is how long a voter may take to respond before it counts as unavailable.
const voterProbeTimeout = 2 * time.Second

// VoterStatus is the availability of a voter, as seen from one member.
type VoterStatus struct {
	Name string
	// Problem is the reason why the voter does not count toward a quorum, or empty if it does.
	Problem string
	// Wiped is set if the member runs with an empty data directory. It cannot vote until a quorum
	// of the other voters has admitted it.
	Wiped bool
}

// Voters probes the voters of the Raft configuration and returns them sorted by name. A voter that
// does not respond within two seconds, or before ctx is done, is reported as unreachable.
//
// It returns nil on a node that is not part of a cluster's configuration: an agent, a Role: Auto
// instance without a vote, or a member that has not joined yet or was removed.
func (n *Node) Voters(ctx context.Context) []VoterStatus {
	return fromMember(n, func(m *member) []VoterStatus { return m.probeVoters(ctx) })
}

func (m *member) probeVoters(ctx context.Context) []VoterStatus {
	// Report no voters before the first election. Until then, the Raft log has only the bootstrap
	// configuration, and another voter's empty log does not mean that it has lost data.
	self, err := m.strong.StatusOf(ctx, m.cfg.Name)
	if err != nil || self.LastIndex <= 1 || m.removal.Err() != nil {
		return nil
	}
	voters := slices.DeleteFunc(m.roster.Members(),
		func(x membership.Peer) bool { return x.Role != string(Voter) })
	if len(voters) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, voterProbeTimeout)
	defer cancel()
	statuses := make([]VoterStatus, len(voters))
	var probes sync.WaitGroup
	for i := range voters {
		probes.Go(func() { statuses[i] = m.probeVoter(ctx, &voters[i]) })
	}
	probes.Wait()
	return statuses
}

func (m *member) probeVoter(ctx context.Context, x *membership.Peer) VoterStatus {
	v := VoterStatus{Name: x.Name}
	// Both cases indicate a voter whose disk was wiped. Either it responds with an empty log, or it
	// is rejected because the cluster has registered a different data directory under its name.
	switch s, err := m.strong.StatusOf(ctx, x.Name); {
	case err == nil && s.Term == 0 && s.LastIndex == 0, err != nil && m.roster.HasOtherDataDir(x):
		v.Problem, v.Wiped = "empty data directory", true
	case err != nil && x.State == "left":
		v.Problem = "stopped"
	case err != nil:
		v.Problem = "unreachable"
	default:
		v.Problem = voterProblem(s)
		if s.Diverged {
			m.quarantines.note(x.Name)
		}
	}
	return v
}

// voterProblem returns the reason why a responsive member does not count toward a quorum, if any.
func voterProblem(s *strong.PeerStatus) string {
	switch {
	case s.Diverged:
		return "quarantined"
	case s.CertificateExpired:
		return "expired certificate"
	case s.Disk != "":
		return "disk: " + s.Disk
	}
	return ""
}

// problem returns the reason why this member does not count toward a quorum, if any.
func (m *member) problem() string {
	self, err := m.strong.StatusOf(context.Background(), m.cfg.Name)
	if err != nil {
		return "" // unreachable: a member reads its own status without a request
	}
	return voterProblem(self)
}

var (
	errNoQuorum  = errors.New("not connected to a leader with a quorum: start the other voters or repair the network")
	errNoVoteYet = errors.New("waiting to be promoted to a voter")
)

// QuorumErr is a stricter, non-blocking form of [Node.ReadyErr], for readiness probes that gate
// evictions and rolling restarts. It also returns an error while:
//   - the node is not connected to a quorum;
//   - its disk is failing or full;
//   - its certificate has expired;
//   - it is to become a voter, but has no vote yet.
func (n *Node) QuorumErr() error {
	if err := n.ReadyErr(); err != nil {
		return err
	}
	var err error
	if m := memberOf(n); m != nil {
		err = m.quorumErr()
	} else if n.QuorumLost() {
		err = errNoQuorum
	}
	if a, ok := n.backend.(*autoNode); ok {
		return a.withRemedy(err)
	}
	return err
}

// DeployErr is the non-blocking readiness check for a service that embeds Strata. It keeps a rolling
// deployment from stopping voters faster than the cluster can replace them.
//
// With Role Auto, it first returns nil when the node is ready, the cluster has a quorum, no failed
// or stopping voter awaits a replacement that a running instance can provide, and no voter is still
// copying the znodes of eventual routes. With other roles, it first returns nil when
// [Node.QuorumErr] does. From then on it always returns nil, so that an outage of the cluster takes
// no running instance out of its load balancer.
func (n *Node) DeployErr() error {
	if n.deployed.Load() {
		return nil
	}
	check := n.QuorumErr
	if a, ok := n.backend.(*autoNode); ok {
		check = a.deployErr
	}
	if err := check(); err != nil {
		return err
	}
	n.deployed.Store(true)
	return nil
}

func (m *member) quorumErr() error {
	// A node with Role Auto can be ready through its connection to a remote member, so also check
	// that its local member is ready.
	if err := m.readyErr(); err != nil {
		return err
	}
	if err := m.strong.DiskErr(); err != nil {
		return err
	}
	if problem := m.problem(); problem != "" {
		return errors.New(problem)
	}
	if leader, _ := m.strong.Leader(); leader == "" || m.readOnly() {
		return errNoQuorum
	}
	self := membership.Peer{
		Name: m.cfg.Name, Identity: m.affiliation.Identity(),
	}
	demoted := membership.RankOf(m.strong.Registered(), self) == strong.RankReplica
	if m.cfg.Role == Voter && !m.hasVote() && !demoted {
		return errNoVoteYet
	}
	return nil
}

// hasVote reports whether this member is a voter in the Raft configuration.
func (m *member) hasVote() bool {
	return slices.ContainsFunc(m.strong.Servers(),
		func(s strong.Server) bool { return s.Name == m.cfg.Name && s.Voter })
}
