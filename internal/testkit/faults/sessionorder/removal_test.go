package sessionorder

import (
	"testing"

	"github.com/strata-coord/strata/internal/jute"
)

// remove adds a removeWatches request and its response.
func (c scripted) remove(path string) { c.watch(jute.OpRemoveWatches, watch{dataWatch, path}) }

// watchSetups holds each way to get a watch that reports the changes of a. Each returns the
// connection that has the watch, and the watch's path.
var watchSetups = map[string]func(c scripted) (scripted, string){
	"one-shot": func(c scripted) (scripted, string) {
		c.getAndWatch(a, nil)
		return c, a
	},
	"one-shot after a failover": func(c scripted) (scripted, string) {
		c.getAndWatch(a, nil)
		c.failOver()
		return c, a
	},
	"restored": func(c scripted) (scripted, string) {
		c.getAndWatch(a, nil)
		return c.reconnect(watch{dataWatch, a}), a
	},
	"new persistent": func(c scripted) (scripted, string) {
		c.get(a, nil)
		c.watch(jute.OpAddWatch, watch{persistentWatch, a})
		return c, a
	},
	"persistent": func(c scripted) (scripted, string) {
		c.watch(jute.OpAddWatch, watch{persistentWatch, a})
		c.get(a, nil)
		return c, a
	},
	"recursive": func(c scripted) (scripted, string) {
		c.watch(jute.OpAddWatch, watch{recursiveWatch, dir})
		c.get(a, nil)
		return c, dir
	},
}

// Each case removes the watch on path, and receives an event for a. With violate, no correct server
// can send that event.
var lateEventCases = map[string]func(c scripted, path string, violate bool){
	"change never happens": func(c scripted, path string, violate bool) {
		c.change(jute.OpSetData, a)
		c.remove(path)
		c.event(either(violate, nodeDataChanged, nodeDeleted), a)
	},
	"change begins after the response": func(c scripted, path string, violate bool) {
		r := c.send(jute.OpRemoveWatches)
		r.watches = []watch{{dataWatch, path}}
		if !violate {
			c.change(jute.OpSetData, a)
		}
		c.respond(r, jute.CodeOK)
		c.change(jute.OpSetData, a)
		c.event(nodeDataChanged, a)
	},
	"change is a later request of the connection": func(c scripted, path string, violate bool) {
		r := c.send(jute.OpRemoveWatches)
		r.watches = []watch{{dataWatch, path}}
		c.commit(either(violate, c.connect(2), c).send(jute.OpSetData, a))
		c.respond(r, jute.CodeOK)
		c.event(nodeDataChanged, a)
	},
	"event also precedes the response": func(c scripted, path string, violate bool) {
		c.change(jute.OpSetData, a)
		if violate {
			c.event(nodeDataChanged, a)
		}
		c.remove(path)
		c.event(nodeDataChanged, a)
	},
	"event follows the response twice": func(c scripted, path string, violate bool) {
		c.change(jute.OpSetData, a)
		c.remove(path)
		c.change(jute.OpSetData, a)
		if violate {
			c.event(nodeDataChanged, a)
		}
		c.event(nodeDataChanged, a)
	},
	"event follows a read of its change": func(c scripted, path string, violate bool) {
		write := c.change(jute.OpSetData, a)
		c.change(jute.OpCreate, flagZnode)
		c.remove(path)
		c.get(a, either(violate, nil, write))
		c.event(nodeDataChanged, a)
	},
	"event follows a reconnect": func(c scripted, path string, violate bool) {
		c.change(jute.OpSetData, a)
		c.remove(path)
		if violate {
			c = c.reconnect()
		}
		c.event(nodeDataChanged, a)
	},
}

func TestCheckAllowsOnlyTrueLateEventsOfRemovedWatches(t *testing.T) {
	for kind, setup := range watchSetups {
		for name, build := range lateEventCases {
			t.Run(kind+"/"+name, func(t *testing.T) {
				checkBothVariants(t, eventsAreTrue, func(c scripted, violate bool) {
					c, path := setup(c)
					build(c, path, violate)
				})
			})
		}
	}
}
