package eventual

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// dropTime is long enough for every tombstone that may be dropped to be dropped.
const dropTime = dropAfter + 2*dropInterval

// tombstoneSim runs episodes of deletions and faults on four members, and compares every member
// with a model of the znodes after each.
type tombstoneSim struct {
	*cluster
	rand       *rand.Rand
	register   *fakeRegister
	a, b, x, y *member         // the members, in another order for each episode
	dir        string          // the episode's parent znode
	exists     map[string]bool // the model
	sessions   tiers.SessionID
	muted      atomic.Pointer[member] // exchanges gossip packets, but no records
	fast       atomic.Pointer[member] // its clock is an hour ahead
}

// Garbage collection of tombstones must neither resurrect nor lose a znode. Each condition for
// dropping a tombstone has a scenario (episode) that fails without it.
func TestDroppedTombstonesChangeNoZnode(t *testing.T) {
	longtest.Search(t)
	episodes := map[string]func(*tombstoneSim){
		"churn":            (*tombstoneSim).churn,
		"stalled":          (*tombstoneSim).stalledMember,
		"partition":        (*tombstoneSim).partitionWithNewMember,
		"removed":          (*tombstoneSim).removedMemberReturns,
		"old-journal":      (*tombstoneSim).oldJournal,
		"inherited-epoch":  (*tombstoneSim).recreateAfterLaterSession,
		"import":           (*tombstoneSim).importAfterDeletion,
		"fast-clock":       (*tombstoneSim).recreateAfterFastClock,
		"mass-loss":        (*tombstoneSim).massLoss,
		"provisional-loss": (*tombstoneSim).provisionalDeletion,
	}
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			disks := withDataDirs(t)
			faketime.Test(t, func(t *testing.T) {
				s := newTombstoneSim(t, seed, disks)
				names := slices.Sorted(maps.Keys(episodes))
				for _, i := range s.rand.Perm(len(names)) {
					s.begin(names[i])
					episodes[names[i]](s)
					<-time.After(10 * time.Second)
					s.check(s.members...)
				}
			})
		})
	}
}

func newTombstoneSim(t *testing.T, seed uint64, disks func(*Config)) *tombstoneSim {
	s := &tombstoneSim{rand: rand.New(rand.NewPCG(seed, 0)), exists: make(map[string]bool),
		register: &fakeRegister{lives: make(map[tiers.SessionID]Life)}}
	s.cluster = newCluster(t, 4, disks, func(c *Config) {
		c.Register, c.Expire = s.register, false
		c.Clock = func() time.Time {
			if m := s.fast.Load(); m != nil && m.name == c.Name {
				return time.Now().Add(time.Hour)
			}
			return time.Now()
		}
	})
	for _, m := range s.members {
		m.wrap = func(n peernet.Network) peernet.Network { return mutedNetwork{n, m, &s.muted} }
	}
	s.restart()
	return s
}

// mutedNetwork refuses streams to and from the muted member.
type mutedNetwork struct {
	peernet.Network
	self  *member
	muted *atomic.Pointer[member]
}

func (n mutedNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if m := n.muted.Load(); m != nil && (m == n.self || strings.HasPrefix(addr, m.ip+":")) {
		return nil, errors.New("the member is muted")
	}
	return n.Network.Dial(ctx, addr)
}

func (s *tombstoneSim) begin(name string) {
	order := s.rand.Perm(4)
	s.a, s.b, s.x, s.y = s.members[order[0]], s.members[order[1]], s.members[order[2]], s.members[order[3]]
	s.dir = "/services/" + name
	s.a.do(s.t, 0, create(s.dir, tiers.Persistent))
	s.converge()
}

// converge waits until all members are connected and have received the same records.
func (s *tombstoneSim) converge() {
	s.until("the members converge in "+s.dir, func() bool {
		for _, m := range s.members {
			if len(m.tier.gossip.reachable()) != 3 ||
				!maps.Equal(m.tier.known().known, s.a.tier.known().known) {
				return false
			}
		}
		return true
	})
}

func (s *tombstoneSim) check(members ...*member) {
	s.t.Helper()
	for _, m := range members {
		for path, want := range s.exists {
			if got := m.has(s.t, path); got != want {
				s.t.Fatalf("%s: %s exists on %s = %v, want %v", s.dir, path, m.name, got, want)
			}
		}
	}
}

// create creates a znode, which is ephemeral unless session is 0, and returns its path.
func (s *tombstoneSim) create(m *member, session tiers.SessionID, name string) string {
	path, mode := s.dir+"/"+name, tiers.Persistent
	if session != 0 {
		mode = tiers.Ephemeral
	}
	m.do(s.t, session, create(path, mode))
	s.exists[path] = true
	return path
}

