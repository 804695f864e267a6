package eventual

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

const (
	// Records, and what the receiver knows once it has them; the answer is empty.
	methodDelta byte = 1
	// What the asker knows; the answer is the records that it lacks, and what it knows then.
	methodSync byte = 2
	// The origin that leaves, as known; the answer is empty.
	methodGoodbye byte = 3

	// chunk bounds the bytes of records in a message; a record that is larger travels alone.
	chunk = 1 << 20
	// maxOutbox bounds the bytes of records that wait to be sent. Who is behind further gets them
	// by a comparison.
	maxOutbox = 16 << 20
	// fan is with how many members what is known is compared in a SyncInterval.
	fan = 4
)

var errClosed = errors.New("eventual tier is closed")

// spread sends this member's records to the others, and compares what is known with them. Its lock
// is taken under the view's, never the other way round.
type spread struct {
	t      *Tier
	server *peernet.Server
	ctx    context.Context // of the peers
	stop   context.CancelFunc
	work   sync.WaitGroup // the peers

	mu    sync.Mutex
	peers map[string]*peer // guarded by mu; the members that are alive, by name
	// outbox is what this member wrote, from the number first on, as long as a peer may still have
	// to send it. Guarded by mu.
	outbox []*crdt.Record
	first  uint64
	bytes  int
	letter *letter       // guarded by mu; the last one that was made of the outbox
	news   notify.Signal // capacity 1; the outbox has grown
	// synced is when the last comparison with each member began, on Tier.clock, also of those that
	// are away. Guarded by mu.
	synced map[string]time.Time
	// stale is the staleness that reads tell, in nanoseconds; see age. Written with mu held.
	stale atomic.Int64
	// away: before this start the member was away for longer than deletions are remembered, and has
	// not reconciled its records with one that was there. Guarded by mu.
	away     bool
	fetching chan struct{} // capacity 1; held by the pull that fetches much
	turn     []string      // guarded by mu; the members that are still to be compared with in this round
}

func newSpread(t *Tier) *spread {
	s := &spread{t: t, peers: make(map[string]*peer), news: notify.NewSignal(),
		synced: make(map[string]time.Time), fetching: make(chan struct{}, 1)}
	if t.disk != nil && !t.disk.last.IsZero() {
		s.away = t.clocks.first.Sub(t.disk.last) > t.remembered()
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.server = peernet.Serve(t.cfg.Port.Listener(peernet.Records), map[byte]peernet.Method{
		methodDelta:   {Ordered: true, Handle: s.handle(s.delta)},
		methodSync:    {Handle: s.handle(s.answer)},
		methodGoodbye: {Handle: s.handle(s.goodbye)},
	}, t.log)
	s.work.Go(s.tell)
	return s
}

func (s *spread) close() error {
	s.stop()
	s.work.Wait()
	return s.server.Close()
}

func (s *spread) handle(f func(*parcel) ([]byte, error)) peernet.Handler {
	return func(_ context.Context, from net.Addr, body []byte) ([]byte, error) {
		p, err := decode(body)
		if err == nil && p.label != s.t.cfg.Label {
			err = fmt.Errorf("records of member %s of label %q are not for members of label %q",
				p.from, p.label, s.t.cfg.Label)
		}
		if err != nil {
			s.t.log.Warn("refused records", "from", from, "err", err)
			return nil, err
		}
		return f(p)
	}
}

func (s *spread) delta(p *parcel) ([]byte, error) {
	s.receive(p, p.known)
	return nil, nil
}

// answer is what an asker who knows that much lacks.
func (s *spread) answer(p *parcel) ([]byte, error) {
	v := s.t.view
	a := new(parcel)
	v.mu.RLock()
	limit := chunk
	if p.limit > 0 {
		limit = min(limit, int(p.limit))
	}
	a.records, a.known, a.more = v.records.DeltaRelayed(p.known, p.relayed, limit)
	if !a.more {
		a.relayed = v.records.Relayed()
	}
	v.mu.RUnlock()
	if p.old {
		a.known = a.known.Join(a.relayed)
	}
	s.mu.Lock()
	a.away = s.away
	s.mu.Unlock()
	return s.encode(a)
}

func (s *spread) goodbye(p *parcel) ([]byte, error) {
	for o := range p.known {
		s.t.gossip.goodbye(o)
	}
	return nil, nil
}

// encode makes p a message of this member.
func (s *spread) encode(p *parcel) ([]byte, error) {
	p.label, p.from = s.t.cfg.Label, s.t.cfg.Name
	return encode(p)
}

// receive takes a parcel in; learn is what this member knows with its records.
func (s *spread) receive(p *parcel, learn crdt.Vector) {
	if !p.old {
		s.take(p.records, learn)
		if learn = p.relayed; len(learn) == 0 {
			return
		}
	}
	v := s.t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	if p.old {
		s.merge(p.records, true)
	}
	v.records.LearnRelayed(learn)
}

// take merges records from elsewhere; learn is what this member knows with them.
func (s *spread) take(rs []*crdt.Record, learn crdt.Vector) {
	v := s.t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(learn) > 0 { // else they are to be in the order of their numbers
		rs = endsLast(rs)
	}
	s.merge(rs, false)
	v.records.Learn(learn)
}

// endsLast puts the tombstones behind the rest: what is left of a record that has been superseded
// looks like one, and nothing shall go and come back because of it.
func endsLast(rs []*crdt.Record) []*crdt.Record {
	ordered := make([]*crdt.Record, 0, len(rs))
	for _, deleted := range []bool{false, true} {
		for _, r := range rs {
			if r.Deleted == deleted {
				ordered = append(ordered, r)
			}
		}
	}
	return ordered
}

// merge merges records, and says what this member has to say to them. relayed: they are from a
// member of release 0.1.0. Callers hold the view's mu.
func (s *spread) merge(rs []*crdt.Record, relayed bool) {
	now, limit := time.Now(), s.t.clocks.limit()
	var news, wrote []*crdt.Record
	for _, r := range rs {
		s.t.look(r, limit)
		s.t.admit(r)
		before := s.t.view.changed(r.Path)
		old, is := s.t.view.put(r, relayed)
		if !is {
			if s.t.view.records.Counts(r) {
				news = append(news, r)
			}
			continue
		}
		news = append(news, r)
		if x := s.t.writer.heed(old, r, now); x != nil {
			s.t.writer.commit(x)
			wrote = append(wrote, x)
			r = x
		}
		if x := s.t.writer.amend(old, r, before, now); x != nil {
			s.t.writer.commit(x)
			wrote = append(wrote, x)
		}
	}
	s.t.disk.append(news, false)
	s.t.out(wrote)
}

// follow keeps a peer for each other member that is alive.
func (s *spread) follow(alive []Member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	there := make(map[string]bool)
	for _, m := range alive {
		there[m.Name] = true
		if p := s.peers[m.Name]; p != nil {
			if p.addr == m.Addr && p.incarnation == m.Incarnation {
				continue
			}
			p.stop()
		}
		p := newPeer(s, m)
		p.sent = s.first + uint64(len(s.outbox))
		s.peers[m.Name] = p
		s.work.Go(p.run)
	}
	for name, p := range s.peers {
		if !there[name] {
			p.stop()
			delete(s.peers, name)
		}
	}
	s.age()
}

// compareNext has the next few members compared with: each comes once in a round.
func (s *spread) compareNext() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trim()
	for range min(fan, len(s.peers)) {
		if len(s.turn) == 0 {
			for name := range s.peers {
				s.turn = append(s.turn, name)
			}
			rand.Shuffle(len(s.turn), func(i, j int) {
				s.turn[i], s.turn[j] = s.turn[j], s.turn[i]
			})
		}
		p := s.peers[s.turn[0]]
		s.turn = s.turn[1:]
		if p != nil {
			p.compareSoon()
		}
	}
}

