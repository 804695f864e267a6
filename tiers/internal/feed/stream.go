package feed

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// keptSteps and keptBytes bound the steps that a stream keeps for readers that are a little
	// behind.
	keptSteps = 64
	keptBytes = 1 << 20
)

// stream is what happens at and below one path, for all who read that. Feeder.mu guards it, but for
// the last fields.
type stream struct {
	path    string
	readers int
	// znodes has what stands at and below path, as of Feeder.at. It is not all of that until built.
	znodes      map[string]znodeSum
	built       bool
	ready       chan struct{}       // closed when it is built, or has ended
	sum         uint64              // of the znodes
	restricted  map[*aclClass]tally // those of classes that are not public
	viewers     map[string]*viewer  // by caller
	next        *step               // that is being put together; nil: nothing has changed
	publishedAt time.Time           // when readers were given the last step
	image       *image              // nil: none was needed of late
	idle        int                 // ticks without readers

	imageMu sync.Mutex // held while an image is made; taken before Feeder.mu

	mu    sync.Mutex
	steps []*step       // the latest ones; guarded by mu
	first uint64        // the number of steps[0]; guarded by mu
	bytes int           // of steps; guarded by mu
	more  chan struct{} // closed and replaced with each step, closed at the end; guarded by mu
	err   error         // why it has ended; guarded by mu
}

// mark is what a stream remembers of a znode; the zero mark is that of none.
type znodeSum struct {
	sum   uint64
	class *aclClass
}

type tally struct {
	znodes int
	sum    uint64
}

func (t *tally) add(znodes int, sum uint64) { t.znodes, t.sum = t.znodes+znodes, t.sum+sum }

// eyes are those of all readers of a stream with the same identities.
type viewer struct {
	caller  []tiers.Identity
	key     string
	readers int   // guarded by Feeder.mu
	hidden  tally // the znodes that they don't see; guarded by Feeder.mu
}

func newStream(path string) *stream {
	return &stream{
		path: path, znodes: make(map[string]znodeSum), restricted: make(map[*aclClass]tally),
		viewers: make(map[string]*viewer), ready: make(chan struct{}), more: make(chan struct{}),
	}
}

// look adds a reader with that identity. Callers hold Feeder.mu.
func (s *stream) addReader(caller []tiers.Identity) *viewer {
	var key []byte
	for _, c := range caller {
		key = append(binary.AppendUvarint(key, uint64(len(c.Scheme))), c.Scheme...)
		key = append(binary.AppendUvarint(key, uint64(len(c.ID))), c.ID...)
	}
	e := s.viewers[string(key)]
	if e == nil {
		e = &viewer{caller: caller, key: string(key)}
		for c, t := range s.restricted {
			if c.visibility(caller) == hidden {
				e.hidden.add(t.znodes, t.sum)
			}
		}
		s.viewers[e.key] = e
	}
	e.readers++
	s.readers++
	return e
}

// leave undoes look. Callers hold Feeder.mu.
func (s *stream) removeReader(e *viewer) {
	s.readers--
	if e.readers--; e.readers == 0 {
		delete(s.viewers, e.key)
	}
}

// set makes is what the stream remembers of a path. Callers hold Feeder.mu.
func (s *stream) set(cs *classTable, path string, was, is znodeSum) {
	s.count(cs, was, -1)
	s.count(cs, is, 1)
	if is.class == nil {
		delete(s.znodes, path)
	} else {
		s.znodes[path] = is
	}
}

// count counts a znode in (1) or out (-1). Callers hold Feeder.mu.
func (s *stream) count(cs *classTable, m znodeSum, by int) {
	if m.class == nil {
		return
	}
	cs.count(m.class, by)
	sum := m.sum * uint64(by)
	s.sum += sum
	if m.class.public {
		return
	}
	t := s.restricted[m.class]
	t.add(by, sum)
	if t.znodes == 0 {
		delete(s.restricted, m.class)
	} else {
		s.restricted[m.class] = t
	}
	for _, e := range s.viewers {
		if m.class.visibility(e.caller) == hidden {
			e.hidden.add(by, sum)
		}
	}
}

// take takes in what now stands at a path: a znode, or nothing. It tells whether this is the first
// change of a step. Callers hold Feeder.mu.
func (s *stream) applyChange(cs *classTable, c *tiers.Change, is znodeSum) (first bool) {
	was := s.znodes[c.Path]
	if was == is {
		return false
	}
	secret := len(s.restricted) > 0
	s.set(cs, c.Path, was, is)
	if !s.built {
		return false
	}
	if first = s.next == nil; first {
		s.next = &step{public: !secret}
	}
	st := s.next
	st.public = st.public && len(s.restricted) == 0
	st.changes = append(st.changes, *c)
	st.was, st.is = append(st.was, was.class), append(st.is, is.class)
	st.size += sizeOf(c)
	return first
}

// tell gives the readers a step: what was put together, or that nothing has changed. Callers hold
// Feeder.mu.
func (s *stream) publish(at uint64, end checkpoint) {
	st := s.next
	if s.next = nil; st == nil {
		st = &step{public: len(s.restricted) == 0}
	}
	st.at, st.end, s.publishedAt = at, end, time.Now()
	st.end.sum = s.sum
	if !st.public {
		st.hidden = make(map[*viewer]tally, len(s.viewers))
		for _, e := range s.viewers {
			st.hidden[e] = e.hidden
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steps = append(s.steps, st)
	s.bytes += st.size
	for len(s.steps) > keptSteps || s.bytes > keptBytes && len(s.steps) > 1 {
		s.bytes -= s.steps[0].size
		s.steps[0] = nil
		s.steps = s.steps[1:]
		s.first++
	}
	close(s.more)
	s.more = make(chan struct{})
}

// end ends the stream, once. Callers hold Feeder.mu.
func (s *stream) end(why error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = why
		close(s.more)
	}
	s.mu.Unlock()
	if !s.built {
		s.built = true
		close(s.ready)
	}
}

// over returns why the stream has ended; nil: it has not.
func (s *stream) endErr() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// after returns the step of that number. lost: it is not kept any more. Neither: it is yet to come,
// and more is closed then.
func (s *stream) after(n uint64) (st *step, lost bool, more <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.err != nil:
		err = s.err
	case n < s.first:
		lost = true
	case n < s.first+uint64(len(s.steps)):
		st = s.steps[n-s.first]
	}
	return st, lost, s.more, err
}

// latest is the number of the step that comes next.
func (s *stream) latest() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first + uint64(len(s.steps))
}
