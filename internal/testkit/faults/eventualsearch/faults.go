package eventualsearch

import (
	"os"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// runRound injects faults while the clients write, and then repairs them.
func (s *search) runRound(round int) {
	s.diskLost = false
	s.replenish()
	s.pass(2*time.Second, false) // the new clients connect
	s.raceCreates()
	s.pass(8*time.Second, true)

	if s.retention > 0 && s.deployment == Standalone && s.oneIn(4) {
		s.runBriefly(s.anyMember())
		s.logf("stay calm until the members have forgotten that run")
		s.pass(s.retention+time.Minute, s.oneIn(2))
	}
	if s.deployment == Fleet || s.oneIn(3) {
		s.changeMembers()
	}

	// Only the journal can preserve the writes of an isolated member.
	n := s.anyMember()
	s.isolate(n)
	s.killOnSlowDisk(n, round == 1)
	s.heal()
	s.start(n)
	s.pass(s.seconds(1, 5), true)

	s.interruptions.Store(int32(s.rand.IntN(3)))
	if s.outlastsRetention {
		s.outlastRetention()
	}
	// Together, these faults must be shorter than the retention.
	for range 2 + s.rand.IntN(4) {
		s.injectFault()
		s.pass(pick(s.rand, time.Second, s.seconds(2, 10), s.seconds(10, 30)), true)
	}
	if s.retention == 0 {
		s.pass(s.seconds(0, 90), true)
	}

	// Most large syncs follow a repair, so the first repair is interrupted too.
	for _, interruptions := range []int32{2, 0} {
		s.interruptions.Store(interruptions)
		s.heal()
		for _, n := range s.nodes {
			s.net.Thaw(n.machine.IP)
		}
		s.startAll()
		s.pass(s.seconds(5, 12), s.oneIn(2))
	}
}

// outlastRetention partitions one or two members for longer than tombstones are retained.
func (s *search) outlastRetention() {
	s.away = slices.Compact([]*node{s.anyMember(), s.anyMember()}[:pick(s.rand, 1, 1, 2)])
	s.isolate(s.away...)
	s.burst(s.anyMember(), 300)
	if s.oneIn(2) {
		s.kill(s.away[0])
	}
	const parts = 4
	for range parts {
		s.pass(s.retention/parts+s.seconds(5, 15), !s.oneIn(4))
		if s.oneIn(2) {
			s.injectFault()
		}
	}
	s.away = nil
}

// injectFault starts or repairs one random fault.
func (s *search) injectFault() {
	n := pick(s.rand, s.servers()...)
	switch s.rand.IntN(15) {
	case 0, 1:
		s.split(2)
	case 2:
		s.split(3)
	case 3:
		if to := pick(s.rand, s.nodes...); to != n {
			s.logf("cut the link from %s to %s", n, to)
			s.net.Cut(n.machine.IP, to.machine.IP)
		}
	case 4:
		s.heal()
	case 5:
		s.burst(n, 50)
		s.killSoon(n)
	case 6:
		s.killOnSlowDisk(n, true)
	case 7:
		_ = s.stop(n) // n keeps its directory
	case 8:
		s.restart(n)
	case 9:
		s.runBriefly(n)
	case 10:
		s.wipe(n)
	case 11:
		s.logf("pause %s", n)
		s.net.Freeze(n.machine.IP)
	case 12:
		for _, n := range s.nodes {
			if !slices.Contains(s.away, n) {
				s.start(n)
			}
		}
	case 13:
		s.killOnSlowDisk(n, false)
	}

	// Only a member that misses many writes needs a sync with several pages.
	if s.oneIn(2) {
		writer := s.anyMember()
		s.logf("burst at %s", writer)
		s.burst(writer, pick(s.rand, 200, 200, 1500))
	}
}

// heal ends all partitions, except that of the members that are away.
func (s *search) heal() {
	s.logf("heal")
	s.net.Heal()
	if len(s.away) > 0 {
		s.isolate(s.away...)
	}
}

// split replaces the current partitions with one into the given number of groups.
func (s *search) split(count int) {
	s.heal()
	groups := make([][]*node, count)
	for position, i := range s.rand.Perm(len(s.nodes)) {
		group := position
		if position >= count {
			group = s.rand.IntN(count)
		}
		groups[group] = append(groups[group], s.nodes[i])
	}
	s.partition(groups...)
}

// kill crashes n, which may lose the writes that it has not stored.
func (s *search) kill(n *node) {
	s.awaitStart(n)
	s.excuseLosses(n, false)
	s.crash(n)
}

// killSoon crashes n before its last writes have left it, or before or after a background flush.
func (s *search) killSoon(n *node) {
	<-time.After(pick(s.rand, 0, 0, time.Millisecond, 40*time.Millisecond, 60*time.Millisecond))
	s.kill(n)
}

// killOnSlowDisk crashes n just after it has acknowledged writes on a slow disk, which must survive.
// If the disk stalls, n must instead warn and keep accepting writes, which the crash may lose.
func (s *search) killOnSlowDisk(n *node, stalls bool) {
	// The oracle assumes instant fsyncs for all earlier writes.
	s.wait(func() { <-time.After(remoteFlush) })
	if !n.isMember() {
		return
	}
	if s.events.isBehind(n) {
		longtest.Livenessf(s.t, "%s has stopped waiting for its journal, although its disk is healthy", n)
	}
	fsync := pick(s.rand, 2*time.Millisecond, 30*time.Millisecond)
	if stalls {
		fsync = stallTime
	}
	s.logf("fsyncs of %s take %v", n, fsync)
	n.machine.slowDisk(fsync)

	for range 10 {
		if s.changePersistent(n, 30) && !s.events.isBehind(n) {
			s.checked.Add(savedWrites, 1)
		}
	}
	if !s.events.isBehind(n) {
		s.kill(n)
		return
	}
	s.burst(n, 50)
	s.killSoon(n)
}

// wipe restarts n without its directory, or without its journal.
func (s *search) wipe(n *node) {
	if s.diskLost {
		return
	}
	s.diskLost = true
	s.kill(n)
	s.excuseLosses(n, true)
	if s.oneIn(2) {
		s.logf("delete the journal of %s", n)
		s.must(os.RemoveAll(n.journalFile()))
	} else {
		s.logf("delete the directory of %s", n)
		s.must(os.RemoveAll(n.dir))
		s.numbers++
		n.number = s.numbers
		n.founder = false
	}
	n.join = s.addresses()
	s.start(n)
}

// runBriefly restarts n twice. In between, n only renews znodes, so that run soon has no records.
func (s *search) runBriefly(n *node) {
	s.restart(n)
	s.pass(3*time.Second, false)
	for _, c := range s.containers {
		if c.renewer != nil && n.isMember() {
			s.put(c.child, n)
		}
	}
	s.pass(time.Second, false)
	s.restart(n)
	s.pass(3*time.Second, false)
	s.burst(n, 5)
}

// offerPage is called by the network when a page of a sync between two hosts is sent.
func (s *search) offerPage(hosts [2]string) {
	if s.interruptions.Load() <= 0 {
		return
	}
	select {
	case s.pages <- hosts:
	default:
	}
}

// interruptSync may inject a fault into a sync between two hosts that has more pages to transfer.
func (s *search) interruptSync(hosts [2]string) {
	victim := pick(s.rand, hosts[:]...)
	i := slices.IndexFunc(s.nodes, func(n *node) bool { return n.machine.IP == victim })
	if i < 0 || s.oneIn(2) || s.interruptions.Add(-1) < 0 {
		return
	}
	n := s.nodes[i]
	s.checked.Add(interruptedSyncs, 1)
	<-time.After(pick(s.rand, 0, time.Millisecond, 20*time.Millisecond, 200*time.Millisecond))
	s.logf("interrupt the sync of %s from %s", hosts[0], hosts[1])
	switch s.rand.IntN(4) {
	case 0:
		s.net.Reset(hosts[0], hosts[1])
	case 1:
		s.isolate(n)
	case 2:
		s.kill(n)
	default:
		_ = s.stop(n) // n keeps its directory
	}
}
