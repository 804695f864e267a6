package sessionorder

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

const (
	dir       = strongRoute + "/shared"
	a, b      = dir + firstValue, dir + secondValue
	flagZnode = dir + toggled
)

// script builds a history. Each call happens a millisecond after the previous one.
type script struct {
	history
	clock  time.Duration
	lastID int
}

// scripted is a connection of a script.
type scripted struct {
	*script
	*connection
	group *group // of its requests
}

func newScript() *script {
	shared := &group{dirs: []string{dir}, setup: setupSteps(dir)}
	return &script{groups: []*group{shared}}
}

func (s *script) now() time.Duration {
	s.clock += time.Millisecond
	return s.clock
}

func (s *script) connect(session int64) scripted {
	c := &connection{id: len(s.connections), session: session, dialed: s.now()}
	s.connections = append(s.connections, c)
	return scripted{s, c, s.groups[0]}
}

// commit appends writes to the journal.
func (s *script) commit(writes ...*request) {
	for _, r := range writes {
		s.journal = append(s.journal, r.id)
	}
}

// change makes another session apply a write, and returns it.
func (s *script) change(op jute.Opcode, paths ...string) *request {
	other := s.connect(int64(-len(s.connections)))
	r := other.send(jute.OpMulti)
	for _, path := range paths {
		r.steps = append(r.steps, step{op, path})
	}
	s.commit(r)
	return r
}

func (c scripted) send(op jute.Opcode, paths ...string) *request {
	c.lastID++
	r := &request{id: c.lastID, op: op, group: c.group, sent: c.now()}
	for _, path := range paths {
		r.steps = append(r.steps, step{op, path})
	}
	c.requests = append(c.requests, r)
	return r
}

func (c scripted) respond(r *request, code jute.Code, shown ...observation) {
	r.answered, r.code, r.shown = c.now(), code, shown
	c.received = append(c.received, message{at: r.answered, request: r})
}

func (c scripted) failOver() { c.failovers = append(c.failovers, c.now()) }

func (c scripted) event(kind eventType, path string) {
	c.received = append(c.received, message{at: c.now(), event: event{kind, path}})
}

// valueOf is the observation that path has the value of a write, or its initial value for nil.
func valueOf(path string, write *request) observation {
	if write == nil {
		return observation{path, data, value(0)}
	}
	return observation{path, data, value(write.id)}
}

// get adds a getData that returns the value of a write.
func (c scripted) get(path string, write *request) *request {
	r := c.send(jute.OpGetData, path)
	c.respond(r, jute.CodeOK, valueOf(path, write))
	return r
}

func (c scripted) getAndWatch(path string, write *request) {
	c.get(path, write).watches = []watch{{dataWatch, path}}
}

func (c scripted) watchMissing(path string) {
	r := c.send(jute.OpExists, path)
	r.watches = []watch{{existWatch, path}}
	c.respond(r, jute.CodeNoNode, observation{path: path})
}

func (c scripted) watch(op jute.Opcode, watches ...watch) {
	r := c.send(op)
	r.watches = watches
	c.respond(r, jute.CodeOK)
}

// reconnect resumes the session and restores watches.
func (c scripted) reconnect(watches ...watch) scripted {
	c.left = c.now()
	next := c.connect(c.session)
	next.watch(jute.OpSetWatches2, watches...)
	return next
}

// probe adds writes with the given result for a number of seconds.
func (c scripted) probe(seconds int, code jute.Code) {
	c.group = nil
	for range 10 * seconds {
		c.respond(c.send(jute.OpSetData, probePath), code)
		c.clock += 100 * time.Millisecond
	}
}

// either returns the valid or the invalid variant of a part of a history.
func either[T any](violate bool, valid, invalid T) T {
	if violate {
		return invalid
	}
	return valid
}

