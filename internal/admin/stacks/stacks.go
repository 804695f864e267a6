// Package stacks analyzes a goroutine dump of the current process to show which mutexes goroutines
// are blocked on and which goroutines may hold them. It supports the stall diagnostics of package
// admin.
//
// Taking a dump acquires no application locks, so it works during a deadlock, but it stops the
// world for about 10 µs per goroutine. Go does not record the holder of a mutex, so a goroutine is
// reported as a possible holder if it is in a method of the mutex's owner and is not waiting for
// that mutex.
package stacks

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"
)

// Picture summarizes the goroutines of a process at one point in time.
type Picture struct {
	Goroutines int `json:"goroutines"`
	// Cut is true if the dump was truncated at its size limit.
	Cut   bool   `json:"cut,omitempty"`
	Locks []Lock `json:"locks"` // contended mutexes, ordered by number of waiters
	// Groups are the sets of goroutines with identical stacks, largest first.
	Groups []Group `json:"groups"`

	all []goroutine
}

// Lock is a mutex that goroutines are waiting for. Brief contention is normal under load.
type Lock struct {
	Of      string `json:"of"` // the type that owns the mutex, or else the waiting function
	Waiting int    `json:"waiting"`
	Minutes int    `json:"minutes,omitempty"` // the longest wait
	// WantedIn lists up to three functions that wait for the mutex, and Holders lists up to three
	// goroutines that may hold it.
	WantedIn []string `json:"wanted_in"`
	Holders  []Who    `json:"perhaps_held_by"`

	key mutexKey
}

// Who summarizes one goroutine in a stack dump: its ID, its current function and its state.
type Who struct {
	ID      int    `json:"goroutine"`
	In      string `json:"in"`                // the function that it is executing
	State   string `json:"state"`             // the runtime's state, such as "chan receive"
	Minutes int    `json:"minutes,omitempty"` // how long it has been blocked
}

// Group is a set of goroutines with the same state and stack.
type Group struct {
	Count   int      `json:"count"`
	State   string   `json:"state"`
	Minutes int      `json:"minutes,omitempty"` // the longest wait in the group
	Stack   []string `json:"stack"`             // function names, innermost first
}

const (
	// maxDumpSize limits the size of a goroutine dump, in bytes.
	maxDumpSize = 32 << 20
	maxNamed    = 3  // maximum holders or waiting functions listed per Lock
	maxGroups   = 20 // maximum groups in a Picture
	maxDepth    = 12 // maximum stack frames in a Group
)

// Look dumps and analyzes the goroutines of the current process.
func Look() *Picture {
	size := min(max(1<<20, 2048*runtime.NumGoroutine()), maxDumpSize)
	for {
		text := make([]byte, size)
		n := runtime.Stack(text, true)
		if n < size || size == maxDumpSize {
			p := read(string(text[:n]))
			p.Goroutines, p.Cut = max(runtime.NumGoroutine(), len(p.all)), n == size
			return p
		}
		size = min(2*size, maxDumpSize)
	}
}

func read(text string) *Picture {
	p := &Picture{all: parse(text)}
	p.Locks, p.Groups = locksOf(p.all), groupsOf(p.all)
	return p
}

// Inside returns a goroutine from the dump that has the named function on its stack. The name may
// omit the directories of the import path.
func (p *Picture) Inside(function string) (w Who, found bool) {
	for i := range p.all {
		g := &p.all[i]
		for _, c := range g.calls {
			if c.function == function || shortName(c.function) == function {
				return g.who(), true
			}
		}
	}
	return Who{}, false
}

// Awaited describes what a goroutine is waiting for: the mutex that blocks it, or else the function
// that it is in. It selects the goroutine by the prefix of a function name on its stack, which must
// omit the directories of the import path. It returns "" if no goroutine matches.
func (p *Picture) Awaited(function string) string {
	for i := range p.all {
		g := &p.all[i]
		if !slices.ContainsFunc(g.calls, func(c call) bool {
			return strings.HasPrefix(shortName(c.function), function)
		}) {
			continue
		}
		if w, ok := g.awaitedMutex(); ok {
			if at := slices.IndexFunc(p.Locks, func(l Lock) bool { return l.key == w }); at >= 0 {
				return p.Locks[at].String()
			}
		}
		return "see " + g.who().String()
	}
	return ""
}

func (w Who) String() string {
	state := w.State
	if w.Minutes > 0 {
		state += fmt.Sprintf(", %d minutes", w.Minutes)
	}
	return fmt.Sprintf("goroutine %d, which is in %s [%s]", w.ID, w.In, state)
}

func (l *Lock) String() string {
	who := "one goroutine waits"
	if l.Waiting > 1 {
		who = fmt.Sprintf("%d goroutines wait", l.Waiting)
	}
	text := fmt.Sprintf("%s for a lock of %s, in %s", who, l.Of, strings.Join(l.WantedIn, ", "))
	for i, h := range l.Holders {
		text += []string{"; it may be held by ", ", or "}[min(i, 1)] + h.String()
	}
	return text
}

// mutexKey identifies a mutex by the object that owns it, which is all that a stack trace reveals.
type mutexKey struct{ owner, object string }

// mayEqual reports whether two keys can identify the same mutex. An unknown object matches any.
func (k mutexKey) mayEqual(other mutexKey) bool {
	return k.owner == other.owner &&
		(k.object == other.object || k.object == "" || other.object == "")
}

func locksOf(all []goroutine) []Lock {
	waiting := make(map[mutexKey][]*goroutine)
	for i := range all {
		if w, ok := all[i].awaitedMutex(); ok {
			waiting[w] = append(waiting[w], &all[i])
		}
	}
	locks := make([]Lock, 0, len(waiting))
	for w, gs := range waiting {
		l := Lock{Of: shortName(w.owner), Waiting: len(gs), Holders: []Who{}, key: w}
		for _, g := range gs {
			l.Minutes = max(l.Minutes, g.minutes)
			if in := shortName(g.topFrame().function); len(l.WantedIn) < maxNamed &&
				!slices.Contains(l.WantedIn, in) {
				l.WantedIn = append(l.WantedIn, in)
			}
		}
		for i := range all {
			if g := &all[i]; len(l.Holders) < maxNamed && g.mayHold(w) {
				l.Holders = append(l.Holders, g.who())
			}
		}
		locks = append(locks, l)
	}
	slices.SortFunc(locks, func(a, b Lock) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting),
			cmp.Compare(len(b.Holders), len(a.Holders)), strings.Compare(a.Of, b.Of))
	})
	return locks
}

func groupsOf(all []goroutine) []Group {
	by := make(map[string]*Group)
	for i := range all {
		g := &all[i]
		var stack []string
		for _, c := range g.calls[:min(len(g.calls), maxDepth)] {
			stack = append(stack, shortName(c.function))
		}
		key := g.state + "\n" + strings.Join(stack, "\n")
		if by[key] == nil {
			by[key] = &Group{State: g.state, Stack: stack}
		}
		by[key].Count++
		by[key].Minutes = max(by[key].Minutes, g.minutes)
	}
	list := make([]Group, 0, len(by))
	for _, g := range by {
		list = append(list, *g)
	}
	slices.SortFunc(list, func(a, b Group) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), slices.Compare(a.Stack, b.Stack))
	})
	return list[:min(len(list), maxGroups)]
}
