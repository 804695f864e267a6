package zkcompat

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// collectBatch removes the replies, events and ping replies that are ready from their queues, and
// appends them to batch in sending order, up to about batchBytes. Callers hold mu.
func (o *output) collectBatch(batch []item) []item {
	now, held := time.Now(), o.eventsDelayed()
	for size := 0; size < batchBytes; {
		n := 0
		for !held && n < len(o.events) && size < batchBytes &&
			o.events[n].after <= o.sent && !o.nextReplyPrecedes(o.events[n].Zxid) {
			batch = append(batch, item{event: o.events[n].Event})
			size += eventOverhead + len(o.events[n].Path)
			n++
		}
		o.drop(n)
		open := len(o.slots) == 0 || !o.slots[0].filled
		for len(o.pings) > 0 && (open || o.pings[0] <= o.sent) {
			o.pings = o.pings[1:]
			batch = append(batch, item{})
		}
		if size >= batchBytes || open {
			break
		}
		s := o.slots[0]
		if s.fatal {
			o.dead = s.err
			break
		}
		if len(o.events) > 0 {
			batch = o.appendEventsUpTo(batch, s.position())
		}
		o.slots[0] = nil
		o.slots = o.slots[1:]
		o.sent = s.seq
		o.cost -= s.cost
		o.charge(false)
		if s.arm.scope != 0 {
			o.watchSlots--
		}
		o.metrics.reply(s, now)
		if s.length = s.size(); s.length > MaxReply {
			s.tooLong()
		}
		size += s.length
		batch = append(batch, item{slot: s})
	}
	return batch
}

// nextReplyPrecedes reports whether the next reply is ready and reflects a state older than zxid z.
// Such a reply must be sent before an event with zxid z. Callers hold mu.
func (o *output) nextReplyPrecedes(z tiers.Zxid) bool {
	if len(o.slots) == 0 || !o.slots[0].filled || o.slots[0].fatal {
		return false
	}
	p := o.slots[0].position()
	return 0 < p && p < z
}

// drop removes the first n events from the queue. Callers hold mu.
func (o *output) drop(n int) {
	if n > 0 {
		o.resetCoalescing()
	}
	for i := range n {
		o.bytes -= eventOverhead + len(o.events[i].Path)
		o.events[i] = event{}
	}
	if o.events = o.events[n:]; len(o.events) == 0 {
		o.events = nil
	}
}

// appendEventsUpTo adds to the batch the queued watch events that must precede a reply with zxid z,
// because that reply already reflects their changes. None of them can belong to a watch that a
// later request sets, because the later request reads a state at least as new as z. Callers hold
// mu.
func (o *output) appendEventsUpTo(batch []item, z tiers.Zxid) []item {
	o.resetCoalescing()
	left := o.events[:0]
	for _, e := range o.events {
		if e.Zxid > z || e.strict && e.after > o.sent {
			left = append(left, e)
			continue
		}
		o.bytes -= eventOverhead + len(e.Path)
		batch = append(batch, item{event: e.Event})
	}
	clear(o.events[len(left):])
	o.events = left
	return batch
}
