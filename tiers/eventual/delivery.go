package eventual

import (
	"context"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/store/crdt"
)

// Delivery tracks which peers have every record that this member held at one moment, whichever
// member wrote it. A record that supersedes one of them counts in its place. Strata members use a
// Delivery before they stop; applications do not need it. It is safe for concurrent use.
//
// The evidence comes from ordinary syncs, so the peer may run any release. That the peer has
// received the records has two forms:
//
//   - The peer has sent a version vector that covers the records. This works even if new writes
//     keep the peer from ever being up to date.
//   - A sync that began later has pushed all records that the peer lacked. This works even if a
//     record follows a gap in its origin's sequence, so that no vector covers it.
//
// A received record can still lose to a copy of an older state, and only a member that holds the
// newer one repairs that; see writer.repair. For example, A updates an ephemeral znode during a
// partition, while B takes over its session. B then receives the update and ignores it, and A
// restores it only once it has merged B's record. The evidence therefore counts only at the end of
// a later pull, whose vector must also cover the corrections that this member has written.
//
// A new member's first pull can take minutes, but all its records come from other members, which
// repair them. While it is downloading, the Delivery requests the peer's vector separately.
type Delivery struct {
	s     *replicator
	held  crdt.Vector // covers the records
	empty bool
	// copiesOnly means that this member has started without records, and has not served clients.
	copiesOnly bool

	// confirmed has a channel for each peer of interest, which is closed once the peer has the
	// records. A restarted member is a new peer. Guarded by s.mu.
	confirmed map[*peer]chan struct{}
	probing   map[*peer]bool // the peers for which probe is running; guarded by s.mu
	pushed    map[*peer]bool // the peers to which a sync has pushed the records; guarded by s.mu

	ctx    context.Context // canceled by Close
	stop   context.CancelFunc
	probes sync.WaitGroup
}

// NewDelivery starts to track the records that t holds now. The caller must call Close.
func (t *Tier) NewDelivery() *Delivery {
	d := &Delivery{
		s: t.replicator, confirmed: make(map[*peer]chan struct{}), probing: make(map[*peer]bool),
		pushed: make(map[*peer]bool), copiesOnly: t.complete.isNew(),
	}
	d.ctx, d.stop = context.WithCancel(d.s.ctx)
	t.view.mu.RLock()
	defer t.view.mu.RUnlock()
	d.held, d.empty = t.view.records.Known(), t.view.records.Len() == 0
	for r := range t.view.records.All {
		if !d.held.Covers(r.Origin, r.Seq) {
			d.held[r.Origin] = r.Seq
		}
	}

	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	d.s.deliveries = append(slices.Clone(d.s.deliveries), d)
	return d
}

// Close stops the tracking.
func (d *Delivery) Close() {
	d.s.mu.Lock()
	d.stop()
	d.s.deliveries = slices.DeleteFunc(slices.Clone(d.s.deliveries),
		func(x *Delivery) bool { return x == d })
	d.s.mu.Unlock()
	d.probes.Wait()
}

// Empty reports whether there are no records to deliver.
func (d *Delivery) Empty() bool { return d.empty }

// Await syncs with the named member, and reports whether it has the records before ctx is done. If
// gossip does not list that member as alive, Await waits for ctx and returns false.
func (d *Delivery) Await(ctx context.Context, name string) bool {
	var confirmed chan struct{}
	d.s.mu.Lock()
	if p := d.s.peers[name]; p != nil {
		confirmed = d.confirmation(p)
		if !isClosed(confirmed) {
			p.requestSync()
			if d.copiesOnly && p.downloading.Load() && !d.probing[p] && d.ctx.Err() == nil {
				d.probing[p] = true
				d.probes.Go(func() { d.probe(p) })
			}
		}
	}
	d.s.mu.Unlock()
	select {
	case <-confirmed:
	case <-ctx.Done():
	}
	return isClosed(confirmed)
}

// probe confirms p if its version vector covers the records. It uses a connection of its own,
// because that of p may be busy with a large page. The request skips all records of the held
// origins, so the response has their whole entries, unless another origin's record truncates it.
func (d *Delivery) probe(p *peer) {
	own := newPeer(d.s, Member{Name: p.name, Addr: p.addr, Incarnation: p.incarnation})
	stopWithDelivery := context.AfterFunc(d.ctx, own.stop)
	defer func() {
		stopWithDelivery()
		own.stop()
		own.client.Load().Close()
		d.s.mu.Lock()
		defer d.s.mu.Unlock()
		delete(d.probing, p)
	}()

	skipped := make(crdt.Vector, len(d.held))
	for o := range d.held {
		if o.Incarnation != 0 {
			skipped[o] = maxNumber
		}
	}
	for {
		x, err := own.requestPage(&message{known: skipped, limit: 1})
		if err != nil {
			return // the next Await tries again
		}
		if covers(x.known, d.held) {
			d.confirm(p)
			return
		}
		if !x.more || skipped[x.records[0].Origin] != 0 {
			return
		}
		skipped[x.records[0].Origin] = maxNumber
	}
}

// confirmation returns the channel of p in d.confirmed. The caller must hold d.s.mu.
func (d *Delivery) confirmation(p *peer) chan struct{} {
	if d.confirmed[p] == nil {
		d.confirmed[p] = make(chan struct{})
	}
	return d.confirmed[p]
}

// confirm records that p has the records.
func (d *Delivery) confirm(p *peer) {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	if c := d.confirmation(p); !isClosed(c) {
		close(c)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// openDeliveries returns the deliveries that have not been closed. The result must not be modified.
func (s *replicator) openDeliveries() []*Delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deliveries
}

// confirmDeliveries confirms the deliveries whose records the peer had when it sent theirs, its
// whole version vector in the last page of a pull. This member must have merged that page.
func (p *peer) confirmDeliveries(theirs crdt.Vector) {
	deliveries := p.s.openDeliveries()
	if len(deliveries) == 0 {
		return
	}
	v := p.s.t.view
	v.mu.RLock()
	correction := p.s.t.writer.lastCorrection
	v.mu.RUnlock()
	if !theirs.Covers(correction.origin, correction.seq) {
		return
	}

	for _, d := range deliveries {
		p.s.mu.Lock()
		pushed := d.pushed[p]
		p.s.mu.Unlock()
		if pushed || covers(theirs, d.held) {
			d.confirm(p)
		}
	}
}

// pushAndTrack calls push. If the peer has then received everything, it requests the sync that can
// confirm the deliveries that were open before the push. A push cannot replace a reconciliation, so
// the peer must also have received the tombstones that this member has discarded.
func (p *peer) pushAndTrack(theirs *message) error {
	earlier := p.s.openDeliveries()
	if err := p.push(theirs); err != nil {
		return err
	}
	if len(earlier) == 0 || !p.laggingSince.IsZero() || !p.hasDiscardedTombstones(theirs.known) {
		return nil
	}

	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	for _, d := range earlier {
		if !d.pushed[p] && !isClosed(d.confirmation(p)) {
			p.requestSync()
		}
		d.pushed[p] = true
	}
	return nil
}

// hasDiscardedTombstones reports whether a version vector of the peer covers the tombstones that
// this member has discarded.
func (p *peer) hasDiscardedTombstones(theirs crdt.Vector) bool {
	if p.baseline != nil {
		theirs = p.baseline.known.Join(theirs)
	}
	v := p.s.t.view
	v.mu.RLock()
	defer v.mu.RUnlock()
	return covers(theirs, v.records.Dropped())
}
