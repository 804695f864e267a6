package discovery

import (
	"bytes"
	"errors"
	"fmt"
	"time"
)

// setBuilder computes the instances that a watcher's callers see, from the registrations, the
// service's settings and the client-side health checks. It has no clock and no I/O, and belongs to
// the watcher's goroutine. Each batch of changes starts with the method begin and ends with next.
//
// The fields known, ready, guard and retained cover the whole service. The selection of [Matching]
// applies afterwards, in the method visible.
type setBuilder struct {
	options  options
	settings *settings
	known    map[string]*Instance // registered instances by ID, before settings are applied
	ready    int                  // number of known instances that are ready, ignoring marks
	marks    map[string]mark      // instances that fail this caller's check, by ID
	guard    guard
	retained map[string]*Instance // lost instances that the guard retains, by ID

	rule  Rule
	since time.Time // when rule began; zero for Live
	why   error     // the reason for rule
	// closed is true while callers must get no instances, because the service is fail-closed and
	// the watcher may be missing changes.
	closed bool
	// lastResort is true if every usable instance fails this client's own health check. Those
	// failures are then ignored, so that requests still have a destination.
	lastResort bool
	// usable counts the instances that are ready if this client's own health check is ignored, and
	// marked counts the instances that fail that check.
	usable, marked int
	zones          map[string]int // number of ready instances in each zone

	set  *Set // the latest set, on which the edits are based
	edit struct {
		all, ready, near *edit
		drained          []string // instances that leave the set, but may finish their requests
	}
}

// mark records why a caller cannot reach an instance.
type mark struct {
	why string
	at  time.Time
}

func newSetBuilder(o options, dir string) *setBuilder {
	empty := new(pool)
	return &setBuilder{
		options: o, settings: new(settings), known: make(map[string]*Instance),
		zones: make(map[string]int), marks: make(map[string]mark), guard: newGuard(o.part),
		set: &Set{all: empty, ready: empty, near: empty, choice: newChoice(&o, dir),
			over: make(chan struct{})},
	}
}

func (b *setBuilder) begin() {
	b.edit.all, b.edit.ready, b.edit.near = b.set.all.edit(), b.set.ready.edit(), b.set.near.edit()
	b.edit.drained = nil
}

// learn records the latest registration of an instance, or its removal if that registration is nil,
// and reports whether anything has changed. For a removal, last is the instance's final
// registration, if that is newer than the known one. An instance whose Since equals now has no
// stored timestamp, so it keeps its previous Since while its state is unchanged.
func (b *setBuilder) learn(id string, is, last *Instance, now time.Time) bool {
	was := b.known[id]
	switch {
	case was == nil && is == nil:
		return false
	case was != nil && is != nil:
		if was.Form == is.Form && bytes.Equal(was.Data, is.Data) && was.State == is.State {
			return false
		}
		if is.Since.Equal(now) && is.State == was.State {
			is.Since = was.Since
		}
	}
	if was != nil && b.isReady(was) {
		b.ready--
	}
	if is == nil {
		if last == nil {
			last = was
		}
		if last.State == Draining || last.State == Starting || !b.selects(last) {
			b.edit.drained = append(b.edit.drained, id)
		}
		delete(b.known, id)
		b.guard.removed(last, len(b.known), now)
	} else {
		b.known[id] = is
		if !b.selects(is) {
			b.edit.drained = append(b.edit.drained, id)
		}
		if b.isReady(is) {
			b.ready++
		}
		if was == nil {
			b.guard.added(id, len(b.known))
		}
	}
	b.show(id)
	return true
}

func (b *setBuilder) isReady(i *Instance) bool { return b.settings.apply(i).Ready() }

// configure replaces the settings of the service.
func (b *setBuilder) configure(s *settings) {
	b.settings, b.ready = s, 0
	for _, i := range b.known {
		if b.isReady(i) {
			b.ready++
		}
	}
	b.showAll()
}

// reach records the result of this client's own health check of an instance: the reason for the
// failure, or "" if the check passed. It reports whether the result has changed.
func (b *setBuilder) reach(id, why string, now time.Time) bool {
	if _, marked := b.marks[id]; marked == (why != "") || b.edit.all.get(id) == nil {
		return false
	}
	if why == "" {
		delete(b.marks, id)
	} else {
		b.marks[id] = mark{why, now}
	}
	b.show(id)
	return true
}

// protected returns the lost instances that callers should use.
func (b *setBuilder) protected(now time.Time) []*loss {
	if b.settings.failClosed || !b.guard.mayProtect(b.ready) {
		return nil
	}
	var unreadySince []time.Time
	registered := make(map[string]bool, len(b.known))
	for _, i := range b.known {
		registered[i.Addr] = true
		if i = b.settings.apply(i); !i.Ready() {
			unreadySince = append(unreadySince, i.lastChange())
		}
	}
	// Do not keep a vanished instance whose address is registered again: the new registration has
	// that endpoint's current state.
	return b.guard.protect(b.settings, func(i *Instance) bool {
		return b.known[i.ID] == nil && !registered[i.Addr] && b.isReady(i)
	}, b.ready, unreadySince, now)
}

