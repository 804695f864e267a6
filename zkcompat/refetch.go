package zkcompat

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// An agent discards the data of a result that does not fit in its memory, and reads it again later;
// see replyFlow. The slot keeps the first read's Stat, position, error and watch, so the reply has
// the same place among the connection's writes and events. Only identical data can complete it. If
// the data has changed, the connection closes after the earlier replies, and the client retries.

const (
	// minCopy is the size up to which results are not charged as copies. maxSlots limits their
	// total to that of a connection's requests.
	minCopy = maxCost / maxSlots
	// refetchPollInterval is how often a connection checks whether a discarded reply fits.
	refetchPollInterval = 10 * time.Millisecond
)

var errRefetch = errors.New("read a response again after discarding it at the client memory limit")

// isReady reports whether the reply in s can be sent. Callers hold output.mu.
func (s *slot) isReady() bool { return s.filled && (s.copy == nil || !s.copy.discarded) }

// keepResult charges the new result in s to the memory limit if it is a large copy. If that does
// not fit, it discards the result's data and returns false. A result that precedes a write may
// exceed the usual limits. Callers hold mu.
func (o *output) keepResult(f *replyFlow, s *slot, size int) bool {
	srv := o.conn.srv
	forwarded := s.request != nil && !s.implicit
	if !forwarded || size <= minCopy || f.retained+size <= freeBytes {
		return true
	}
	s.copy = &replyCopy{size: size, data: s.dataAddress()}
	if s.seq > f.beforeWrite {
		if o.chargeCopy(f, s, srv.replies.maxPerConn()) {
			return true
		}
	} else if o.chargeCopy(f, s, math.MaxInt) || srv.replies.overdraw(s.copy) {
		return true
	}

	s.copy.data, s.copy.discarded, s.copy.digest = nil, true, s.digest(srv.hashSeed)
	s.moveData(&slot{parts: make([]part, len(s.parts))})
	f.discarded++
	// Starting a goroutine is safe, because srv.work counts the connection until it has retired.
	if !f.refetching {
		f.refetching = true
		srv.work.Go(o.conn.refetch)
	}
	return false
}

// chargeCopy charges s.copy if it fits both the server's memory and the given limit on the
// connection's replies. That limit does not apply to the next reply. Callers hold mu.
func (o *output) chargeCopy(f *replyFlow, s *slot, limit int) bool {
	next := s == o.slots[0]
	if !next && f.retained <= freeBytes { // small replies that are ready need no further memory
		earlier := o.slots[:s.seq-o.sent-1]
		next = !slices.ContainsFunc(earlier, func(x *slot) bool { return !x.isReady() })
	}
	srv := o.conn.srv
	return (next || f.retained+s.copy.size <= limit) &&
		srv.replies.charge(s.copy, next, srv.memory.inUse())
}

// dataAddress returns the address of the value or the list in s, or nil if it has none.
func (s *slot) dataAddress() any {
	switch v := &s.receipt.View; {
	case len(v.Data) > 0:
		return &v.Data[0]
	case len(v.Children) > 0:
		return &v.Children[0]
	}
	return nil
}

// moveData replaces the values, names and ACLs in s with those of a result with as many parts.
func (s *slot) moveData(from *slot) {
	move := func(to, from *view) { to.Data, to.Children, to.ACL = from.Data, from.Children, from.ACL }
	move(&s.receipt.View, &from.receipt.View)
	for i := range s.parts {
		move(&s.parts[i].view, &from.parts[i].view)
	}
}

// digest returns a hash of the values, names and ACLs in s. Stats cannot replace it, because
// members can have equal Stats for different data on eventual routes.
func (s *slot) digest(seed maphash.Seed) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	add := func(v *view) {
		maphash.WriteComparable(&h, [...]int{len(v.Data), len(v.Children), len(v.ACL)})
		_, _ = h.Write(v.Data) // it never fails
		for _, name := range v.Children {
			maphash.WriteComparable(&h, name)
		}
		for _, entry := range v.ACL {
			maphash.WriteComparable(&h, entry)
		}
	}
	add(&s.receipt.View)
	for i := range s.parts {
		add(&s.parts[i].view)
	}
	return h.Sum64()
}

