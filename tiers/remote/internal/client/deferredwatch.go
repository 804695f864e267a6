package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// deferredPoll is the interval between checks of whether a member has caught up.
const deferredPoll = 250 * time.Millisecond

// deferredWatches holds the one-shot watches that could not be restored after a failover, because
// the new member is behind the state that their watchers have seen. The agent cannot simply wait or
// leave: such a member may lack a quorum indefinitely, and is still needed for eventual routes.
//
// A deferred watch needs no event until the agent returns a later zxid to its callers, so every
// code path that does so calls resolve first. Only the inbox goroutine uses these fields.
type deferredWatches struct {
	link    *protocol.Link
	pending []*deferredWatch
	oldest  int64 // the lowest Since in pending
	polling bool  // a poll of link is scheduled or in flight
}

type deferredWatch struct {
	arming *watchEntry
	query  *protocol.Query
	view   tiers.View
	err    error
}

// undetermined reports whether err means that the member could not determine whether a restored
// watch has missed a change.
func undetermined(err error) bool {
	return errors.Is(err, tiers.ErrUnavailable) || errors.Is(err, tiers.ErrStale)
}

// add postpones restoring a watch, because the current member failed the query q that should have
// restored it.
func (d *deferredWatches) add(c *Client, a *watchEntry, q *protocol.Query) {
	if len(d.pending) == 0 || q.Watch.Since < d.oldest {
		d.oldest = q.Watch.Since
	}
	d.pending = append(d.pending, &deferredWatch{arming: a, query: q})
	d.poll(c)
}

// poll retries the watches that could not be restored after a failover once the member serves
// reads, even if the agent is idle.
func (d *deferredWatches) poll(c *Client) {
	if d.polling || len(d.pending) == 0 {
		return
	}
	d.polling = true
	l, first := d.link, d.pending[0].query
	probe := &protocol.Query{
		Path: first.Path, Want: uint8(tiers.WantNothing), Caller: first.Caller, AtLeast: d.oldest,
	}
	receive := func(body []byte, err error) {
		if err != nil || d.link != l {
			return // the next connection rearms all watches
		}
		var got protocol.Response
		if wire.Unmarshal(body, &got) == nil && got.Err.Decode() == nil {
			d.resolve(c, got.View.Zxid+1)
		}
		d.polling = false
		d.poll(c)
	}
	time.AfterFunc(deferredPoll, func() {
		if l.Err() == nil {
			c.rpc.start(&call{kind: protocol.KindRead, record: probe, link: l, done: receive})
		}
	})
}

// resolve retries the watches that could not be restored after a failover, if their watchers have
// not yet seen the given zxid. Each is either restored or fired. It blocks callback delivery for a
// round trip, so that no response overtakes their events.
func (d *deferredWatches) resolve(c *Client, zxid int64) {
	if len(d.pending) == 0 || zxid <= d.oldest {
		return
	}
	var due []*deferredWatch
	pending := d.pending
	d.pending = nil
	for _, w := range pending {
		if w.query.Watch.Since >= zxid {
			d.add(c, w.arming, w.query)
		} else if c.watches.inUse(w.query.Watch.Number) {
			due = append(due, w)
		}
	}
	ctx, cancel := context.WithTimeout(c.ctx, rearmTimeout)
	defer cancel()
	_ = runAll(due, func(w *deferredWatch) error { // each watch keeps its own error
		var got protocol.Response
		if _, err := c.rpc.roundTrip(ctx, d.link, protocol.KindRead, w.query, &got); err != nil {
			w.err = tiers.ErrUnavailable
		} else {
			receipt, err := got.Decode()
			w.view, w.err = receipt.View, err
		}
		return w.err
	})
	slices.SortStableFunc(due, func(a, b *deferredWatch) int {
		return cmp.Compare(a.view.Stat.Mzxid, b.view.Stat.Mzxid)
	})
	for _, w := range due {
		c.watches.finishOneShot(w.arming, w.query, &w.view, w.err)
	}
}

// inUse reports whether any local watcher still uses the watch that is registered on the member
// under the given number.
func (ws *watchTable) inUse(number uint64) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.served(nil, number)) > 0
}
