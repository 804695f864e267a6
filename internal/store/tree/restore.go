package tree

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/strata-coord/strata/tiers"
)

// ErrCorrupt indicates that a snapshot is truncated or invalid.
var ErrCorrupt = errors.New("snapshot is corrupt")

// Restore replaces the tree's state with the snapshot in r, which must contain nothing else. It
// streams the snapshot into a new state, so the old state is unchanged on error. On success, it
// notifies the watchers through watch.Hub.FireSnapshot, and reports the sessions that ended or
// moved. It returns ErrCorrupt, which also wraps ErrChecksum after a checksum mismatch, ErrVersion,
// or an error from r.
func (t *Tree) Restore(r io.Reader) error {
	b := bufio.NewReaderSize(r, chunkBytes)
	l := newLoader()
	l.own.base = t.znodes // no lock needed: only this goroutine writes it
	err := l.load(b)
	if err == nil {
		err = atEnd(b)
	}
	if err != nil {
		return fmt.Errorf("tree: restore: %w", err)
	}
	t.staging.drop()
	now := &l.content
	t.changes.bugs.corruptRestore(&t.content, now)
	t.replaceContent(now, t.hub.FireSnapshot)
	return nil
}

// loader builds a tree's content from a snapshot. Readers cannot see the content until it is
// complete.
type loader struct {
	content
	headed       bool // the head record has been read
	begun        bool // the snapshot's magic number has been read
	done         bool // the end record has been read
	tally        tally
	buf          bytes.Buffer // buffer for the current chunk
	owned        []string     // paths of the ephemeral znodes
	reapable     []string     // paths of the containers, TTL znodes and implicit parents
	own          decoder      // decodes znodes in chunks with mixed records
	histories    historyLoader
	logLoader    changeLogLoader
	maxFootprint int64 // see ReadImageWithin
}

func newLoader() *loader {
	l := &loader{content: newContent()}
	l.own.znodes = l.znodes
	return l
}

// load reads a complete snapshot and checks its consistency.
func (l *loader) load(r io.Reader) error {
	if _, err := readMagic(r); err != nil {
		return err
	}
	a := l.assemble()
	var err error
	for last := false; !last && err == nil; {
		last, err = a.read(r)
	}
	if err := errors.Join(a.end(), err); err != nil {
		return err
	}
	if !l.done {
		return fmt.Errorf("%w: the snapshot's end record is missing", ErrCorrupt)
	}
	return l.finish()
}

func readMagic(r io.Reader) ([]byte, error) {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(r, magic); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	last := len(magic) - 1
	switch {
	case string(magic[:last]) != snapshotMagic[:last]:
		return nil, fmt.Errorf("%w: invalid snapshot signature", ErrCorrupt)
	case magic[last] < oldestFormat || magic[last] > levelFormat:
		return nil, fmt.Errorf("%w: snapshot format %d", ErrVersion, magic[last])
	}
	return magic, nil
}

// atEnd returns ErrCorrupt unless r is at the end of its input.
func atEnd(r *bufio.Reader) error {
	_, err := r.ReadByte()
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case err == nil:
		err = errors.New("unexpected data after the snapshot's end record")
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}

// readChunk reads one chunk and verifies its checksum. The returned payload aliases buf.
func readChunk(r io.Reader, buf *bytes.Buffer) ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, fmt.Errorf("%w: unexpected end of the snapshot data: %w", ErrCorrupt, err)
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxChunkBytes {
		return nil, fmt.Errorf("%w: snapshot chunk size %d exceeds the limit", ErrCorrupt, size)
	}
	// Grow the buffer as data arrives, so that a corrupt length cannot cause a large allocation.
	buf.Reset()
	if n, err := io.CopyN(buf, r, int64(size)); err != nil {
		return nil, fmt.Errorf("%w: a snapshot chunk ends after %d of %d bytes: %w",
			ErrCorrupt, n, size, err)
	}
	if crc32.Checksum(buf.Bytes(), castagnoli) != binary.BigEndian.Uint32(head[4:]) {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, ErrChecksum)
	}
	return buf.Bytes(), nil
}

// chunk loads all records in a chunk's payload.
func (l *loader) chunk(payload []byte) (err error) {
	r := &reader{b: payload}
	n := r.array(2)
	if n == 0 {
		r.fail("no records")
	}
	for range n {
		if l.done {
			return fmt.Errorf("%w: the snapshot has unexpected records after the end record", ErrCorrupt)
		}
		l.done, err = l.record(r)
		if r.err != nil {
			err = r.err
		}
		if errors.Is(err, ErrVersion) {
			return err
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
	}
	r.end()
	if r.err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, r.err)
	}
	return nil
}

