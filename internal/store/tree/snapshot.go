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

// A snapshot starts with an 8-byte magic, whose last byte is the format version, followed by
// chunks:
//
//	payload length (4 bytes) | CRC-32C of the payload (4 bytes) | payload
//
// Integers are big-endian. A payload is a msgpack array of records, and each record is an array
// that starts with its kind. The head record comes first. It is followed by members, origins, their
// earlier incarnations, seals, sessions, runs of ended sessions, the outcome window, znodes,
// histories and change logs. The order within each group depends only on the content, so equal
// trees produce identical bytes. The last chunk contains only the end record. Child lists and other
// indexes are rebuilt on load.
const (
	snapshotMagic = "strata\x00\x02" // format 2, used at FirstLevel so that 0.1.0 can read it
	oldestFormat  = 1                // oldest format that can be read
	levelFormat   = 3                // format 2 plus the records of higher feature levels
	chunkBytes    = 64 << 10         // size at which a chunk is flushed
	maxChunkBytes = 64 << 20         // larger chunks are rejected as corrupt
)

// These are the kinds of snapshot records. Each comment lists the fields that follow the kind.
const (
	recordHead        = iota // zxid, at, key
	recordMember             // number, name, identity
	recordOrigin             // member, incarnation, number
	recordSession            // id, timeout in ms, host's member, host's incarnation, since
	recordEnded              // first ID as an unsigned number, count
	recordOldZnode           // a znode in format 1; see oldZnodeOf
	recordEnd                // counts of members, origins, sessions, ended IDs, znodes
	recordStanding           // member, rank; follows the member's record unless RankOwn
	recordStart              // member, earlier incarnation, its last number; oldest first
	recordPromise            // a blocked write: member, incarnation, number, session, request
	recordWindow             // outcomes.base, 1 if outcomes.whole
	recordOutcome            // member, incarnation, number, session, request, zxid, at, path, code, op
	recordZnode              // path, packed state
	recordLevel              // level, settings; follows the head above FirstLevel
	recordHistory            // history rules, if any, as in an entry; follows the level
	recordPast               // path, packed current revision, number of previous versions
	recordFormer             // a packed previous version of that path; oldest first
	recordPasts              // counts of recordPast and recordFormer; follows them
	recordClaimed            // like recordSession, then connection and its zxid; from Level3
	recordTerminating        // id; follows the record of a terminating session; from Level5
	recordChangeLogs         // their configuration, as in an entry, and each floor and size; from Level9
	recordChange             // zxid, path, 1 if sizesOnly, old and new packed state; oldest first
	recordKinds
)

var recordFields = [recordKinds]int{4, 4, 4, 6, 3, 15, 6, 3, 4, 6, 3, 11, 3, 3, 2, 4, 2, 3, 8, 2, 3, 6}

var (
	// ErrSnapshotting indicates that the previous snapshot has not been released yet.
	ErrSnapshotting = errors.New("another snapshot is being streamed")
	errWritten      = errors.New("snapshot was already written or released")
)

// tally counts the records of a snapshot. The end record stores the counts so that a reader can
// verify them.
type tally struct{ members, origins, sessions, ended, znodes uint64 }

// Snapshot is a point-in-time view of the tree that can be streamed once. The caller must call
// Release.
type Snapshot struct {
	t        *Tree
	used     atomic.Bool // WriteTo or Release has been called
	released atomic.Bool // Release has been called

	zxid     tiers.Zxid
	level    Level
	head     []byte // records of the small tables, encoded by Tree.Snapshot
	heads    int
	tally    tally
	znodes   *znodeTable // retained here, because Restore replaces the tree's tables
	sessions *table[tiers.SessionID, *session]
	pasts    *table[string, *pathHistory]
	ended    *endedSet
	outcomes outcomes
	seals    map[sealKey]struct{}
	logs     changeLogs
}

// Snapshot captures the current state. It copies only small tables, such as the member list, so its
// cost does not depend on the number of znodes. Any goroutine may then stream the snapshot with
// WriteTo while the tree continues to change. Only one snapshot can exist at a time; Snapshot
// returns ErrSnapshotting until the previous one is released.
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
		logs: t.logs.clone(),
	}
	s.encodeHead(&t.content)
	t.znodes.begin()
	t.sessions.live.begin()
	t.pasts.all.begin()
	return s, nil
}

// Zxid returns the zxid of the last transaction in the snapshot.
func (s *Snapshot) Zxid() tiers.Zxid { return s.zxid }

// magicOf returns the magic of the snapshot format for the given feature level.
func magicOf(l Level) []byte {
	magic := []byte(snapshotMagic)
	if l > FirstLevel {
		magic[len(magic)-1] = levelFormat
	}
	return magic
}