// populate creates a random number of znodes, and waits until every member has them.
func (s *tombstoneSim) populate(m *member, session tiers.SessionID) (paths []string) {
	for i := range 3 + s.rand.IntN(20) {
		paths = append(paths, s.create(m, session, fmt.Sprint(session, "-", i)))
	}
	s.converge()
	return paths
}

func (s *tombstoneSim) delete(m *member, paths ...string) {
	for _, path := range paths {
		m.do(s.t, 0, remove(path))
		s.exists[path] = false
	}
}

func (s *tombstoneSim) open(m *member) tiers.SessionID {
	s.sessions++
	s.register.set(func() { s.register.lives[s.sessions] = LifeLive })
	m.do(s.t, s.sessions, open(time.Hour))
	return s.sessions
}

// recorded returns those of the paths for which m has a record.
func recorded(m *member, paths []string) []string {
	m.tier.view.mu.RLock()
	defer m.tier.view.mu.RUnlock()
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		return m.tier.view.records.Get(path) == nil
	})
}

// wantTombstones checks whether the given members retain a tombstone for each path.
func (s *tombstoneSim) wantTombstones(want bool, paths []string, members ...*member) {
	s.t.Helper()
	for _, m := range members {
		retained := recorded(m, paths)
		for _, path := range paths {
			if got := slices.Contains(retained, path); got != want {
				s.t.Fatalf("%s: %s has a record of %s = %v, want %v", s.dir, m.name, path, got, want)
			}
		}
	}
}

// replaceJournal restarts m with the given journal, which may be empty.
func (s *tombstoneSim) replaceJournal(m *member, journal []byte) {
	path := filepath.Join(m.tier.cfg.Dir, journalFile)
	s.stop(m)
	err := errors.Join(os.WriteFile(path, journal, 0o600),
		os.Remove(filepath.Join(filepath.Dir(path), membersFile)))
	if err != nil {
		s.t.Fatal(err)
	}
	s.start(m)
}

// updateAndDelete updates znodes on x, which is out of reach, and later deletes them on a.
func (s *tombstoneSim) updateAndDelete(paths []string) {
	for _, path := range paths {
		s.x.do(s.t, 0, set(path, "unreplicated"))
	}
	<-time.After(15 * time.Second)
	s.delete(s.a, paths...)
}

func (s *tombstoneSim) isolateX() {
	s.net.Partition([]string{s.x.ip}, []string{s.a.ip, s.b.ip, s.y.ip})
}

// churn also checks that dropping tombstones writes no records.
func (s *tombstoneSim) churn() {
	paths := append(s.populate(s.a, 0), s.populate(s.b, s.open(s.b))...)
	s.delete(s.x, paths...)
	s.converge()
	before := s.x.tier.known().known
	<-time.After(dropTime)
	s.wantTombstones(false, paths, s.members...)
	if after := s.x.tier.known().known; !maps.Equal(before, after) {
		s.t.Fatalf("version vector of an idle cluster = %v, want %v", after, before)
	}
}

// stalledMember keeps x alive in gossip, but lets it exchange no records.
func (s *tombstoneSim) stalledMember() {
	paths := s.populate(s.b, 0)
	<-time.After(5 * time.Second) // every member has completed a sync with x
	s.muted.Store(s.x)
	for _, m := range []*member{s.a, s.b, s.y} {
		s.net.Reset(m.ip, s.x.ip)
	}
	s.updateAndDelete(paths)
	s.stop(s.y) // y never completes a sync with x
	s.start(s.y)
	<-time.After(dropTime)
	s.muted.Store(nil)
	s.converge()
}

// partitionWithNewMember replaces y during a partition, so that it does not know of x.
func (s *tombstoneSim) partitionWithNewMember() {
	paths := s.populate(s.b, 0)
	s.isolateX()
	s.updateAndDelete(paths)
	s.replaceJournal(s.y, nil)
	<-time.After(dropTime)
	s.net.Heal()
	s.converge()
}

func (s *tombstoneSim) removedMemberReturns() {
	paths := s.populate(s.b, 0)
	s.isolateX()
	s.updateAndDelete(paths)
	others := []*member{s.a, s.b, s.y}
	for _, m := range others {
		s.until("x is dead", func() bool { return m.memberInfo(s.x.name).State == Dead })
	}
	<-time.After(time.Minute) // memberlist has discarded x, and cannot report it again
	for _, m := range others {
		m.tier.Forget(s.x.name)
		s.stop(m)
	}
	for _, m := range others {
		s.start(m)
	}
	later := s.create(s.a, 0, "later")
	s.delete(s.a, later)
	<-time.After(dropTime)
	s.wantTombstones(false, []string{later}, others...)
	s.net.Heal()
	s.converge()
}

