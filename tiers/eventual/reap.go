package eventual

import (
	"context"
	"time"

	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// maxReaped is how many containers and TTL znodes are ended at a time.
const maxReaped = 1000

// reapForever ends containers and TTL znodes whose time has come.
func (t *Tier) reapForever(ctx context.Context) {
	tick := time.NewTicker(t.cfg.ReapInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			t.reap(now)
		}
	}
}

// reap ends what is due: a container that had children and has none, and a childless znode whose
// data has not changed for its TTL. Each member leaves it to those before it for a while. What gets
// a child elsewhere at the same time stays, as its parent.
func (t *Tier) reap(now time.Time) {
	turn := time.Duration(t.hosts().rank) * t.cfg.ReapInterval
	v := t.view
	v.mu.Lock()
	defer v.mu.Unlock()
	var wrote []*crdt.Record
	wall := t.clocks.wall(now)
	for path, since := range v.mortal {
		z := v.znodes[path]
		idle := wall.Sub(since) - turn
		switch {
		case len(z.rest().kids) > 0 || idle < 0, z.record.Container && z.rest().changes == 0:
		case z.record.Container || idle > time.Duration(z.record.TTL)*time.Millisecond:
			wrote = append(wrote, t.writer.endAll(path, now)...)
		}
		if len(wrote) >= maxReaped {
			break
		}
	}
	setCause(wrote, crdt.Reaped)
	for _, r := range wrote {
		t.writer.commit(r)
	}
	t.out(wrote)
}

// age notes that a znode has changed, if it is one that ends by itself: its data, or for a
// container its list of children. Callers hold mu.
func (v *view) age(path string) {
	z := v.znodes[path]
	if z == nil || z.record == nil || !z.record.Container && z.record.TTL == 0 {
		delete(v.mortal, path)
		return
	}
	_, at := z.clocks()
	if z.record.Container {
		at = max(at, z.rest().listClock)
	}
	v.mortal[path] = time.UnixMilli(int64(at >> 16))
	if now := v.clocks.wall(time.Now()); now.Before(v.mortal[path]) { // of a member whose clock is ahead
		v.mortal[path] = now
	}
}
