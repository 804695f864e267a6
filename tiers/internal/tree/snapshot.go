package tree

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/strata-coord/strata/tiers"
)

// A snapshot is a magic (8 bytes, the last one the version of the format), then chunks:
//
//	length of the payload | CRC-32C of the payload | payload
//
// The first two have 4 bytes, big-endian.
//
// A payload is msgpack: an array of records, each an array that begins with its kind. The head
// comes first; after it members, origins, their earlier starts, promises, sessions, runs of ended
// sessions, the window of outcomes, znodes and histories, each group in an order that follows from
// its content, so that equal trees stream equal bytes. The last chunk has only the record of the
// counts. Child lists and the like follow from the rest.
const (
	snapshotMagic = "strata\x00\x02" // that of FirstLevel, which 0.1.0 reads
	oldestFormat  = 1                // that can still be read
	levelFormat   = 3                // above FirstLevel: as format 2, with more records
	chunkBytes    = 64 << 10         // a chunk is closed when it has as many
	maxChunkBytes = 64 << 20         // beyond it, it is not one of ours
)

// The kinds of records, and the number of their fields with the kind.
const (
	recordHead     = iota // zxid, at, key
	recordMember          // number, name, identity
	recordOrigin          // member, incarnation, number
	recordSession         // id, timeout in ms, host's member, host's incarnation, since
	recordEnded           // first id, as unsigned; how many from there
	recordOldZnode        // that of format 1: see oldZnodeOf
	recordEnd             // members, origins, sessions, ended sessions, znodes
	recordStanding        // member's number, rank; if it has one, right behind the member's
	recordStart           // member, incarnation, number: an earlier start's last; oldest first
	recordPromise         // member, incarnation, number, session, request
	recordWindow          // how many txns came before it; 1 if that counts from the beginning
	recordOutcome         // member, incarnation, number, session, request, zxid, at, path, code, op
	recordZnode           // path, state as it is packed
	recordLevel           // level, settings; right behind the head, if the level is not the first
	recordHistory         // rules of histories, as in an entry; behind the level, if there are some
	recordPast            // path, its present version as a former one is packed, how many follow
	recordFormer          // a former version of the path before, as it is packed; oldest first
	recordPasts           // how many recordPasts and recordFormers there were; behind them
	recordKinds
)

var recordFields = [recordKinds]int{4, 4, 4, 6, 3, 15, 6, 3, 4, 6, 3, 11, 3, 3, 2, 4, 2, 3}

var (
	// ErrSnapshotting: an earlier snapshot of the tree is not released yet.
	ErrSnapshotting = errors.New("another snapshot is being streamed")
	errWritten      = errors.New("snapshot was written or released before")
)

// tally counts the records of a snapshot; its last record says the same.
type tally struct{ members, origins, sessions, ended, znodes uint64 }

// Snapshot is the tree at one moment, while it is streamed. Release must be called.
type Snapshot struct {
	t        *Tree
	used     atomic.Bool // written, or being written
	released atomic.Bool // released

	zxid     tiers.Zxid
	level    Level
	head     []byte // records of the small tables, encoded when the snapshot was taken
	heads    int
	tally    tally
	znodes   *table[string, packed] // as t's at the beginning: a Restore gives t others
	sessions *table[tiers.SessionID, *session]
	pasts    *table[string, *pathHistory]
	ended    *endedSet
	outcomes outcomes
	seals    map[sealKey]struct{}
}

