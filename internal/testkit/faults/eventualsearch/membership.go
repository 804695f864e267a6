package eventualsearch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord"
)

// changeTimeout limits each change of the members.
const changeTimeout = time.Minute

// changeMembers adds or removes members of a healthy cluster.
func (s *search) changeMembers() {
	s.diskLost = true
	switch servers := len(s.servers()); {
	case s.deployment == Fleet && servers > 3 && s.oneIn(2):
		s.scaleDown()
	case s.deployment == Fleet:
		s.deploy()
	case servers < 4, servers < 6 && s.oneIn(3):
		s.start(s.addMember(pick(s.rand, "a", "z")))
	case s.deployment == Cluster && !s.oneIn(3):
		s.leave(s.anyMember())
	default:
		s.evict(s.anyMember())
	}
}

// evict removes a member that has failed permanently.
func (s *search) evict(n *node) {
	s.kill(n)
	s.excuseLosses(n, true)
	s.remove(n)
	s.pass(15*time.Second, true)
	if s.deployment == Standalone {
		for _, m := range s.members() {
			m.process.standalone.Forget(n.name)
		}
		return
	}
	operator := s.anyMember().process.node
	err := s.change(func(ctx context.Context) error {
		return operator.ChangeMember(ctx, n.name, coord.RemoveMember, false)
	})
	if err != nil {
		s.logf("removing %s failed: %v", n, err)
	}
}

// leave removes a running member that has just accepted many writes. None of them may be lost.
func (s *search) leave(n *node) {
	s.burst(n, 1500)
	s.logf("%s leaves", n)
	leaver := n.process.node
	if err := s.change(func(ctx context.Context) error { return leaver.Leave(ctx, false) }); err != nil {
		s.logf("%s failed to leave: %v", n, err)
		return
	}
	s.crash(n)
	s.remove(n)
	s.passWrites(n)
	s.checked.Add(handovers, 1)
}

// change calls f with changeTimeout, and keeps the clients' sessions alive meanwhile.
func (s *search) change(f func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), changeTimeout)
	defer cancel()
	s.wait(func() { err = f(ctx) })
	return err
}

// deploy replaces some voters of a fleet, one at a time. Like a rolling deployment, it stops each
// one as soon as a new instance passes its readiness check.
func (s *search) deploy() {
	voters := s.members()
	for _, old := range voters[:1+s.rand.IntN(len(voters))] {
		n := s.addMember(pick(s.rand, "a", "z"))
		s.start(n)
		deadline := time.Now().Add(changeTimeout)
		for n.process == nil || n.process.node.DeployErr() != nil {
			if time.Now().After(deadline) {
				s.logf("%s does not become ready", n)
				return
			}
			s.step(true)
		}
		if len(s.servers()) > s.founders {
			s.retire(old)
		}
	}
}

// scaleDown stops some or all voters of a fleet together. At least three instances remain.
func (s *search) scaleDown() {
	for len(s.servers()) < 6 && !s.oneIn(4) {
		s.start(s.addMember(pick(s.rand, "a", "z")))
	}
	if s.awaitReady() {
		voters := s.members()
		s.retire(voters[:min(len(voters), len(s.servers())-3)]...)
	}
}

// retire closes instances of a fleet together, after one of them has accepted many writes. It
// deletes the directory of each instance whose Close succeeds, which must lose none of those
// writes.
func (s *search) retire(instances ...*node) {
	s.burst(instances[0], 1000)
	s.logf("retire %v", instances)
	errs := make([]error, len(instances))
	var closing sync.WaitGroup
	for i, n := range instances {
		p := n.process
		n.process = nil
		closing.Go(func() {
			errs[i] = p.node.Close()
			n.machine.PowerOff()
		})
	}
	s.wait(closing.Wait)

	for i, n := range instances {
		if errs[i] != nil {
			s.logf("%s ended with: %v", n, errs[i])
			s.start(n)
			continue
		}
		s.remove(n)
		s.checked.Add(handovers, 1)
	}
	for _, n := range s.nodes {
		s.awaitStart(n)
		n.join = s.addresses()
	}
	s.passWrites(instances...)
}

// passWrites records that the writes of members that have handed over now depend on an unknown
// successor, which may not have stored them yet.
func (s *search) passWrites(previous ...*node) {
	for _, k := range s.keys {
		for i := range k.writes {
			if w := &k.writes[i]; slices.Contains(previous, w.holder) {
				w.holder = nil
				w.storedAt = time.Now().Add(remoteFlush)
			}
		}
	}
}
