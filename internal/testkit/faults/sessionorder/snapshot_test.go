package sessionorder

import (
	"testing"

	"github.com/strata-coord/strata/internal/jute"
)

// afterSnapshot calls f to add messages that follow a snapshot of all changes so far.
func (c scripted) afterSnapshot(f func()) {
	at, first := c.now(), len(c.received)
	f()
	for i := first; i < len(c.received); i++ {
		c.received[i].snapshot = at
	}
}

func TestCheckAcceptsOnlyTwoExceptionsAfterSnapshot(t *testing.T) {
	comeAndGo := func(c scripted) {
		c.change(jute.OpCreate, flagZnode)
		c.change(jute.OpDelete, flagZnode)
	}
	changeBoth := func(c scripted) {
		c.change(jute.OpSetData, a)
		c.change(jute.OpSetData, b)
	}
	swapEvents := func(c scripted) {
		c.event(nodeDataChanged, b)
		c.event(nodeDataChanged, a)
	}
	for _, tc := range []struct {
		name  string
		rule  rule
		build func(c scripted, violate bool)
	}{
		{"exists watch misses only with a snapshot", watchFires, func(c scripted, violate bool) {
			c.watchMissing(flagZnode)
			comeAndGo(c)
			write := c.change(jute.OpSetData, a)
			if violate {
				c.get(a, write)
			} else {
				c.afterSnapshot(func() { c.get(a, write) })
			}
		}},
		{"exists watch misses an existing znode", watchFires, func(c scripted, violate bool) {
			c.watchMissing(flagZnode)
			c.change(jute.OpCreate, flagZnode)
			write := c.change(jute.OpSetData, a)
			if !violate {
				c.change(jute.OpDelete, flagZnode)
			}
			c.afterSnapshot(func() { c.get(a, write) })
		}},
		{"exists watch misses later changes", eventOrder, func(c scripted, violate bool) {
			c.watchMissing(flagZnode)
			c.getAndWatch(a, nil)
			comeAndGo(c)
			c.afterSnapshot(func() {
				if violate {
					comeAndGo(c)
				}
				c.change(jute.OpSetData, a)
				c.event(nodeDataChanged, a)
			})
		}},
		{"recursive watch misses a znode", watchFires, func(c scripted, violate bool) {
			c.watchMissing(flagZnode)
			if violate {
				c.watch(jute.OpAddWatch, watch{recursiveWatch, flagZnode})
				c.get(a, nil)
			}
			c.change(jute.OpSetData, b)
			comeAndGo(c)
			write := c.change(jute.OpSetData, a)
			c.afterSnapshot(func() { c.get(a, write) })
		}},
		{"member swaps events", eventOrder, func(c scripted, violate bool) {
			c.atAgent = !violate
			c.getAndWatch(a, nil)
			c.getAndWatch(b, nil)
			changeBoth(c)
			c.afterSnapshot(func() { swapEvents(c) })
		}},
		{"agent swaps later events", eventOrder, func(c scripted, violate bool) {
			c.atAgent = true
			c.getAndWatch(a, nil)
			c.getAndWatch(b, nil)
			if !violate {
				changeBoth(c)
			}
			c.afterSnapshot(func() {
				if violate {
					changeBoth(c)
				}
				swapEvents(c)
			})
		}},
		{"agent drops an event", watchFires, func(c scripted, violate bool) {
			c.atAgent = true
			c.getAndWatch(a, nil)
			c.getAndWatch(b, nil)
			c.change(jute.OpSetData, a)
			write := c.change(jute.OpSetData, b)
			c.afterSnapshot(func() {
				c.event(nodeDataChanged, b)
				if !violate {
					c.event(nodeDataChanged, a)
				}
				c.get(b, write)
			})
		}},
	} {
		t.Run(tc.name, func(t *testing.T) { checkBothVariants(t, tc.rule, tc.build) })
	}
}