// Each case builds a valid history, or with violate a similar one that breaks only its rule.
var cases = []struct {
	name  string
	rule  rule
	build func(c scripted, violate bool)
}{
	{"read sees the effect of a later write", requestOrder, func(c scripted, violate bool) {
		read, unanswered := c.send(jute.OpGetData, a), c.send(jute.OpSetData, b)
		c.commit(unanswered)
		next := c.change(jute.OpSetData, a)
		c.respond(read, jute.CodeOK, valueOf(a, either(violate, nil, next)))
	}},
	{"read misses an earlier write", requestOrder, func(c scripted, violate bool) {
		write := c.send(jute.OpSetData, a)
		c.commit(write)
		c.respond(write, jute.CodeOK)
		c.get(a, either(violate, write, nil))
	}},
	{"reconnect shows an older state", requestOrder, func(c scripted, violate bool) {
		first := c.change(jute.OpSetData, a)
		c.get(b, c.change(jute.OpSetData, b))
		c.reconnect().get(a, either(violate, first, nil))
	}},
	{"writes are reordered", requestOrder, func(c scripted, violate bool) {
		first, second := c.send(jute.OpSetData, a), c.send(jute.OpSetData, b)
		c.commit(either(violate, first, second), either(violate, second, first))
	}},
	{"write is dropped", writePrefix, func(c scripted, violate bool) {
		first, second := c.send(jute.OpSetData, a), c.send(jute.OpSetData, b)
		c.commit(either(violate, first, second))
	}},
	{"only a conditional write may fail unseen", writePrefix, func(c scripted, violate bool) {
		c.send(either(violate, jute.OpCreate, jute.OpSetData), a)
		c.commit(c.send(jute.OpSetData, b))
	}},
	{"acknowledged write is lost", writePrefix, func(c scripted, violate bool) {
		c.respond(c.send(jute.OpSetData, a), either(violate, jute.CodeConnectionLoss, jute.CodeOK))
	}},
	{"superseded connection writes", writePrefix, func(c scripted, violate bool) {
		old := c.send(jute.OpSetData, a)
		current := c.reconnect().send(jute.OpSetData, a)
		c.commit(either(violate, old, current), either(violate, current, old))
	}},
	{"owned group has a gap", writePrefix, func(c scripted, violate bool) {
		const owned = eventualRoute + "/owned"
		c.group = &group{dirs: []string{owned}, owner: c.connection, eventual: true}
		c.groups = append(c.groups, c.group)
		c.send(jute.OpCreate, owned)
		c.send(jute.OpCreate, owned+"/1")
		c.send(jute.OpCreate, owned+"/2")
		c.send(jute.OpCreate, owned+"/3")
		reader := c.connect(2)
		reader.group = c.group
		reader.respond(reader.send(jute.OpGetChildren, owned), jute.CodeOK,
			observation{owned, children, either(violate, "1,2", "1,3")})
	}},
	{"event overtakes a read", eventOrder, func(c scripted, violate bool) {
		c.watch(jute.OpAddWatch, watch{recursiveWatch, dir})
		write := c.change(jute.OpSetData, a)
		c.event(nodeDataChanged, a)
		c.get(a, either(violate, write, nil))
	}},
	{"read overtakes an event", eventOrder, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		c.change(jute.OpSetData, a)
		c.get(b, either(violate, nil, c.change(jute.OpSetData, b)))
		c.event(nodeDataChanged, a)
	}},
	{"event overtakes a write only after a failover", eventOrder, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		write := c.send(jute.OpSetData, b)
		if c.commit(write); !violate {
			c.failOver()
		}
		c.change(jute.OpSetData, a)
		c.event(nodeDataChanged, a)
		c.respond(write, jute.CodeOK)
	}},
	{"event overtakes a rejected write after a failover", eventOrder, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		rejected := c.send(jute.OpDelete, flagZnode)
		if !violate {
			c.failOver()
		}
		created := c.change(jute.OpCreate, flagZnode)
		c.change(jute.OpSetData, a)
		c.change(jute.OpDelete, flagZnode) // this state also explains the rejection, but not the read
		c.event(nodeDataChanged, a)
		c.respond(rejected, jute.CodeNoNode, observation{path: flagZnode})
		c.get(flagZnode, created)
	}},
	{"persistent event overtakes a write after a failover", eventOrder, func(c scripted, violate bool) {
		if violate {
			c.watch(jute.OpAddWatch, watch{persistentWatch, a})
			c.get(a, nil)
		} else {
			c.getAndWatch(a, nil)
		}
		write := c.send(jute.OpSetData, b)
		c.commit(write)
		c.failOver()
		c.change(jute.OpSetData, a)
		c.event(nodeDataChanged, a)
		c.respond(write, jute.CodeOK)
	}},
	{"events are reordered", eventOrder, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		c.getAndWatch(b, nil)
		c.change(jute.OpSetData, a)
		c.change(jute.OpSetData, b)
		c.event(nodeDataChanged, either(violate, a, b))
		c.event(nodeDataChanged, either(violate, b, a))
	}},
	{"events of one multi surround a response", eventOrder, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		c.getAndWatch(b, nil)
		write := c.change(jute.OpSetData, a, b)
		if c.event(nodeDataChanged, b); violate {
			c.get(b, write)
		}
		c.event(nodeDataChanged, a)
	}},
	{"watch that is set again is lost", watchFires, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		first := c.change(jute.OpSetData, a)
		c.event(nodeDataChanged, a)
		c.getAndWatch(a, first)
		second := c.change(jute.OpSetData, a)
		if !violate {
			c.event(nodeDataChanged, a)
		}
		c.get(a, second)
	}},
	{"only a removed watch may stay silent", watchFires, func(c scripted, violate bool) {
		c.watch(jute.OpAddWatch, watch{persistentWatch, a})
		c.get(a, nil)
		c.watch(jute.OpRemoveWatches, watch{dataWatch, either(violate, a, b)})
		c.get(a, c.change(jute.OpSetData, a))
	}},
	{"late event needs the removed watch", eventsAreTrue, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		c.change(jute.OpSetData, a, b)
		c.remove(a)
		c.remove(b)
		c.event(nodeDataChanged, either(violate, a, b))
	}},
	{"late event precedes the watch", eventsAreTrue, func(c scripted, violate bool) {
		write := c.change(jute.OpSetData, a)
		c.getAndWatch(a, either(violate, nil, write))
		c.remove(a)
		c.event(nodeDataChanged, a)
	}},
	{"only one write has late events", eventsAreTrue, func(c scripted, violate bool) {
		c.watch(jute.OpAddWatch, watch{recursiveWatch, dir})
		c.get(a, nil)
		c.change(jute.OpSetData, a)
		c.change(jute.OpSetData, b)
		c.remove(dir)
		c.event(nodeDataChanged, a)
		if violate {
			c.event(nodeDataChanged, b)
		}
	}},
	{"late event of a multi is repeated", eventsAreTrue, func(c scripted, violate bool) {
		c.watch(jute.OpAddWatch, watch{recursiveWatch, dir})
		c.get(a, nil)
		c.change(jute.OpSetData, a, b)
		c.event(nodeDataChanged, a)
		c.remove(dir)
		c.event(nodeDataChanged, either(violate, b, a))
	}},
	{"removal excuses no other watch", watchFires, func(c scripted, violate bool) {
		c.watch(jute.OpAddWatch, watch{recursiveWatch, dir})
		c.getAndWatch(a, nil)
		write := c.change(jute.OpSetData, a)
		c.remove(a)
		if !violate {
			c.event(nodeDataChanged, a)
		}
		c.get(a, write)
	}},
	{"new persistent watch misses a later write", watchFires, func(c scripted, violate bool) {
		c.watch(jute.OpAddWatch, watch{persistentWatch, a})
		c.change(jute.OpSetData, a)
		write := c.send(jute.OpSetData, either(violate, b, a))
		c.commit(write)
		c.respond(write, jute.CodeOK)
	}},
	{"restored watch misses a change", watchFires, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		write := c.change(jute.OpSetData, a)
		if c = c.reconnect(watch{dataWatch, a}); !violate {
			c.event(nodeDataChanged, a)
		}
		c.get(a, write)
	}},
	{"restored watch misses an existing znode", watchFires, func(c scripted, violate bool) {
		c.watchMissing(flagZnode)
		if c.change(jute.OpCreate, flagZnode); !violate {
			c.change(jute.OpDelete, flagZnode)
		}
		write := c.change(jute.OpSetData, a)
		c.reconnect(watch{existWatch, flagZnode}).get(a, write)
	}},
	{"restored watch reports a false create", eventsAreTrue, func(c scripted, violate bool) {
		if c.watchMissing(flagZnode); !violate {
			c.change(jute.OpCreate, flagZnode)
		}
		c.reconnect(watch{existWatch, flagZnode}).event(nodeCreated, flagZnode)
	}},
	{"reconnect fires without a change", eventsAreTrue, func(c scripted, violate bool) {
		c.getAndWatch(a, c.change(jute.OpSetData, a))
		c.change(jute.OpSetData, either(violate, a, b))
		c.reconnect(watch{dataWatch, a}).event(nodeDataChanged, a)
	}},
	{"only a failover may merge changes", eventsAreTrue, func(c scripted, violate bool) {
		if !violate {
			c.failOver()
		}
		c.getAndWatch(flagZnode, c.change(jute.OpCreate, flagZnode))
		c.change(jute.OpDelete, flagZnode)
		created := c.change(jute.OpCreate, flagZnode)
		c.event(nodeDataChanged, flagZnode)
		c.get(flagZnode, created)
	}},
	{"agent misses an existing znode", watchFires, func(c scripted, violate bool) {
		c.failOver()
		c.watchMissing(flagZnode)
		if c.change(jute.OpCreate, flagZnode); !violate {
			c.change(jute.OpDelete, flagZnode)
		}
		c.get(a, c.change(jute.OpSetData, a))
	}},
	{"watch is set after a missed create and delete", watchFires, func(c scripted, violate bool) {
		if c.watchMissing(flagZnode); !violate {
			c.failOver()
		}
		c.change(jute.OpCreate, flagZnode)
		c.change(jute.OpDelete, flagZnode)
		write := c.change(jute.OpSetData, a)
		list := c.send(jute.OpGetChildren, dir)
		list.watches = []watch{{childWatch, dir}}
		c.respond(list, jute.CodeOK, observation{dir, children, "a,b,quiet"})
		c.get(a, write)
	}},
	{"write falls between a missed create and delete", watchFires, func(c scripted, violate bool) {
		c.watchMissing(flagZnode)
		c.change(jute.OpCreate, flagZnode)
		write := c.send(jute.OpSetData, a)
		if c.commit(write); !violate {
			c.change(jute.OpDelete, flagZnode)
		}
		c.failOver()
		c.respond(write, jute.CodeOK)
	}},
	{"failover excuses only a write in flight", watchFires, func(c scripted, violate bool) {
		c.watchMissing(flagZnode)
		c.change(jute.OpCreate, flagZnode)
		c.failOver()
		write := c.send(jute.OpSetData, a)
		c.commit(write)
		if c.change(jute.OpDelete, flagZnode); !violate {
			c.failOver()
		}
		c.respond(write, jute.CodeOK)
	}},
	{"read falls between the events of a multi", eventOrder, func(c scripted, violate bool) {
		c.getAndWatch(a, nil)
		c.getAndWatch(b, nil)
		write := c.change(jute.OpSetData, a, b)
		c.event(nodeDataChanged, a)
		if c.watch(jute.OpAddWatch, watch{persistentWatch, flagZnode}); violate {
			c.get(a, write)
		}
		c.event(nodeDataChanged, b)
	}},
	{"event is repeated", eventsAreTrue, func(c scripted, violate bool) {
		c.watch(jute.OpAddWatch, watch{persistentWatch, a})
		c.change(jute.OpSetData, a)
		c.change(jute.OpSetData, either(violate, a, b))
		c.event(nodeDataChanged, a)
		c.event(nodeDataChanged, a)
	}},
	{"multiRead shows half of a multi", atomicMultiRead, func(c scripted, violate bool) {
		write := c.change(jute.OpSetData, a, b)
		c.respond(c.send(jute.OpMultiRead), jute.CodeOK,
			valueOf(a, nil), valueOf(b, either(violate, nil, write)))
	}},
	{"connection outlives ConnectionLoss", lossCloses, func(c scripted, violate bool) {
		c.probe(20, jute.CodeConnectionLoss)
		c.probe(either(violate, 2, 6), jute.CodeOK)
	}},
	{"connection keeps failing while others work", lossCloses, func(c scripted, violate bool) {
		c.probe(1, jute.CodeConnectionLoss)
		other := c.connect(2)
		other.node = either(violate, 1, c.node)
		other.probe(6, jute.CodeOK)
		c.probe(1, jute.CodeConnectionLoss)
	}},
	{"read-only mode begins unannounced", lossCloses, func(c scripted, violate bool) {
		c.allowReadOnly, c.readOnly = true, !violate
		c.probe(6, jute.CodeNotReadOnly)
	}},
	{"read-only mode ends unannounced", lossCloses, func(c scripted, violate bool) {
		c.allowReadOnly, c.readOnly = true, violate
		c.probe(6, jute.CodeOK)
	}},
	{"closed session is resumed", closedStaysClosed, func(c scripted, violate bool) {
		if r := c.send(jute.OpCloseSession); violate {
			c.respond(r, jute.CodeOK)
		}
		c.reconnect()
	}},
	{"member is partitioned only after the close", closedStaysClosed, func(c scripted, violate bool) {
		r := c.send(jute.OpCloseSession)
		c.respond(r, jute.CodeOK)
		c.reconnect().partitioned = either(violate, r.sent, r.answered)
	}},
	{"closed session writes", closedStaysClosed, func(c scripted, violate bool) {
		next := c.reconnect()
		next.respond(next.send(jute.OpCloseSession), jute.CodeOK)
		c.probe(1, either(violate, jute.CodeSessionExpired, jute.CodeOK))
	}},
}