// encodeHead encodes the snapshot's header record and small tables, such as the member list. They
// are not copy-on-write, so they must be encoded when the snapshot is taken.
func (s *Snapshot) encodeHead(c *content) {
	b := beginRecord(nil, recordHead)
	b = appendBytes(appendInt(appendInt(b, int64(c.zxid)), c.at), c.key)
	if c.level > FirstLevel {
		b = beginRecord(b, recordLevel)
		b = appendBytes(appendUint(b, uint64(c.level)), c.settings)
		s.heads++
	}
	if h := c.pasts.history; h != nil {
		b = beginRecord(b, recordHistory)
		b = appendHistory(b, h)
		s.heads++
	}

	for _, n := range slices.Sorted(maps.Keys(c.members)) {
		m := c.members[n]
		b = beginRecord(b, recordMember)
		b = appendBytes(appendString(appendUint(b, uint64(n)), m.Name), m.Identity[:])
		s.tally.members++
		s.heads++
		if m.Rank != RankOwn {
			b = beginRecord(b, recordStanding)
			b = appendUint(appendUint(b, uint64(n)), uint64(m.Rank))
			s.heads++
		}
	}

	// The loader checks earlier incarnations against the current ones, so those come first.
	for _, n := range slices.Sorted(maps.Keys(c.writes.origins)) {
		p := c.writes.origins[n]
		b = beginRecord(b, recordOrigin)
		b = appendUint(appendUint(appendUint(b, uint64(n)), uint64(p.incarnation)), p.number)
		s.tally.origins++
	}
	for _, n := range slices.Sorted(maps.Keys(c.writes.starts)) {
		for _, p := range c.writes.starts[n] {
			b = beginRecord(b, recordStart)
			b = appendUint(appendUint(appendUint(b, uint64(n)), uint64(p.incarnation)), p.number)
			s.heads++
		}
	}

	s.head, s.heads = b, s.heads+1+len(c.writes.origins)
}

// Release frees the snapshot, whether or not it was streamed. It must not be called while WriteTo
// is running. Further calls do nothing.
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

// WriteTo streams the snapshot to w and can be called only once. It holds the tree's read lock only
// while it collects each of the 256 shards of a table.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if s.used.Swap(true) {
		return 0, fmt.Errorf("tree: write a snapshot: %w", errWritten)
	}

	c := &chunker{w: w}
	c.write(magicOf(s.level))
	c.buf, c.records = append(c.buf, s.head...), s.heads
	for _, x := range slices.SortedFunc(maps.Keys(s.seals), sealKey.compare) {
		b := beginRecord(c.buf, recordPromise)
		b = appendOrigin(b, x.Origin, x.Number)
		c.buf = appendUint(appendInt(b, int64(x.Session)), uint64(x.Request))
		c.records++
	}
	c.flush(chunkBytes)

	untouched := func(*session) int { return 0 }
	walk(s.t, s.sessions.step, s.sessions.hash, c, untouched, func(id tiers.SessionID, x *session) {
		s.tally.sessions++
		c.add(appendSession(c.buf, id, x))
		if x.terminating {
			b := beginRecord(c.buf, recordTerminating)
			c.add(appendInt(b, int64(id)))
		}
	})
	for first, n := range s.ended.runs {
		s.tally.ended += n
		c.buf = beginRecord(c.buf, recordEnded)
		c.add(appendUint(appendUint(c.buf, first), n))
		if c.err != nil {
			break
		}
	}

	// The znodes end with a flush, because Scan skips the chunks of histories as a whole.
	s.writeOutcomes(c)
	s.writeZnodes(c)
	c.flush(0)
	if s.level > FirstLevel {
		s.writePasts(c)
	}
	s.writeChangeLogs(c)

	// The end record must be the only one in its chunk; see isLast.
	c.buf = beginRecord(c.buf, recordEnd)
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

// writeZnodes writes all znodes in their contiguous encoding.
func (s *Snapshot) writeZnodes(c *chunker) {
	bodies := make(map[string]*body)
	step := func(to []entry[string, packed]) ([]entry[string, packed], bool) {
		return s.znodes.step(to, bodies)
	}
	walk(s.t, step, hashString, c, packed.touch, func(path string, p packed) {
		z := stored{packed: p}
		if p.isSplit() {
			z.body = bodies[path]
		}
		s.tally.znodes++
		c.add(appendZnode(c.buf, path, z))
	})
}

// writeOutcomes writes the window of recent transaction outcomes, oldest first.
func (s *Snapshot) writeOutcomes(c *chunker) {
	c.buf = beginRecord(c.buf, recordWindow)
	c.buf = appendFlag(appendUint(c.buf, s.outcomes.base), s.outcomes.whole)
	c.records++
	for _, chunk := range s.outcomes.chunks {
		for i := range chunk {
			o := &chunk[i]
			b := beginRecord(c.buf, recordOutcome)
			b = appendOrigin(b, o.origin, o.number)
			b = appendUint(appendInt(b, int64(o.session)), uint64(o.request))
			b = appendString(appendInt(appendInt(b, int64(o.zxid)), o.at), o.path)
			c.add(appendUint(appendUint(b, uint64(o.code)), uint64(o.op)))
		}
	}
}

