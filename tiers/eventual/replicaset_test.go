package eventual

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

const (
	contestedPath                 = "/services/x"
	ownerSession  tiers.SessionID = 5
	// absent is the state of a znode that does not exist.
	absent = "absent"
	// maxRecords is the number of records from which the members' repairs count as endless.
	maxRecords = 200
)

// replicaSet runs tiers without a network or goroutines, so that a test decides when each record
// arrives. The members share a clock, and write to one znode.
type replicaSet struct {
	t        *testing.T
	replicas []*replica
	mode     tiers.CreateMode
	register *fakeRegister // nil if no quorum tracks sessions
	now      time.Time
	pushes   []push   // records in flight
	written  int      // the number of records written
	history  []string // for failure messages
}

type replica struct {
	member
	pushed int // the number of outbox records that collect has taken
}

type push struct {
	from, to *replica
	record   *crdt.Record
}

// newReplicaSet returns n members named a, b and so on, without znodes.
func newReplicaSet(t *testing.T, n int, mode tiers.CreateMode, register *fakeRegister) *replicaSet {
	s := &replicaSet{t: t, mode: mode, register: register, now: time.UnixMilli(1_700_000_000_000)}
	for i := range n {
		cfg := Config{Name: string(rune('a' + i)), Bind: "unused", Mounts: []string{"/services"},
			Clock: func() time.Time { return s.now }}
		if register != nil {
			cfg.Register = register
		}
		if err := cfg.setDefaults(); err != nil {
			t.Fatal(err)
		}
		x := &Tier{cfg: cfg, log: cfg.Logger, clocks: newClocks(time.Now(), cfg.Clock),
			origin: crdt.Origin{Name: cfg.Name, Incarnation: 2}}
		x.view = newView(crdt.New(), cfg.Mounts, cfg.Zxid)
		x.view.clocks = x.clocks
		// A peer that is never sent anything keeps all records in the outbox.
		x.replicator = &replicator{t: x, peers: map[string]*peer{"": {}}, outboxGrew: notify.NewSignal()}
		var err error
		if x.writer, err = newWriter(x); err != nil {
			t.Fatal(err)
		}
		s.replicas = append(s.replicas, &replica{name: cfg.Name, tier: x})
	}
	return s
}

// registerWithoutQuorum returns a register that lists ownerSession as alive, but cannot end it.
func registerWithoutQuorum() *fakeRegister {
	return &fakeRegister{lives: map[tiers.SessionID]Life{ownerSession: LifeLive}, noQuorum: true}
}

func (s *replicaSet) fatalf(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("after %s: %s", strings.Join(s.history, ", "), fmt.Sprintf(format, args...))
}

