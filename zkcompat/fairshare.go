package zkcompat

import (
	"sync"
	"sync/atomic"
	"time"
)

// fairShare divides the server's requests in flight among its active connections, so that one
// client with a deep pipeline cannot delay all the others.
//
// Each recently active connection may have an equal part of sharedSlots in flight, at least
// minShare and at most maxSlots. Requests beyond the share stay in the socket buffer.
//
// At an agent, the replies that a client is not accepting count toward its share too. Each of them
// is a copy that has crossed the link to the member, so stalled clients would otherwise fill that
// link and the agent's memory with a whole window each.
type fairShare struct {
	each atomic.Int32 // the current limit on requests in flight per connection
	// period numbers the current interval for counting active connections, starting at 1. The ends
	// field is when that interval ends, as a Duration since start. Both are written under mu.
	period atomic.Uint32
	ends   atomic.Int64
	start  time.Time // constant

	mu          sync.Mutex
	length      time.Duration // activityPeriod, or longer in tests; guarded by mu
	now, before int           // active connections in this and the previous period; guarded by mu
}

const (
	sharedSlots = 1024
	minShare    = 32
	// activityPeriod is the interval over which active connections are counted. A connection counts
	// as active for one to two intervals after a request.
	activityPeriod = time.Second
)

func (p *fairShare) init() {
	p.start, p.length = time.Now(), activityPeriod
	p.each.Store(maxSlots)
}

// markActive counts c among the active connections that share the limit on requests in flight. The
// connection's reader calls it for every request except pings.
func (p *fairShare) markActive(c *conn) {
	at := c.receivedAt.Sub(p.start)
	if c.activePeriod == p.period.Load() && int64(at) < p.ends.Load() {
		return // already counted in this period
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if late := at - time.Duration(p.ends.Load()); late >= 0 {
		p.before = p.now
		if late >= p.length {
			p.before = 0
			p.period.Add(1) // skip the periods without requests
		}
		p.now = 0
		p.period.Add(1)
		p.ends.Store(int64(at + p.length))
	}
	p.now++
	c.activeBefore = c.activePeriod != 0 && c.activePeriod == p.period.Load()-1
	c.activePeriod = p.period.Load()
	p.divide()
}

// release stops counting a closed connection as active, so that the others may have more requests
// in flight. A connection that sent few requests stays counted until its activity ages out (see
// activityPeriod), because such short-lived clients are likely to reconnect.
func (p *fairShare) release(c *conn, requests uint64) {
	if requests < minShare {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch p.period.Load() - c.activePeriod {
	case 0:
		p.now--
		if c.activeBefore {
			p.before--
		}
	case 1:
		p.before--
	}
	p.divide()
}

// divide recomputes how many requests each active connection may have in flight. The caller holds
// mu.
func (p *fairShare) divide() {
	p.each.Store(int32(min(maxSlots, max(minShare, sharedSlots/max(1, p.now, p.before)))))
}

// awaitShare blocks while c has used up its share of requests in flight. Only the reader calls it.
func (c *conn) awaitShare() {
	if c.srv.shares.each.Load() != maxSlots &&
		c.out.awaitShare(c.lease.Load().Timeout/maxDelayDivisor) {
		c.receivedAt = time.Now()
	}
}

// share returns the connection's current limit on requests in flight. Callers hold mu.
func (o *output) share() int { return int(o.conn.srv.shares.each.Load()) }

// waitsForClient reports whether an agent's next reply is ready, and waits behind a send. Replies
// that the reader is only collecting for one write do not count. Callers hold mu.
func (o *output) waitsForClient() bool {
	return o.claimed && o.hasReadyReply() && o.conn.srv.host.Agent
}

// usedShare returns the number of requests that count toward the share. Callers hold mu.
func (o *output) usedShare() int {
	if o.waitsForClient() {
		return len(o.slots)
	}
	return int(o.pending)
}

// awaitShare blocks while the connection has used up its share, and reports whether it waited and
// is still open. It gives up once the oldest request has been in flight for the given duration, as
// happens without a leader. Further waiting would not help other clients, and the heartbeats queued
// behind the requests must be read.
func (o *output) awaitShare(limit time.Duration) (waited bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for share := o.share(); o.dead == nil && !o.leaving && o.usedShare() >= share; {
		// A stalled client keeps its share, which would grow once such clients count as inactive.
		if o.waitsForClient() {
			o.wait()
			waited = true
			continue
		}

		left := limit - time.Since(o.slots[0].at)
		if left <= 0 {
			break
		}
		late := time.AfterFunc(left, func() {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.broadcast()
		})
		o.wait()
		late.Stop()
		share, waited = o.share(), true
	}
	return waited && o.dead == nil
}
