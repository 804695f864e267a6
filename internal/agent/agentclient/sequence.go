package agentclient

import (
	"sync"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

// sequence converts the tiers.Seq of successive members into one increasing sequence, by adding an
// offset that grows with each connection and each restoration of watches.
//
// Responses and events are converted in order, by the inbox goroutine. Feed batches are converted
// at any time, so a batch may be older than a response that was converted with a smaller offset.
// For example, a response at 8 is converted with offset 0, the offset grows to 1, and a batch at 7
// arrives. That batch must not reach the response, so it keeps the member's first offset.
type sequence struct {
	mu       sync.Mutex // guards all fields; no other lock is acquired under it
	instance uint64     // the current member's Welcome.Instance
	offset   tiers.Seq
	highest  tiers.Seq // the highest result of a conversion

	firstOffset tiers.Seq // the offset when the client switched to the instance
	latest      tiers.Seq // the instance's highest Seq in a response or event
	raisedAt    tiers.Seq // latest when the offset last grew
}

// seqScale spreads the member's states, so that the offset can grow between two of them. A response
// that has waited in its session's window then still precedes the later events that have overtaken
// it, although they were converted with a smaller offset.
const seqScale = 1 << 12

// restart places the states on a new connection after all earlier ones.
func (q *sequence) restart(instance uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if instance != q.instance {
		q.instance, q.firstOffset, q.latest = instance, q.highest, 0
	}
	q.offset, q.raisedAt = q.highest, q.latest
}

// skip places the member's current state after all positions that have been converted.
func (q *sequence) skip() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.offset++
	q.raisedAt = q.latest
}

// convert converts the Seq of a response or event in place. Zero, which means unknown, is
// unchanged.
func (q *sequence) convert(s *tiers.Seq) {
	if *s == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.latest = max(q.latest, *s)
	*s = *s*seqScale + q.offset
	q.highest = max(q.highest, *s)
}

// convertProgress sets p.Seq if a batch comes from the current member. It reports whether the batch
// is known to come from another member's replica.
func (q *sequence) convertProgress(p *tiers.Progress) (otherMember bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case p.MemberSeq == 0 || p.Instance == 0:
	case p.Instance != q.instance:
		return true
	case p.MemberSeq < q.raisedAt:
		p.Seq = p.MemberSeq*seqScale + q.firstOffset
	default:
		p.Seq = p.MemberSeq*seqScale + q.offset
	}
	q.highest = max(q.highest, p.Seq)
	return false
}

// decodeResult decodes the response to a read or a transaction, and converts its positions. It runs
// in the inbox goroutine.
func (c *Client) decodeResult(got *protocol.Response) (tiers.Receipt, error) {
	r, err := got.Decode()
	c.watches.seq.convert(&r.Seq)
	c.watches.seq.convert(&r.Decided)
	c.watches.seq.convert(&r.View.Seq)
	for i := range r.View.Parts {
		c.watches.seq.convert(&r.View.Parts[i].View.Seq)
	}
	return r, err
}