// oldJournal restores y from a backup. It reaches only x, which joined after the tombstones were
// dropped, while one of the deleted znodes is created again elsewhere.
func (s *tombstoneSim) oldJournal() {
	paths := append(s.populate(s.b, s.open(s.b)), s.populate(s.b, 0)...)
	<-time.After(2 * flushEvery)
	backup, err := os.ReadFile(filepath.Join(s.y.tier.cfg.Dir, journalFile))
	if err != nil {
		s.t.Fatal(err)
	}
	recreated := paths[len(paths)-2]
	slices.Reverse(paths) // the last creation and deletion, which are retained, differ in path
	s.delete(s.a, paths...)
	<-time.After(dropTime)
	s.wantTombstones(false, paths, s.members...)
	s.replaceJournal(s.x, nil)
	s.converge()
	s.net.Partition([]string{s.a.ip, s.b.ip}, []string{s.x.ip, s.y.ip})
	s.stop(s.x)
	s.start(s.x)
	s.a.do(s.t, 0, create(recreated, tiers.Persistent))
	<-time.After(2 * time.Second)
	s.replaceJournal(s.y, backup)
	<-time.After(20 * time.Second)
	s.check(s.x, s.y)
	s.exists[recreated] = true
	s.net.Heal()
	s.converge()
}

// recreateAfterLaterSession leaves tombstones with the epoch of another session's attachment. The
// restart replays them from the journal.
func (s *tombstoneSim) recreateAfterLaterSession() {
	owners := []tiers.SessionID{0, s.open(s.a)}
	later := s.open(s.a)
	for _, owner := range owners {
		s.delete(s.a, s.create(s.a, later, fmt.Sprint(owner)))
		s.delete(s.a, s.create(s.a, owner, fmt.Sprint(owner)))
	}
	<-time.After(dropTime)
	for _, owner := range owners {
		s.create(s.a, owner, fmt.Sprint(owner))
	}
	s.restart()
}

func (s *tombstoneSim) importAfterDeletion() {
	session := s.open(s.a)
	imported := s.create(s.a, session, "imported")
	s.delete(s.a, imported)
	s.restart() // detaches the session, so that no member claims the imported znode
	<-time.After(dropTime)
	if err := s.b.tier.Importer().Write([]Imported{{Path: imported, ACL: tiers.OpenACL,
		Stat: tiers.Stat{EphemeralOwner: session}, Timeout: time.Hour}}); err != nil {
		s.t.Fatal(err)
	}
	s.exists[imported] = true
	s.restart()
}

func (s *tombstoneSim) recreateAfterFastClock() {
	paths := s.populate(s.b, 0)
	s.fast.Store(s.a)
	s.delete(s.a, paths...)
	s.fast.Store(nil)
	<-time.After(dropTime)
	s.b.do(s.t, 0, create(paths[0], tiers.Persistent))
	s.exists[paths[0]] = true
	s.restart()
}

// massLoss expires a session, and then deletes the siblings of its znodes. After a compaction and a
// restart, the expired znodes must still be listed with their siblings and a later successor.
func (s *tombstoneSim) massLoss() {
	expired := s.open(s.a)
	lost, siblings := s.populate(s.a, expired), s.populate(s.a, s.open(s.a))
	<-time.After(2 * time.Second)
	s.register.set(func() { s.register.lives[expired] = LifeEnded })
	s.a.do(s.t, expired, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
	<-time.After(2 * time.Second)
	s.delete(s.a, siblings...)
	later := s.populate(s.a, s.open(s.a))
	s.delete(s.a, later...)
	<-time.After(dropTime)
	for _, m := range s.members {
		if got := recorded(m, later); len(got) != 1 {
			s.t.Fatalf("%s has records of %q, want one successor of the lost znodes", m.name, got)
		}
	}
	compacted, err := frames(s.b.tier.durable(), s.b.tier.known())
	if err != nil {
		s.t.Fatal(err)
	}
	s.replaceJournal(s.b, slices.Concat(compacted...))
	v, err := s.b.tier.Read(s.t.Context(), tiers.Query{Path: s.dir, Want: tiers.WantLosses})
	if err != nil || len(v.Losses) != len(lost) || v.Losses[len(lost)-1].Siblings <= len(siblings) {
		s.t.Fatalf("losses after a restart = %+v, %v; want %d, with %d siblings and a successor",
			v.Losses, err, len(lost), len(siblings))
	}
	for _, path := range lost {
		s.exists[path] = false
	}
	s.converge()
}

// provisionalDeletion expires a session locally that the quorum considers alive. Its znode must
// return with the session, although it is no longer listed as lost.
func (s *tombstoneSim) provisionalDeletion() {
	session := s.open(s.a)
	path := s.create(s.a, session, "instance")
	s.a.do(s.t, session, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
	s.delete(s.a, s.create(s.a, s.open(s.a), "instance"))
	<-time.After(dropTime)
	s.a.do(s.t, session, open(time.Hour))
	s.exists[path] = true
}