// Snapshot takes the state of this moment, in the time that it takes to copy the lists of members
// and seals. WriteTo streams it, while the tree goes on; any goroutine may call it. One at a time:
// until the last one is released, another is refused with ErrSnapshotting.
func (t *Tree) Snapshot() (*Snapshot, error) {
	if !t.snapshotting.CompareAndSwap(false, true) {
		return nil, fmt.Errorf("tree: take a snapshot: %w", ErrSnapshotting)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s := &Snapshot{
		t: t, zxid: t.zxid, level: t.level,
		znodes: t.znodes, sessions: t.sessions.live, ended: t.sessions.ended.clone(),
		outcomes: t.writes.outcomes.clone(), seals: maps.Clone(t.writes.seals), pasts: t.pasts.all,
	}
	s.encodeHead(&t.content)
	t.znodes.begin()
	t.sessions.live.begin()
	t.pasts.all.begin()
	return s, nil
}

// Zxid is that of the snapshot's moment.
func (s *Snapshot) Zxid() tiers.Zxid { return s.zxid }

// magicOf is the magic of the format that a state of that level is written in.
func magicOf(l Level) []byte {
	magic := []byte(snapshotMagic)
	if l > FirstLevel {
		magic[len(magic)-1] = levelFormat
	}
	return magic
}

// small encodes what is not walked.
func (s *Snapshot) encodeHead(c *content) {
	b := appendUint(appendArray(nil, recordFields[recordHead]), recordHead)
	b = appendBytes(appendInt(appendInt(b, int64(c.zxid)), c.at), c.key)
	if c.level > FirstLevel {
		b = appendUint(appendArray(b, recordFields[recordLevel]), recordLevel)
		b = appendBytes(appendUint(b, uint64(c.level)), c.settings)
		s.heads++
	}
	if h := c.pasts.history; h != nil {
		b = appendUint(appendArray(b, recordFields[recordHistory]), recordHistory)
		b = appendHistory(b, h)
		s.heads++
	}
	for _, n := range slices.Sorted(maps.Keys(c.members)) {
		m := c.members[n]
		b = appendUint(appendArray(b, recordFields[recordMember]), recordMember)
		b = appendBytes(appendString(appendUint(b, uint64(n)), m.Name), m.Identity[:])
		s.tally.members++
		s.heads++
		if m.Rank != RankOwn {
			b = appendUint(appendArray(b, recordFields[recordStanding]), recordStanding)
			b = appendUint(appendUint(b, uint64(n)), uint64(m.Rank))
			s.heads++
		}
	}
	for _, n := range slices.Sorted(maps.Keys(c.writes.origins)) {
		p := c.writes.origins[n]
		b = appendUint(appendArray(b, recordFields[recordOrigin]), recordOrigin)
		b = appendUint(appendUint(appendUint(b, uint64(n)), uint64(p.incarnation)), p.number)
		s.tally.origins++
	}
	for _, n := range slices.Sorted(maps.Keys(c.writes.starts)) {
		for _, p := range c.writes.starts[n] {
			b = appendUint(appendArray(b, recordFields[recordStart]), recordStart)
			b = appendUint(appendUint(appendUint(b, uint64(n)), uint64(p.incarnation)), p.number)
			s.heads++
		}
	}
	s.head, s.heads = b, s.heads+1+len(c.writes.origins)
}

// Release ends the snapshot, streamed or not. Not while WriteTo runs. Again is nothing.
func (s *Snapshot) Release() {
	if s.released.Swap(true) {
		return
	}
	s.used.Store(true)
	s.t.mu.Lock()
	s.znodes.end()
	s.sessions.end()
	s.pasts.end()
	s.t.mu.Unlock()
	s.t.snapshotting.Store(false)
}

// WriteTo streams the snapshot, once. It holds the tree, shared with its readers, only while it
// gathers one of 256 pieces.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if s.used.Swap(true) {
		return 0, fmt.Errorf("tree: write a snapshot: %w", errWritten)
	}
	c := &chunker{w: w}
	c.write(magicOf(s.level))
	c.buf, c.records = append(c.buf, s.head...), s.heads
	for _, x := range slices.SortedFunc(maps.Keys(s.seals), sealKey.compare) {
		b := appendUint(appendArray(c.buf, recordFields[recordPromise]), recordPromise)
		b = appendOrigin(b, x.Origin, x.Number)
		c.buf = appendUint(appendInt(b, int64(x.Session)), uint64(x.Request))
		c.records++
	}
	c.flush(chunkBytes)
	untouched := func(*session) int { return 0 }
	walk(s.t, s.sessions, c, untouched, func(id tiers.SessionID, x *session) {
		s.tally.sessions++
		b := appendUint(appendArray(c.buf, recordFields[recordSession]), recordSession)
		b = appendInt(appendInt(b, int64(id)), x.timeout.Milliseconds())
		b = appendUint(appendUint(b, uint64(x.host.Member)), uint64(x.host.Incarnation))
		c.add(appendInt(b, int64(x.since)))
	})
	s.ended.runs(func(first, n uint64) bool {
		s.tally.ended += n
		c.buf = appendUint(appendArray(c.buf, recordFields[recordEnded]), recordEnded)
		c.add(appendUint(appendUint(c.buf, first), n))
		return c.err == nil
	})
	s.writeOutcomes(c)
	walk(s.t, s.znodes, c, packed.touch, func(path string, p packed) {
		s.tally.znodes++
		c.add(appendZnode(c.buf, path, p))
	})
	c.flush(0)
	if s.level > FirstLevel {
		s.writePasts(c)
	}
	c.buf = appendUint(appendArray(c.buf, recordFields[recordEnd]), recordEnd)
	all := &s.tally
	for _, n := range []uint64{all.members, all.origins, all.sessions, all.ended, all.znodes} {
		c.buf = appendUint(c.buf, n)
	}
	c.records++
	c.flush(0)
	if c.err != nil {
		return c.n, fmt.Errorf("tree: write a snapshot: %w", c.err)
	}
	return c.n, nil
}