// refetch reads the data of the discarded replies again, in order and within the connection's
// budget. It returns when all are requested, or the connection has closed.
func (c *conn) refetch() {
	for {
		s, fits := c.out.nextRefetch()
		switch {
		case s == nil:
			return
		case fits:
			c.readAgain(s)
		default:
			c.srv.closeStalledReaders()
			<-time.After(refetchPollInterval)
		}
	}
}

// nextRefetch waits until the connection's oldest discarded reply fits in memory, charges it and
// returns it. If that reply is the next one, it does not wait for other connections, and reports
// whether it fits. It returns nil if no reply is left, and the calling goroutine must then exit.
func (o *output) nextRefetch() (s *slot, fits bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f := flowOf(o.conn)
	for o.dead == nil {
		i := slices.IndexFunc(o.slots, func(x *slot) bool {
			return x.copy != nil && x.copy.discarded && !x.copy.requested
		})
		if i < 0 {
			break
		}
		s = o.slots[i]
		if o.chargeCopy(f, s, o.conn.srv.replies.budget()) {
			s.copy.requested, s.retained = true, s.copy.size
			f.retained += s.retained
			o.updateLoad(f)
			return s, true
		}
		if i == 0 && f.writingSince.Load() == 0 {
			return s, false
		}
		o.await() // until the sender has taken or written the earlier replies
	}
	f.refetching = false
	return nil, false
}

// readAgain starts the read that completes the discarded reply in s. The read sets no watch, and
// has no place in the session's order.
func (c *conn) readAgain(s *slot) {
	q := queryOf(&jute.NodeOp{Op: s.op, Path: s.subject.path})
	if s.op == jute.OpGetEphemerals {
		q = tiers.Query{Path: s.prefix, Want: tiers.WantEphemerals, Session: c.session()}
	}
	mode, _ := c.out.service()
	q.Caller, q.Local = c.Identities(), mode == modeReadOnly

	again := &slot{parts: make([]part, len(s.parts))}
	done := func(r tiers.Receipt, err error) {
		again.receipt.View.set(&r.View)
		c.out.restoreData(s, again, err)
	}
	if s.op != jute.OpMultiRead {
		c.srv.cfg.Tier.Follow(c.srv.readCtx, q, nil).Then(done)
		return
	}
	for i := range s.parts {
		one := queryOf(&jute.NodeOp{Op: s.parts[i].op, Path: s.parts[i].path})
		q.Parts = append(q.Parts, tiers.Part{Path: one.Path, Want: one.Want})
	}
	store := func(i int, v tiers.View, _ error) {
		c.srv.redact(q.Parts[i].Path, &v)
		again.parts[i].view.set(&v)
	}
	tiers.FollowParts(c.srv.readCtx, c.srv.cfg.Tier, q, nil, store).Then(done)
}

// restoreData completes the discarded reply in s with the data of the second read.
func (o *output) restoreData(s, again *slot, err error) {
	c := o.conn
	if err == nil && again.digest(c.srv.hashSeed) != s.copy.digest {
		err = errors.New("the data has changed")
	}
	if err != nil && c.srv.logLimiter.allow("refetch", "") {
		c.srv.cfg.Logger.Warn("disconnecting a ZooKeeper client whose response was discarded at the client memory limit and cannot be read again: raise the limit, or pipeline fewer large reads",
			"limit_bytes", c.srv.cfg.MaxMemory, "client", c.logName(), "path", s.subject.path,
			"err", err)
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	if o.retired {
		return
	}
	f := flowOf(c)
	if err == nil {
		s.moveData(again)
		f.discarded--
	} else { // the reply still counts as discarded, so that no later write starts
		s.err, s.fatal = fmt.Errorf("%w: %w", errRefetch, err), true
	}
	s.copy.discarded = false
	o.updateLoad(f)
	o.scheduleWriter()
}