func TestCheckDetectsEachSessionOrderViolation(t *testing.T) {
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) { checkBothVariants(t, tc.rule, tc.build) })
	}
}

// checkBothVariants checks that a history violates a rule if and only if it is built with violate.
func checkBothVariants(t *testing.T, want rule, build func(c scripted, violate bool)) {
	t.Helper()
	valid, invalid := newScript(), newScript()
	build(valid.connect(1), false)
	if got := check(&valid.history); len(got) > 0 {
		t.Errorf("check(valid history) = %v, want no violation", got)
	}
	build(invalid.connect(1), true)
	got := check(&invalid.history)
	if len(got) != 1 || got[0].rule != want || len(got[0].excerpt) == 0 {
		t.Errorf("check(invalid history) = %v, want one violation of %v", got, want)
	}
}

func TestConsecutiveSeedsCoverEveryTopologyAndRoute(t *testing.T) {
	var seen []Scenario
	for seed := range uint64(12) {
		s := NewScenario(100 + seed)
		if slices.ContainsFunc(seen, func(other Scenario) bool {
			return other.Relays == s.Relays && other.Agents == s.Agents &&
				slices.Equal(other.routes, s.routes)
		}) {
			t.Errorf("%v repeats an earlier combination", s)
		}
		seen = append(seen, s)
	}
}
