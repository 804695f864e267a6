package zkcompat

import (
	"hash/maphash"
	"strings"
	"time"

	"github.com/strata-coord/strata/zkcompat/jute"
)

// forecast predicts the size of the replies to a connection's reads in flight; see [replyFlow]. It
// must let a client pipeline a thousand small reads over a long round trip, but should not let it
// start a thousand large ones.
//
// An estimate starts at coldEstimate, and rises immediately to the size of a larger reply. It falls
// only if it limits the client: when the load reaches the budget, each of the reads in flight
// lowers it to a quarter, but not below the recent mean. A client that reads sequentially therefore
// keeps a small window, and one that pipelines small reads has its full window after about two
// round trips. The estimates return to coldEstimate once the client has not pipelined for
// coolingTime.
//
// Small replies say little about other znodes, so there are two estimates. One is for reads of a
// familiar kind, whose latest reply was small, and one for all others. A kind is an opcode and a
// directory. For example, a client that has read a thousand values below /users still has a small
// window for /images. A client that walks the tree keeps meeting new directories, and so lowers the
// second estimate too.
type forecast struct {
	familiar, other estimate
	kinds           [8]readKind   // the familiar kinds, indexed by their low bits
	probes          int           // the reads in flight that may lower an estimate
	pipelinedAt     time.Duration // the connection's age when a read last joined another in flight
}

// estimate is the expected size of one read's reply.
type estimate struct {
	size, mean int
	confirmed  int // the part of size that replies have shown, as opposed to coldEstimate
	reads      int // the reads in flight to which it applies; each operation of a multiRead counts
}

// readKind is a hash of an opcode and a directory. It is not 0.
type readKind uint32

const (
	// coldEstimate is the expected size of a reply without any evidence. It is the largest value
	// that a ZooKeeper client writes by default.
	coldEstimate = 1 << 20
	coolingTime  = 10 * time.Second
	// meanWeight is about the number of replies that estimate.mean covers.
	meanWeight = 64
)

// kindOf returns the kind of the read in s. A multiRead has that of its first operation.
func kindOf(s *slot, seed maphash.Seed) readKind {
	op, dir := s.op, s.subject.path
	if len(s.parts) > 0 {
		op, dir = s.parts[0].op, s.parts[0].path
	}
	if op == jute.OpGetData || op == jute.OpGetACL {
		dir = dir[:strings.LastIndexByte(dir, '/')+1]
	}
	return readKind(maphash.String(seed, dir)+uint64(op)) | 1<<31
}

// reads returns the number of reads in flight.
func (f *forecast) reads() int { return f.familiar.reads + f.other.reads }

// bytes returns the expected size of the replies to the reads in flight.
func (f *forecast) bytes() int {
	return f.familiar.reads*f.familiar.size + f.other.reads*f.other.size
}

// confirmedBytes returns the part of bytes that is based on replies.
func (f *forecast) confirmedBytes() int {
	return f.familiar.reads*f.familiar.confirmed + f.other.reads*f.other.confirmed
}

func (f *forecast) entryOf(k readKind) *readKind { return &f.kinds[k%readKind(len(f.kinds))] }

func (f *forecast) estimateFor(familiar bool) *estimate {
	if familiar {
		return &f.familiar
	}
	return &f.other
}

// start adds the n reads of s, which arrived at the given age of the connection.
func (f *forecast) start(s *slot, n int, age time.Duration) {
	switch {
	case f.reads() > 0:
		f.pipelinedAt = age
	case f.other.size == 0 || age-f.pipelinedAt > coolingTime:
		f.familiar.size = max(f.familiar.size, coldEstimate)
		f.other.size = max(f.other.size, coldEstimate)
		f.pipelinedAt = age
	}
	s.familiar = *f.entryOf(s.kind) == s.kind
	f.estimateFor(s.familiar).reads += n
}

// finish removes the n reads of s, which have returned the given size each.
func (f *forecast) finish(s *slot, n, size int) {
	f.estimateFor(s.familiar).reads -= n

	// Only the first small reply of a kind is evidence about other kinds.
	entry := f.entryOf(s.kind)
	if *entry == s.kind {
		for range min(n, meanWeight) {
			f.familiar.record(size, f.probes > 0)
		}
	} else {
		f.other.record(size, f.probes > 0)
	}
	f.probes = max(f.probes-n, 0)

	if size <= freeBytes {
		*entry = s.kind
		f.familiar.raise(size)
	} else if *entry == s.kind {
		*entry = 0
		f.other.raise(size)
	}
}

// record adapts e to the size of a reply. It lowers e only if lower is true.
func (e *estimate) record(size int, lower bool) {
	e.mean += (size - e.mean) / meanWeight
	if lower {
		e.size = max(e.size/4, e.mean)
	}
	e.raise(size)
}

// raise makes e cover a reply of the given size.
func (e *estimate) raise(size int) {
	e.size = max(e.size, size)
	e.confirmed = max(min(e.confirmed, e.size), size)
}

// limited records that the load has reached the budget.
func (f *forecast) limited() { f.probes = f.reads() }