// act performs an action at m, ten seconds after the previous one. The actions that write data use
// the given value. An action does nothing if m lacks the znode that it needs.
func (s *replicaSet) act(m *replica, action, value string) {
	s.t.Helper()
	s.now = s.now.Add(10 * time.Second)
	s.history = append(s.history, m.name+" "+action)
	exists := m.has(s.t, contestedPath)
	switch action {
	case "create", "recreate": // both replace an existing znode; only the first moves the session
		op := create(contestedPath, s.mode)
		op.Data = []byte(value)
		if s.mode.IsTTL() {
			op.TTL = time.Second
		}
		if s.mode.IsEphemeral() && action == "create" {
			m.do(s.t, ownerSession, open(time.Hour))
		}
		if m.has(s.t, contestedPath) {
			m.do(s.t, 0, remove(contestedPath))
		}
		m.do(s.t, ownerSession, op)
	case "update": // also renews a TTL
		if exists {
			m.do(s.t, 0, set(contestedPath, value))
		}
	case "setACL":
		if exists {
			acl := append(slices.Clone(tiers.OpenACL),
				tiers.ACL{Perms: tiers.PermRead, Who: tiers.Identity{Scheme: "digest", ID: value + ":x"}})
			m.do(s.t, 0, tiers.Op{Kind: tiers.OpSetACL, Path: contestedPath, ACL: acl,
				Version: tiers.AnyVersion})
		}
	case "delete":
		if exists {
			m.do(s.t, 0, remove(contestedPath))
		}
	case "useChild": // makes a container due
		m.do(s.t, 0, create(contestedPath+"/child", tiers.Persistent))
		m.do(s.t, 0, remove(contestedPath+"/child"))
	case "reap":
		m.tier.reap(s.now.UnixMilli())
	case "move":
		m.do(s.t, ownerSession, open(time.Hour))
	case "expire": // provisional if the register has not ended the session
		m.do(s.t, ownerSession, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
	case "close":
		m.do(s.t, ownerSession, tiers.Op{Kind: tiers.OpCloseSession})
	default:
		s.t.Fatalf("unknown action %q", action)
	}
	s.collect(m)
}

// collect turns the new records of m into pushes to all other members.
func (s *replicaSet) collect(m *replica) {
	s.t.Helper()
	for _, r := range m.tier.replicator.outbox[m.pushed:] {
		w, x := toWire(r)
		received, err := fromWire(&w, &x)
		if err != nil {
			s.fatalf("%s wrote %+v, which its peers reject: %v", m.name, r, err)
		}
		for _, to := range s.replicas {
			if to != m {
				s.pushes = append(s.pushes, push{m, to, received})
			}
		}
		m.pushed++
		s.written++
	}
	if written := m.tier.writer.seq; uint64(m.pushed) != written {
		s.fatalf("%s has published %d records, want all %d", m.name, m.pushed, written)
	}
	if s.written > maxRecords {
		s.fatalf("the members have written %d records, want an end to their repairs", s.written)
	}
}

func (s *replicaSet) receive(m *replica, rs []*crdt.Record, learn crdt.Vector) {
	s.t.Helper()
	s.now = s.now.Add(time.Second)
	m.tier.replicator.mergeAndLearn(rs, learn)
	s.collect(m)
}

// sync gives a member the current records of another.
func (s *replicaSet) sync(to, from *replica) {
	s.t.Helper()
	s.history = append(s.history, to.name+" fetches "+from.name)
	rs, known, _ := from.tier.view.records.Delta(to.tier.view.records.Known(), nil, maxBatchBytes)
	s.receive(to, rs, known)
}

// deliver makes a random transfer: a sync, or the oldest push of one connection, which may be lost.
func (s *replicaSet) deliver(r *rand.Rand) {
	s.t.Helper()
	if len(s.pushes) == 0 || r.IntN(4) == 0 {
		pair := r.Perm(len(s.replicas))
		s.sync(s.replicas[pair[0]], s.replicas[pair[1]])
		return
	}
	p := s.pushes[r.IntN(len(s.pushes))]
	i := slices.IndexFunc(s.pushes, func(q push) bool { return q.from == p.from && q.to == p.to })
	p = s.pushes[i]
	s.pushes = slices.Delete(s.pushes, i, i+1)
	if r.IntN(4) > 0 {
		s.history = append(s.history, fmt.Sprintf("%s receives %s%d", p.to.name, p.from.name, p.record.Seq))
		s.receive(p.to, []*crdt.Record{p.record}, nil)
	}
}

// settle makes random transfers until all members have all records.
func (s *replicaSet) settle(r *rand.Rand) {
	s.t.Helper()
	lags := func(m *replica) bool {
		return !maps.Equal(m.tier.view.records.Known(), s.replicas[0].tier.view.records.Known())
	}
	for len(s.pushes) > 0 || slices.ContainsFunc(s.replicas, lags) {
		s.deliver(r)
	}
}

// state returns the data of the znode at m, followed by "+acl" if its ACL was changed.
func (s *replicaSet) state(m *replica) string {
	z := m.tier.view.znodes[contestedPath]
	switch {
	case z == nil:
		return absent
	case z.list() != openList:
		return string(z.data()) + "+acl"
	}
	return string(z.data())
}

// agreedState returns the state of the znode, and fails unless all members have the same.
func (s *replicaSet) agreedState() string {
	s.t.Helper()
	first := s.replicas[0]
	for _, m := range s.replicas[1:] {
		if got, want := s.state(m), s.state(first); got != want {
			s.fatalf("%s has %q, but %s has %q", m.name, got, first.name, want)
		}
		got, want := m.stat(s.t, contestedPath), first.stat(s.t, contestedPath)
		if got != want {
			s.fatalf("%s has %+v, but %s has %+v", m.name, got, first.name, want)
		}
	}
	return s.state(first)
}

// start creates the znode at a member, with the data "initial", and replicates it.
func (s *replicaSet) start(at *replica) {
	s.t.Helper()
	s.act(at, "create", "initial")
	if s.mode.IsContainer() {
		s.act(at, "useChild", "")
	}
	for _, m := range s.replicas {
		s.sync(m, at)
	}
	s.pushes, s.history = nil, []string{"a create at " + at.name}
}
