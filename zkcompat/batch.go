package zkcompat

import "time"

// collectBatch removes the replies, events and ping replies that are ready from their queues, and
// appends them to batch in sending order, up to about batchBytes. Callers hold mu.
func (o *output) collectBatch(batch []item) []item {
	now, delayed := time.Now(), o.eventsDelayed()
	for size := 0; size < batchBytes; {
		ready := len(o.slots) > 0 && o.slots[0].filled
		if !o.events.empty() && (ready || !delayed) { // a reply never overtakes a delayed event
			if t := o.events.next(o.slots); t != nil {
				e := o.events.pop(t)
				o.resetCoalescing()
				batch = append(batch, item{event: e})
				size += eventOverhead + len(e.path)
				continue
			}
		}
		for len(o.pings) > 0 && (!ready || o.pings[0] <= o.sent) {
			o.pings = o.pings[1:]
			batch = append(batch, item{})
		}
		if !ready {
			break
		}
		s := o.slots[0]
		if s.fatal {
			o.dead = s.err
			break
		}
		if o.dead = o.chooseZxid(s); o.dead != nil {
			break
		}
		if !o.interrupted && s.interrupted() {
			o.interrupt()
		}
		o.slots[0] = nil
		o.slots = o.slots[1:]
		o.sent = s.seq
		o.cost -= s.cost
		o.charge(false)
		o.metrics.reply(s, now)
		if s.length = s.size(); s.length > MaxReply {
			s.tooLong()
		}
		size += s.length
		batch = append(batch, item{slot: s})
	}
	return batch
}

// chooseZxid sets the zxid to which the reply in s may advance the client, which presents it when
// it restores its watches. It returns an error if the connection must close instead of sending s.
// Callers hold mu.
func (o *output) chooseZxid(s *slot) error {
	switch o.frozen = o.frozen || s.deferred; {
	case !o.frozen && s.zxid == zxidOrdinary:
		s.headerZxid = min(s.reportable(), o.events.maxZxid())
	case o.frozen && s.err == nil && len(s.receipt.Results) > 0 &&
		o.events.treeOf(s.subject.path) == replicatedTree:
		// The client's zxid must cover every lock that it knows it holds; see leases.resume.
		return errInterrupted
	}
	return nil
}