// needsConfirmation reports whether the watcher must ask the member why instances disappeared,
// because it would keep them in use without knowing whether their removal was intentional.
func (b *setBuilder) needsConfirmation(now time.Time) bool {
	return b.guard.unconfirmed && (len(b.retained) > 0 || len(b.protected(now)) > 0)
}

var errNoneReached = errors.New("no instance passes the health check that this caller runs")

// applyPolicy decides what callers see during a failure: it falls back on lost instances, or
// empties a fail-closed service. The error argument is the reason why the watcher may be missing
// changes, or nil. It reports whether the set has changed.
func (b *setBuilder) applyPolicy(partitioned error, now time.Time) (changed bool) {
	changed = b.retain(b.protected(now))
	if closed := b.settings.failClosed && partitioned != nil; closed != b.closed {
		b.closed, changed = closed, true
		b.showAll()
	}

	// The steps above change the counts of marked and usable instances.
	lastResort := !b.settings.failClosed && b.marked > 0 && b.marked == b.usable
	if lastResort != b.lastResort {
		b.lastResort, changed = lastResort, true
		for id := range b.marks {
			b.show(id)
		}
	}
	for id := range b.marks {
		if b.known[id] == nil && b.retained[id] == nil {
			delete(b.marks, id)
		}
	}

	rule, why := Live, error(nil)
	switch lost := len(b.retained); {
	case partitioned != nil:
		rule, why = KeptCut, partitioned
	case b.selectsRetained():
		rule, why = KeptLost, fmt.Errorf("%d of %d instances were lost without deregistering",
			lost, lost+b.ready)
	case lastResort:
		rule, why = KeptLost, errNoneReached
	}
	if rule == b.rule {
		if changed && rule == KeptLost {
			b.why = why
		}
		return changed
	}
	b.rule, b.since, b.why = rule, now, why
	if rule == Live {
		b.since = time.Time{}
	}
	return true
}

// retain replaces the lost instances that callers use, and reports whether they have changed.
func (b *setBuilder) retain(losses []*loss) (changed bool) {
	if len(losses) == 0 && len(b.retained) == 0 {
		return false
	}
	previous := b.retained
	b.retained = make(map[string]*Instance, len(losses))
	for _, l := range losses {
		if i := previous[l.id]; i != nil && bytes.Equal(i.Data, l.instance.Data) {
			b.retained[l.id] = i
			continue
		}
		i := unreachable(l.instance, l.seen, "the instance disappeared without deregistering")
		i.lost, i.kept = true, true
		b.retained[l.id], changed = i, true
		b.show(l.id)
	}
	for id := range previous {
		if b.retained[id] == nil {
			changed = true
			b.show(id)
		}
	}
	return changed
}

func (b *setBuilder) showAll() {
	for id := range b.known {
		b.show(id)
	}
}

// visible returns an instance as callers see it, or nil if it is not in the set.
func (b *setBuilder) visible(id string) *Instance {
	is := b.known[id]
	switch {
	case b.closed:
		return nil
	case is != nil:
		is = b.settings.apply(is)
	default:
		is = b.retained[id]
	}
	if !b.selects(is) {
		return nil
	}
	if m, marked := b.marks[id]; marked && is.Ready() {
		is = unreachable(is, m.at, m.why)
		is.marked, is.kept = true, b.lastResort
	}
	return is
}

// show brings one instance up to date in the next Set that the watcher will publish.
func (b *setBuilder) show(id string) {
	is := b.visible(id)
	b.count(b.edit.all.get(id), -1)
	b.count(is, 1)
	place(b.edit.all, id, is)
	if is != nil && !is.Ready() {
		is = nil
	}
	place(b.edit.ready, id, is)
	if is != nil && (b.options.zone == "" || is.Zone != b.options.zone) {
		is = nil
	}
	place(b.edit.near, id, is)
}

// count updates the set's instance counters when an instance is added (1) or removed (-1). The
// instance may be nil.
func (b *setBuilder) count(i *Instance, delta int) {
	if i == nil {
		return
	}
	if i.marked {
		b.marked += delta
	}
	if i.marked || i.Ready() {
		b.usable += delta
	}
	if i.Ready() {
		b.zones[i.Zone] += delta
		if b.zones[i.Zone] == 0 {
			delete(b.zones, i.Zone)
		}
	}
}

// unreachable returns a copy of i in the state Unreachable.
func unreachable(i *Instance, since time.Time, why string) *Instance {
	marked := *i
	marked.State, marked.Since, marked.By, marked.Why = Unreachable, since, "this caller", why
	return &marked
}

func place(e *edit, id string, is *Instance) {
	if is == nil {
		e.remove(id)
	} else {
		e.put(is)
	}
}

// next finishes the current batch of changes and returns the resulting Set of instances.
func (b *setBuilder) next() *Set {
	s := &Set{
		all: b.edit.all.done(), ready: b.edit.ready.done(), near: b.edit.near.done(),
		choice: b.set.choice, rule: b.rule, since: b.since, err: b.why,
		failClosed: b.settings.failClosed, number: b.set.number + 1, over: make(chan struct{}),
	}
	s.local = localShare(s.near.sum, s.ready.sum, len(b.zones))
	b.set = s
	return s
}