// record loads one record and reports whether it was the end record.
func (l *loader) record(r *reader) (done bool, err error) {
	fields, kind := r.array(1), r.uint()
	switch {
	case r.err != nil:
		return false, nil
	case kind >= recordKinds || recordFields[kind] != fields:
		return false, fmt.Errorf("invalid snapshot record of kind %d with %d fields", kind, fields)
	case l.headed == (kind == recordHead):
		return false, errors.New("the snapshot's header record is missing or duplicated")
	}

	ok := true
	switch kind {
	case recordHead:
		l.headed = true
		l.zxid, l.at, l.key = tiers.Zxid(r.int()), r.int(), bytes.Clone(r.bytes())
	case recordLevel:
		ok = l.level == FirstLevel
		l.level, l.settings = Level(r.uint32()), bytes.Clone(r.bytes())
		if err := l.level.known(); r.err == nil && err != nil {
			return false, err
		}
	case recordHistory:
		ok = l.level > FirstLevel && l.pasts.history == nil
		if h := r.history(); r.err == nil {
			l.pasts.setRules(h)
		}
	case recordPast, recordFormer, recordPasts:
		ok = l.histories.record(&l.pasts, kind, r)
	case recordChangeLogs:
		ok = l.changeLogs(r)
	case recordChange:
		ok = l.loggedChange(r)
	case recordMember:
		n, m := r.uint32(), Member{Name: r.string()}
		r.identity(&m.Identity)
		_, dup := l.members[n]
		ok = !dup && n > 0
		l.members[n] = m
		l.tally.members++
	case recordStanding:
		n, rank := r.uint32(), r.uint()
		m, known := l.members[n]
		ok = known && m.Rank == RankOwn && rank > uint64(RankOwn) && rank < uint64(ranks)
		m.Rank = Rank(rank)
		l.members[n] = m
	case recordOrigin:
		n := r.uint32()
		_, dup := l.writes.origins[n]
		ok = !dup
		l.writes.origins[n] = position{incarnation: r.uint32(), number: r.uint()}
		l.writes.originSum += l.writes.origins[n].hash(n)
		l.tally.origins++
	case recordSession, recordClaimed:
		ok = l.session(r, kind == recordClaimed)
	case recordTerminating:
		ok = l.level >= Level5 && l.sessions.markTerminating(tiers.SessionID(r.int()))
	case recordEnded:
		first, n := r.uint(), r.uint()
		ok = l.sessions.ended.addRun(first, n)
		l.tally.ended += n
	case recordStart:
		n, p := r.uint32(), position{incarnation: r.uint32(), number: r.uint()}
		olds := l.writes.starts[n]
		ok = len(olds) < startsKept &&
			p.incarnation > 0 && p.incarnation < l.writes.origins[n].incarnation &&
			(len(olds) == 0 || olds[len(olds)-1].incarnation < p.incarnation)
		l.writes.starts[n] = append(olds, p)
	case recordPromise:
		p := sealKey{
			Origin: Origin{r.uint32(), r.uint32()}, Number: r.uint(),
			Session: tiers.SessionID(r.int()), Request: tiers.RequestID(r.uint()),
		}
		ok = len(l.writes.seals) < sealsKept && !l.writes.sealed(p)
		l.writes.seals[p] = struct{}{}
	case recordWindow:
		ok = len(l.writes.outcomes.chunks) == 0
		l.writes.outcomes.base, l.writes.outcomes.whole = r.uint(), r.uint() != 0
		ok = ok && l.writes.outcomes.base%outcomeChunk == 0
	case recordOutcome:
		ok = l.outcome(r)
	case recordZnode, recordOldZnode:
		read := l.own.znodeOf
		if kind == recordOldZnode {
			read = l.own.oldZnodeOf
		}
		found := read(r)
		if r.err != nil {
			return false, nil
		}
		return false, l.add(&found)
	case recordEnd:
		declared := tally{
			members: r.uint(), origins: r.uint(), sessions: r.uint(),
			ended: r.uint(), znodes: r.uint(),
		}
		if declared != l.tally && r.err == nil {
			return false, fmt.Errorf("the snapshot's record counts are %+v, expected %+v",
				l.tally, declared)
		}
		return true, nil
	}

	if !ok && r.err == nil {
		err = fmt.Errorf("invalid or duplicate snapshot record of kind %d", kind)
	}
	return false, err
}

func (l *loader) session(r *reader, claimed bool) (ok bool) {
	id := tiers.SessionID(r.int())
	s := &session{
		timeout: r.milliseconds(), host: Origin{r.uint32(), r.uint32()}, since: tiers.Zxid(r.int()),
		owned: make(map[string]struct{}),
	}
	if claimed {
		s.claim = claim{connection: r.uint(), since: tiers.Zxid(r.int())}
		if l.level < Level3 || s.claim.connection == 0 {
			return false
		}
	}
	l.tally.sessions++
	return r.err == nil && id != 0 && s.timeout > 0 && l.sessions.put(id, s) == nil
}

func (l *loader) outcome(r *reader) (ok bool) {
	o := outcome{
		origin: Origin{r.uint32(), r.uint32()}, number: r.uint(),
		session: tiers.SessionID(r.int()), request: tiers.RequestID(r.uint()),
		zxid: tiers.Zxid(r.int()), at: r.int(), path: r.string(),
	}
	code, op := r.uint(), r.uint()
	window := &l.writes.outcomes
	if r.err != nil || code >= uint64(len(outcomeErrors)) || op > math.MaxUint16 ||
		window.size == outcomesKept+outcomeChunk {
		return false
	}
	o.code, o.op = outcomeCode(code), uint16(op)
	window.add(o, false) // evicts outcomes if an earlier release kept longer paths
	return true
}