// writeOutcomes streams the window, oldest first.
func (s *Snapshot) writeOutcomes(c *chunker) {
	whole := uint64(0)
	if s.outcomes.whole {
		whole = 1
	}
	c.buf = appendUint(appendArray(c.buf, recordFields[recordWindow]), recordWindow)
	c.buf = appendUint(appendUint(c.buf, s.outcomes.base), whole)
	c.records++
	for _, chunk := range s.outcomes.chunks {
		for i := range chunk {
			o := &chunk[i]
			b := appendUint(appendArray(c.buf, recordFields[recordOutcome]), recordOutcome)
			b = appendOrigin(b, o.origin, o.number)
			b = appendUint(appendInt(b, int64(o.session)), uint64(o.request))
			b = appendString(appendInt(appendInt(b, int64(o.zxid)), o.at), o.path)
			c.add(appendUint(appendUint(b, uint64(o.code)), uint64(o.op)))
		}
	}
}

// writePasts streams the histories.
func (s *Snapshot) writePasts(c *chunker) {
	var room []byte
	all, formers := uint64(0), uint64(0)
	untouched := func(*pathHistory) int { return 0 }
	walk(s.t, s.pasts, c, untouched, func(path string, p *pathHistory) {
		all++
		room = p.current.pack(room[:0], "")
		b := appendUint(appendArray(c.buf, recordFields[recordPast]), recordPast)
		c.add(appendUint(appendBytes(appendString(b, path), room), uint64(len(p.old))))
		for _, f := range p.old {
			formers++
			b := appendUint(appendArray(c.buf, recordFields[recordFormer]), recordFormer)
			c.add(appendBytes(b, f))
		}
	})
	b := appendUint(appendArray(c.buf, recordFields[recordPasts]), recordPasts)
	c.add(appendUint(appendUint(b, all), formers))
	c.flush(0)
}

// appendOrigin appends the member, the incarnation and the number of a txn.
func appendOrigin(b []byte, from Origin, n uint64) []byte {
	return appendUint(appendUint(appendUint(b, uint64(from.Member)), uint64(from.Incarnation)), n)
}

func appendZnode(b []byte, path string, p packed) []byte {
	b = appendUint(appendArray(b, recordFields[recordZnode]), recordZnode)
	return appendBytes(appendString(b, path), p)
}

// walk encodes the entries of a table as they were when the snapshot began, in the order of their
// hashes. They are gathered a shard at a time under the lock, so that the applier waits for
// pointers only; values never change, so they are sorted and encoded without it.
//
// Most of the time goes into waiting for memory. touch reads a little of a value: done for one
// after the other, without anything in between, that makes the processor fetch many at once.
func walk[K cmp.Ordered, V any](
	t *Tree, x *table[K, V], c *chunker, touch func(V) int, encode func(K, V),
) {
	var es []entry[K, V]
	var order []uint64 // hash, and index in es
	for more := true; more && c.err == nil; {
		t.mu.RLock()
		es, more = x.step(es[:0])
		t.mu.RUnlock()
		order = order[:0]
		for i := range es {
			order = append(order, uint64(x.hash(es[i].key))<<32|uint64(i))
		}
		for i := range es {
			c.touched += touch(es[i].value)
		}
		slices.SortFunc(order, func(a, b uint64) int {
			if a>>32 != b>>32 {
				return cmp.Compare(a, b)
			}
			return cmp.Compare(es[uint32(a)].key, es[uint32(b)].key)
		})
		for _, o := range order {
			e := &es[uint32(o)]
			encode(e.key, e.value)
		}
		clear(es)
	}
}

// chunker groups records into chunks. The first error sticks.
type chunker struct {
	w       io.Writer
	n       int64 // bytes written
	err     error
	buf     []byte // the records of the open chunk
	records int
	touched int // see walk
}

func (c *chunker) write(b []byte) {
	if c.err == nil {
		var n int
		n, c.err = c.w.Write(b)
		c.n += int64(n)
	}
}

// add takes the buffer with one record more.
func (c *chunker) add(b []byte) {
	c.buf = b
	c.records++
	c.flush(chunkBytes)
}

// flush closes the open chunk if it has some records, and at least as many bytes.
func (c *chunker) flush(least int) {
	if c.records == 0 || len(c.buf) < least {
		return
	}
	var room [16]byte
	array := appendArray(room[8:8], c.records)
	head := room[:8+len(array)]
	size := len(array) + len(c.buf)
	if size > maxChunkBytes && c.err == nil {
		c.err = fmt.Errorf("a chunk of %d bytes", size)
	}
	binary.BigEndian.PutUint32(head, uint32(size))
	sum := crc32.Update(crc32.Checksum(array, castagnoli), castagnoli, c.buf)
	binary.BigEndian.PutUint32(head[4:], sum)
	c.write(head)
	c.write(c.buf)
	c.buf, c.records = c.buf[:0], 0
}
