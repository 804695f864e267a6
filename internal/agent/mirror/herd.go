package mirror

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// herdTimeout is the maximum time for which duplicate reads of a znode wait for the one read
	// that was sent to the member on their behalf.
	herdTimeout = time.Second
	// herdCatchUp is the maximum time for which duplicate reads of a znode wait for the cache to
	// catch up, once the first of them has been answered by the member.
	herdCatchUp = 100 * time.Millisecond
)

// herds prevents a thundering herd when many clients reread a znode after the same event. Only the
// first read goes to the member and sets the watch. The others are parked until the cache reflects
// its result, and then proceed like new reads: normally they are served from the cache and share
// that watch.
type herds struct {
	mu     sync.Mutex
	active map[herdKey]*herd               // guarded by mu
	parked map[tiers.SessionID]*parkedRead // guarded by mu
}

type herdKey struct {
	path    string
	want    tiers.Want
	watches bool
}

type herd struct {
	done  chan struct{} // closed when the first read has completed
	reads []*parkedRead // guarded by herds.mu
}

// parkedRead is an asynchronous read (Follow) that waits for another client's identical read
// instead of going to the member. Its Pending refers to it through Place.Order.
type parkedRead struct {
	session tiers.SessionID
	result  *tiers.Pending
	start   func() *tiers.Pending // idempotent
}

// flush starts the session's read that is waiting for another client's identical read, if there is
// one, so that the session's next request cannot overtake it.
func (hs *herds) flush(id tiers.SessionID) {
	hs.mu.Lock()
	r := hs.parked[id]
	hs.mu.Unlock()
	if r != nil {
		hs.release(r)
	}
}

// release stops r from waiting for another client's identical read, starts it, and returns its
// Pending. It may be called repeatedly.
func (hs *herds) release(r *parkedRead) *tiers.Pending {
	p := r.start()
	hs.mu.Lock()
	if hs.parked[r.session] == r {
		delete(hs.parked, r.session)
	}
	hs.mu.Unlock()
	p.Then(func(receipt tiers.Receipt, err error) { r.result.Complete(receipt, err) })
	return p
}

// resolve returns the Pending after which to order a read that must follow p. If p is waiting for
// another client's identical read, resolve starts it and returns the real request. Otherwise it
// returns p, which may be nil.
func (hs *herds) resolve(p *tiers.Pending) *tiers.Pending {
	if p != nil {
		if r, ok := p.Place().Order.(*parkedRead); ok {
			return hs.release(r)
		}
	}
	return p
}

// followInHerd serves an asynchronous read that missed the cache and has no earlier request to wait
// for. If an identical read is already in flight to the member, this one waits for it instead of
// being sent too.
func (t *Tier) followInHerd(ctx context.Context, q tiers.Query) *tiers.Pending {
	c, hs := t.mirror.find(q.Path), &t.herds
	if c == nil || q.Session == 0 || q.Fresh || ctx.Done() != nil {
		return t.followMember(ctx, q, nil)
	}

	key := herdKey{q.Path, q.Want, q.Watch != nil}
	hs.mu.Lock()
	h := hs.active[key]
	if h == nil {
		h = &herd{done: make(chan struct{})}
		hs.active[key] = h
		hs.mu.Unlock()
		p := t.followMember(ctx, q, nil)
		p.Then(func(tiers.Receipt, error) {
			hs.mu.Lock()
			defer hs.mu.Unlock()
			close(h.done)
			if len(h.reads) == 0 {
				delete(hs.active, key)
			}
		})
		return p
	}

	if hs.parked[q.Session] != nil { // concurrent reads of one session
		hs.mu.Unlock()
		return t.followMember(ctx, q, nil)
	}

	defer hs.mu.Unlock()
	r := &parkedRead{session: q.Session, result: new(tiers.Pending)}
	r.result.SetPlace(tiers.Place{Order: r})
	r.start = sync.OnceValue(func() *tiers.Pending {
		attempt := readAttempt{contract: t.up.Contract(q.Path), seen: t.marks.of(q.Session)}
		if v, verdict, err := t.decideRead(ctx, &q, &attempt); verdict == useCache {
			return tiers.Completed(tiers.Receipt{Zxid: v.Zxid, View: v}, err)
		}
		return t.followMember(ctx, q, nil)
	})
	hs.parked[q.Session] = r
	if h.reads = append(h.reads, r); len(h.reads) == 1 {
		t.mirror.work.Go(func() { hs.releaseWhenCached(key, h, c) })
	}
	return r.result
}

// releaseWhenCached starts the duplicate reads that wait in h, once the cache c has caught up with
// the result of the one read that went to the member.
func (hs *herds) releaseWhenCached(key herdKey, h *herd, c *Copy) {
	select {
	case <-h.done:
		ctx, cancel := context.WithTimeout(c.ctx, herdCatchUp)
		if c.Wait(ctx) {
			c.catchUp(ctx)
		}
		cancel()
	case <-time.After(herdTimeout):
	case <-c.ctx.Done():
	}
	hs.mu.Lock()
	delete(hs.active, key)
	reads := h.reads
	hs.mu.Unlock()
	for _, r := range reads {
		hs.release(r)
	}
}