// writePasts writes the version histories of all paths.
func (s *Snapshot) writePasts(c *chunker) {
	var room []byte
	all, formers := uint64(0), uint64(0)
	untouched := func(*pathHistory) int { return 0 }
	walk(s.t, s.pasts.step, s.pasts.hash, c, untouched, func(path string, p *pathHistory) {
		all++
		room = p.current.pack(room[:0], "")
		b := beginRecord(c.buf, recordPast)
		c.add(appendUint(appendBytes(appendString(b, path), room), uint64(len(p.old))))
		for _, f := range p.old {
			formers++
			b := beginRecord(c.buf, recordFormer)
			c.add(f.appendTo(appendBytesHeader(b, f.encodedLen())))
		}
	})
	b := beginRecord(c.buf, recordPasts)
	c.add(appendUint(appendUint(b, all), formers))
	c.flush(0)
}

// beginRecord appends the array header and the kind, with which every record begins.
func beginRecord(b []byte, kind uint64) []byte {
	return appendUint(appendArray(b, recordFields[kind]), kind)
}

// appendOrigin appends the encoded ID of a transaction: the member that submitted it, that member's
// incarnation, and the transaction's number n.
func appendOrigin(b []byte, from Origin, n uint64) []byte {
	return appendUint(appendUint(appendUint(b, uint64(from.Member)), uint64(from.Incarnation)), n)
}

func appendSession(b []byte, id tiers.SessionID, s *session) []byte {
	kind := uint64(recordSession)
	if s.claim != (claim{}) {
		kind = recordClaimed
	}
	b = beginRecord(b, kind)
	b = appendInt(appendInt(b, int64(id)), s.timeout.Milliseconds())
	b = appendUint(appendUint(b, uint64(s.host.Member)), uint64(s.host.Incarnation))
	b = appendInt(b, int64(s.since))
	if kind == recordClaimed {
		b = appendInt(appendUint(b, s.claim.connection), int64(s.claim.since))
	}
	return b
}

func appendZnode(b []byte, path string, s stored) []byte {
	return appendState(appendString(beginRecord(b, recordZnode), path), s)
}

// walk encodes the entries of a table as they were when the snapshot was taken, in hash order. It
// collects one shard at a time under the read lock, so writes wait only while pointers are copied.
// Values are immutable, so they are sorted and encoded without the lock.
//
// Most of the time is spent on cache misses. touch reads a few bytes of a value, and calling it in
// a tight loop lets the CPU load many values in parallel.
func walk[K cmp.Ordered, V any](
	t *Tree, step func([]entry[K, V]) ([]entry[K, V], bool), hash func(K) uint32,
	c *chunker, touch func(V) int, encode func(K, V),
) {
	var es []entry[K, V]
	var order []uint64 // hash in the high 32 bits, index into es in the low 32 bits
	for more := true; more && c.err == nil; {
		t.mu.RLock()
		es, more = step(es[:0])
		t.mu.RUnlock()
		order = order[:0]
		for i := range es {
			order = append(order, uint64(hash(es[i].key))<<32|uint64(i))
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

// chunker groups snapshot records into checksummed chunks. Its first error is sticky.
type chunker struct {
	w       io.Writer
	n       int64 // bytes written
	err     error
	buf     []byte // encoded records of the current chunk
	records int
	touched int // keeps the compiler from removing the prefetch in walk
}

func (c *chunker) write(b []byte) {
	if c.err == nil {
		var n int
		n, c.err = c.w.Write(b)
		c.n += int64(n)
	}
}

// add replaces c.buf with b, which must be c.buf with one more record appended, and flushes the
// chunk if it is full.
func (c *chunker) add(b []byte) {
	c.buf = b
	c.records++
	c.flush(chunkBytes)
}

// flush writes the current chunk if it is not empty and has reached the given minimum size.
func (c *chunker) flush(minSize int) {
	if c.records == 0 || len(c.buf) < minSize {
		return
	}
	var room [16]byte
	array := appendArray(room[8:8], c.records)
	head := room[:8+len(array)]
	size := len(array) + len(c.buf)
	if size > maxChunkBytes && c.err == nil {
		c.err = fmt.Errorf("snapshot chunk size %d exceeds the limit", size)
	}
	binary.BigEndian.PutUint32(head, uint32(size))
	sum := crc32.Update(crc32.Checksum(array, castagnoli), castagnoli, c.buf)
	binary.BigEndian.PutUint32(head[4:], sum)
	c.write(head)
	c.write(c.buf)
	c.buf, c.records = c.buf[:0], 0
}
