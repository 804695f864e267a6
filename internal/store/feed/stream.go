package feed

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// keptSteps and keptBytes limit the recently published updates that are retained for readers
	// that are slightly behind.
	keptSteps = 64
	keptBytes = 1 << 20
)

// stream tracks the changes at and below one path for all readers of that path. It is guarded by
// Feeder.mu, except where noted.
type stream struct {
	path    string
	readers int
	// znodes holds the checksums of the subtree at position Feeder.at. It is incomplete until built
	// is true.
	znodes      map[string]znodeSum
	built       bool
	ready       chan struct{}       // closed when the stream is built or has ended
	sum         uint64              // sum of the znodes' checksums
	restricted  map[*aclClass]tally // totals for each ACL class that is not public
	viewers     map[string]*viewer  // by encoded caller identities
	next        *step               // the step being assembled; nil if nothing has changed
	changedAt   tiers.Progress      // the first position at which the subtree had its current state
	publishedAt time.Time           // when the last step was published
	image       *image              // nil if no reader has needed an image recently
	idle        int                 // number of ticks without readers

	imageMu sync.Mutex // held while an image is built; acquired before Feeder.mu

	mu    sync.Mutex
	steps []*step       // the most recent steps; guarded by mu
	first uint64        // sequence number of steps[0]; guarded by mu
	bytes int           // total size of steps; guarded by mu
	more  chan struct{} // closed at each new step and at the end; guarded by mu
	err   error         // why the stream has ended; guarded by mu
}

// znodeSum is the checksum and ACL class that a stream stores for a znode. The zero value
// represents a missing znode.
type znodeSum struct {
	sum   uint64
	class *aclClass
}

type tally struct {
	znodes int
	sum    uint64
}

func (t *tally) add(znodes int, sum uint64) { t.znodes, t.sum = t.znodes+znodes, t.sum+sum }

// viewer represents all readers of a stream that have the same identities and so see the same
// znodes.
type viewer struct {
	caller  []tiers.Identity
	key     string
	readers int   // guarded by Feeder.mu
	hidden  tally // totals of the znodes that they may not see; guarded by Feeder.mu
}

func newStream(path string) *stream {
	return &stream{
		path: path, znodes: make(map[string]znodeSum), restricted: make(map[*aclClass]tally),
		viewers: make(map[string]*viewer), ready: make(chan struct{}), more: make(chan struct{}),
	}
}

// addReader registers a reader with the given identities and returns its viewer. The caller must
// hold Feeder.mu.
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

// removeReader unregisters a reader of the viewer e. The caller must hold Feeder.mu.
func (s *stream) removeReader(e *viewer) {
	s.readers--
	e.readers--
	if e.readers == 0 {
		delete(s.viewers, e.key)
	}
}

// set replaces the checksum and ACL that the stream stores for path, and updates its totals. The
// caller must hold Feeder.mu.
func (s *stream) set(cs *classTable, path string, was, is znodeSum) {
	s.count(cs, was, -1)
	s.count(cs, is, 1)
	if is.class == nil {
		delete(s.znodes, path)
	} else {
		s.znodes[path] = is
	}
}

// count adds a znode to the subtree's checksum and counts (1), or subtracts it (-1). The caller
// must hold Feeder.mu.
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

// applyChange records the new state of a znode and, if it differs from the old one or force is set,
// adds it to the next update for readers. It reports whether this is that update's first change.
// The caller must hold Feeder.mu.
func (s *stream) applyChange(cs *classTable, c *tiers.Change, is znodeSum, force bool) (first bool) {
	was := s.znodes[c.Path]
	if was == is && !force {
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

// publish makes the collected changes available to readers as one update, which is empty if nothing
// has changed. The caller must hold Feeder.mu.
func (s *stream) publish(at uint64, end checkpoint) {
	st := s.next
	s.next = nil
	if st == nil {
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

// end terminates the stream with the given error, unless it has already ended. The caller must hold
// Feeder.mu.
func (s *stream) end(cause error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = cause
		close(s.more)
	}
	s.mu.Unlock()
	if !s.built {
		s.built = true
		close(s.ready)
	}
}

// endErr returns the error that terminated the stream, or nil if it is still active.
func (s *stream) endErr() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// after returns the published update with sequence number n, or reports that it has been evicted.
// If the update has not been published yet, it returns nil and a channel that is closed at the next
// one.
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

// latest returns the sequence number that the next published update will have.
func (s *stream) latest() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first + uint64(len(s.steps))
}
