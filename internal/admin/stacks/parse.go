package stacks

import (
	"strconv"
	"strings"
)

// goroutine is one entry in the output of runtime.Stack.
type goroutine struct {
	id      int
	state   string
	minutes int    // time spent in that state; the runtime reports only whole minutes
	calls   []call // stack frames, innermost first
}

type call struct {
	function string // qualified by its import path
	// object is the first argument in hexadecimal, which is the receiver for a method. It is empty
	// if the runtime omits it, as for an inlined call or one with large arguments.
	object string
}

// parse parses the output of runtime.Stack. It skips unrecognized lines, because other Go releases
// may add to the format.
func parse(text string) (all []goroutine) {
	for block := range strings.SplitSeq(text, "\n\n") {
		header, rest, _ := strings.Cut(strings.TrimLeft(block, "\n"), "\n")
		name, state, ok := strings.Cut(header, " [")
		number, isOne := strings.CutPrefix(name, "goroutine ")
		if !ok || !isOne {
			continue
		}
		number, _, _ = strings.Cut(number, " ")
		state, _, _ = strings.Cut(state, "]")
		g := goroutine{}
		g.id, _ = strconv.Atoi(number) // 0 if the ID cannot be parsed
		for i, part := range strings.Split(state, ", ") {
			if i == 0 {
				g.state = part
			} else if m, ok := strings.CutSuffix(part, " minutes"); ok {
				g.minutes, _ = strconv.Atoi(m)
			}
		}
		for line := range strings.SplitSeq(rest, "\n") {
			if c, ok := parseCall(line); ok {
				g.calls = append(g.calls, c)
			}
		}
		all = append(all, g)
	}
	return all
}

// parseCall reads a line like "example.com/a/tree.(*Tree).Read(0xc000123000, {0x1, 0x2})".
func parseCall(line string) (c call, ok bool) {
	at := strings.LastIndexByte(line, '(')
	if at <= 0 || line[0] == '\t' || strings.HasPrefix(line, "created by ") {
		return c, false
	}
	c.function = line[:at]
	first, _, _ := strings.Cut(strings.Trim(line[at+1:], "{)"), ",")
	// The runtime appends "?" to an argument whose value may be inaccurate.
	if first = strings.Trim(first, "{}?"); strings.HasPrefix(first, "0x") {
		c.object = first
	}
	return c, true
}

// topFrame returns the innermost frame outside the runtime and its synchronization packages.
func (g *goroutine) topFrame() call {
	for _, c := range g.calls {
		if !strings.HasPrefix(c.function, "sync.") && !strings.HasPrefix(c.function, "runtime.") &&
			!strings.HasPrefix(c.function, "internal/") {
			return c
		}
	}
	return call{function: "the runtime"}
}

func (g *goroutine) who() Who {
	return Who{ID: g.id, In: shortName(g.topFrame().function), State: g.state, Minutes: g.minutes}
}

// awaitedMutex returns the mutex that the goroutine is blocked on, if any.
func (g *goroutine) awaitedMutex() (w mutexKey, ok bool) {
	if !strings.HasPrefix(g.state, "sync.Mutex.") && !strings.HasPrefix(g.state, "sync.RWMutex.") {
		return w, false
	}
	c := g.topFrame()
	if owner, is := ownerOf(c.function); is {
		return mutexKey{owner, c.object}, true
	}
	return mutexKey{owner: c.function}, true
}

// mayHold reports whether the goroutine is in a method of the object that owns the mutex, and is
// not waiting for that mutex itself.
func (g *goroutine) mayHold(w mutexKey) bool {
	if awaited, ok := g.awaitedMutex(); ok && awaited.mayEqual(w) {
		return false
	}
	for _, c := range g.calls {
		if owner, is := ownerOf(c.function); is && w.mayEqual(mutexKey{owner, c.object}) {
			return true
		}
	}
	return false
}

// ownerOf returns a method's receiver type, such as "a/tree.Tree" for "a/tree.(*Tree).Read.func1".
func ownerOf(function string) (owner string, ok bool) {
	pkg, rest, ok := strings.Cut(function, ".(*")
	name, _, closed := strings.Cut(rest, ")")
	return pkg + "." + name, ok && closed
}

// shortName strips the import path's directories from a function name.
func shortName(function string) string {
	path, _, _ := strings.Cut(function, "[") // ignore slashes in type arguments
	return function[strings.LastIndexByte(path, '/')+1:]
}