// compared notes that a comparison with p that began then has brought all that it knew.
func (s *spread) compared(p *peer, began time.Time) {
	s.mu.Lock()
	s.synced[p.name] = began
	s.age()
	s.mu.Unlock()
}

// apart tells whether p and this member may have forgotten deletions that the other has not heard
// of.
func (s *spread) apart(p *peer, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last, ok := s.synced[p.name]; ok {
		return now.Sub(last) > s.t.remembered()
	}
	return s.away
}

// reconciled notes that the records were reconciled with a member; away: it had been away itself.
func (s *spread) reconciled(away bool) {
	s.mu.Lock()
	s.away = s.away && away
	s.mu.Unlock()
}

// oldPeer names a member of release 0.1.0; empty: there is none.
func (s *spread) oldPeer() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, p := range s.peers {
		if p.old.Load() {
			return name
		}
	}
	return ""
}

// prune forgets when members were compared with that have been away for ever so long.
func (s *spread) prune(before time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.synced, func(name string, at time.Time) bool {
		return s.peers[name] == nil && at.Before(before)
	})
}

// age reckons how old this member's state can be until the next call, hostsInterval later: what a
// member that is alive acknowledged before, this one has. That is 0 for a member that reaches
// nobody: there is nobody to be behind of whom it knows. Callers hold mu.
func (s *spread) age() {
	now, stale := s.t.clock.Now(), time.Duration(0)
	for name := range s.peers {
		last := s.synced[name]
		if last.Before(s.t.awake) {
			last = s.t.awake
		}
		stale = max(stale, now.Sub(last)+hostsInterval)
	}
	s.stale.Store(int64(stale))
}

// farewell tells all peers that this member leaves.
func (s *spread) farewell(ctx context.Context) {
	s.mu.Lock()
	peers := make([]*peer, 0, len(s.peers))
	for _, p := range s.peers {
		peers = append(peers, p)
	}
	s.mu.Unlock()
	body, err := s.encode(&parcel{known: crdt.Vector{s.t.origin: 0}})
	if err != nil {
		s.t.log.Error("could not encode a goodbye", "err", err)
		return
	}
	var calls sync.WaitGroup
	for _, p := range peers {
		calls.Go(func() {
			if _, err := p.client.Load().Call(ctx, methodGoodbye, body); err != nil {
				s.t.log.Debug("could not say goodbye", "to", p.name, "err", err)
			}
		})
	}
	calls.Wait()
}
