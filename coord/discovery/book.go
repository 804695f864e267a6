package discovery

import (
	"bytes"
	"time"
)

// book is what a watcher knows of its service. It has no clock and no I/O, and belongs to the
// watcher's goroutine.
type book struct {
	options options
	known   map[string]*Instance // what is registered, by znode name
	marks   map[string]mark      // what this caller does not reach, by znode name
	takes   int                  // how many of known take calls, and are not marked
	guard   guard
	zones   map[string]int // how many instances get calls in each zone

	// The edits under way, and what they begin with: the present set.
	set              *Set
	all, ready, near *edit
}

// mark says why a caller does not reach an instance.
type mark struct {
	why string
	at  time.Time
}

func newBook(o options, dir string) *book {
	empty := new(pool)
	return &book{
		options: o, known: make(map[string]*Instance), zones: make(map[string]int),
		marks: make(map[string]mark),
		guard: guard{part: o.part, left: make(map[string]loss)},
		set: &Set{all: empty, ready: empty, near: empty, choice: newChoice(&o, dir),
			over: make(chan struct{})},
	}
}

func (b *book) begin() {
	b.all, b.ready, b.near = b.set.all.edit(), b.set.ready.edit(), b.set.near.edit()
}

// learn notes what a znode holds now; nil: it is gone. last is what it held before it went, if
// that is newer than what is known. An instance whose Since is now has not said since when it is as
// it is. It reports whether anything is new.
func (b *book) learn(name string, is, last *Instance, now time.Time) bool {
	was := b.known[name]
	switch {
	case was == nil && is == nil:
		return false
	case was != nil && is != nil:
		if was.Form == is.Form && bytes.Equal(was.Data, is.Data) {
			return false
		}
		if is.Since.Equal(now) && is.State == was.State {
			is.Since = was.Since
		}
	}
	took := b.takesCalls(name)
	if is == nil {
		delete(b.known, name)
	} else {
		b.known[name] = is
	}
	if last == nil {
		last = is
	}
	b.turn(name, took, was, last, now)
	return true
}

// reach notes whether this caller reaches an instance; why is empty if it does. It reports whether
// that is new.
func (b *book) reach(name, why string, now time.Time) bool {
	if _, marked := b.marks[name]; marked == (why != "") {
		return false
	}
	took := b.takesCalls(name)
	if why == "" {
		delete(b.marks, name)
	} else {
		b.marks[name] = mark{why, now}
	}
	b.turn(name, took, b.known[name], nil, now)
	return true
}

// takesCalls tells whether an instance is registered, and to be called.
func (b *book) takesCalls(name string) bool {
	is := b.known[name]
	if is == nil || !is.State.TakesCalls() {
		return false
	}
	_, marked := b.marks[name]
	return !marked
}

// turn has the guard hear how an instance has changed. took is whether it took calls before, as
// was; last is the last that it has said.
func (b *book) turn(name string, took bool, was, last *Instance, now time.Time) {
	takes := b.takesCalls(name)
	if took {
		b.takes--
	}
	if takes {
		b.takes++
	}
	switch {
	case takes, last != nil && (last.State == Draining || last.State == Starting):
		delete(b.guard.left, name) // it is back, or goes on purpose
	case took:
		b.guard.lose(was, now)
	}
	b.show(name)
}

// judge has the guard decide, and shows what follows. It reports whether anything has changed.
func (b *book) judge(c cut, now time.Time) bool {
	kept := b.guard.keep
	if !b.guard.judge(b.takes, c, now) {
		return false
	}
	if kept != b.guard.keep {
		for name := range b.guard.left {
			b.show(name)
		}
	}
	return true
}

// dropLost removes the instances that the guard retains after they have vanished.
func (b *book) dropLost() {
	for name := range b.guard.left {
		delete(b.guard.left, name)
		b.show(name)
	}
}

// show puts an instance where it belongs in the next set.
func (b *book) show(name string) {
	is, ready := b.known[name], b.takesCalls(name)
	m, marked := b.marks[name]
	l, lost := b.guard.left[name]
	switch {
	case is != nil && marked:
		is, ready = unreachable(is, m.at, m.why), lost && b.guard.keep
	case is != nil:
		ready = ready || lost && b.guard.keep
	case lost && b.guard.keep:
		is, ready = unreachable(l.was, l.at, "its registration has vanished"), !marked
		is.lost = true
	default:
		delete(b.marks, name)
	}
	if is != nil && marked {
		is.marked = true
	}
	b.place(b.all, name, is)
	if was := b.ready.get(name); was != nil {
		if b.zones[was.Zone]--; b.zones[was.Zone] == 0 {
			delete(b.zones, was.Zone)
		}
	}
	if !ready {
		b.place(b.ready, name, nil)
		b.place(b.near, name, nil)
		return
	}
	b.zones[is.Zone]++
	b.place(b.ready, name, is)
	if b.options.zone == "" || is.Zone != b.options.zone {
		is = nil
	}
	b.place(b.near, name, is)
}

// unreachable returns an instance as this caller sees it.
func unreachable(i *Instance, since time.Time, why string) *Instance {
	marked := *i
	marked.State, marked.Since, marked.By, marked.Why = Unreachable, since, "this caller", why
	return &marked
}

func (b *book) place(e *edit, name string, is *Instance) {
	if is == nil {
		e.remove(name)
	} else {
		e.put(is)
	}
}

// next ends the edits, and returns the set that they make.
func (b *book) next() *Set {
	s := &Set{
		all: b.all.done(), ready: b.ready.done(), near: b.near.done(), choice: b.set.choice,
		rule: b.guard.rule, since: b.guard.from, err: b.guard.why, registered: len(b.known),
		number: b.set.number + 1, over: make(chan struct{}),
	}
	s.local = localShare(s.near.sum, s.ready.sum, len(b.zones))
	b.set = s
	return s
}

// get returns the instance of that id as it is now; nil if there is none.
func (e *edit) get(id string) *Instance {
	if k, n, ok := find(e.leaves, id); ok {
		return e.leaves[k].all[n]
	}
	return nil
}
