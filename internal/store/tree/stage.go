package tree

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"math"
	"sync/atomic"
)

// Stage is one step in restoring a backup through the Raft log, which makes all members switch
// state at the same position in the commit order. The steps carry the chunks of a snapshot, which
// are loaded into a separate staged state, and the last step swaps that state in. The staged state
// is discarded by another step 0, by the start of a term and by Restore. Snapshots do not include
// it; see Staging.
type Stage struct {
	ID   [16]byte // identifies the restore; the same in all of its steps
	Step uint64   // consecutive, starting at 0
	Data []byte   // whole chunks, preceded by the magic in step 0; see Pieces
	Last bool     // swap in the staged state, which must be complete
	Drop bool     // abort the restore
}

var (
	// ErrNotStaged indicates that a log entry with part of a backup was ignored, because it does
	// not continue the restore in progress.
	ErrNotStaged = errors.New("a part of the backup being restored arrived out of order")
	// errZxidTooLarge indicates that a restored state's zxid exceeds maxZxid.
	errZxidTooLarge = errors.New("the zxid in the backup being restored is too large")
)

// maxZxid is the highest zxid that a restored state may have. The limit keeps a crafted backup from
// exhausting the zxid space.
const maxZxid = math.MaxInt64 / 4

// staging holds a backup that is being loaded from the Raft log, until it is complete and replaces
// the tree. Only the apply goroutine uses it, except for the flag that Staging reads.
type staging struct {
	on     atomic.Bool // a restore is in progress
	id     [16]byte
	next   uint64
	loader *loader // nil if no restore is in progress
}

// drop discards the partially loaded backup, if there is one.
func (x *staging) drop() {
	x.loader = nil
	x.on.Store(false)
}

// applyStep loads the part of a backup that one log entry carries. It returns the complete state
// after the last part, and nil before. On error, it discards what was loaded for that restore. It
// returns the same errors as Tree.Stage. running is the tree's current state.
func (x *staging) applyStep(s *Stage, running *content) (*content, error) {
	if s.Step == 0 {
		x.id, x.next, x.loader = s.ID, 0, newLoader()
		x.on.Store(true)
	}
	if x.loader == nil || x.id != s.ID {
		return nil, ErrNotStaged
	}
	if x.next != s.Step {
		x.drop()
		return nil, ErrNotStaged
	}
	x.next++
	if s.Drop {
		x.drop()
		return nil, nil
	}
	l := x.loader
	l.own.base = running.znodes
	if err := l.step(s, running.level); err != nil {
		x.drop()
		return nil, fmt.Errorf("tree: stage: %w", err)
	}
	if !s.Last {
		return nil, nil
	}
	x.drop()
	return &l.content, nil
}

// Staging reports whether a backup is being loaded from the Raft log. No Raft snapshot may be taken
// meanwhile, because it would omit the parts loaded so far.
func (t *Tree) Staging() bool { return t.staging.on.Load() }

// StartTerm discards a partially loaded backup when a new Raft term begins, because the leader
// change may have lost one of its parts.
func (t *Tree) StartTerm() { t.staging.drop() }

// Stage applies one log entry of a backup restore, at the leader's timestamp. Each entry loads part
// of the backup. The last one replaces the tree's state in a single commit (see changes.supersede),
// and fires the watches and session callbacks for the differences.
//
// On error, the tree is unchanged and the parts loaded for that restore are discarded. Stage
// returns ErrNotStaged, ErrVersion, or ErrCorrupt, which also wraps ErrChecksum after a checksum
// mismatch.
func (t *Tree) Stage(at int64, s *Stage) error {
	staged, err := t.staging.applyStep(s, &t.content)
	if err != nil || staged == nil {
		return err
	}
	fresh := changes{content: staged}
	fresh.supersede(&t.content, at, s.ID) // no lock needed: only this goroutine writes t.content

	// A restore is one commit, so its events are exact.
	t.replaceContent(staged, t.hub.Fire)
	return nil
}

// step loads the part of a backup in s. After the last part, it also verifies the complete state
// for a cluster at the given feature level.
func (l *loader) step(s *Stage, level Level) error {
	if err := l.feed(s.Data); err != nil || !s.Last {
		return err
	}
	if !l.done {
		return fmt.Errorf("%w: the backup being restored ends unexpectedly", ErrCorrupt)
	}
	if err := l.finish(); err != nil {
		return err
	}
	if l.zxid < 0 || l.zxid > maxZxid {
		return fmt.Errorf("%w: %w", ErrCorrupt, errZxidTooLarge)
	}
	return l.histories.checkLevel(level)
}

// feed loads data, which must consist of whole snapshot chunks.
func (l *loader) feed(data []byte) error {
	r := bytes.NewReader(data)
	if !l.begun {
		l.begun = true
		if _, err := readMagic(r); err != nil {
			return err
		}
	}
	for r.Len() > 0 {
		payload, err := readChunk(r, &l.buf)
		if err != nil {
			return err
		}
		if err = l.chunk(payload); err != nil {
			return err
		}
	}
	return nil
}

// pieceBytes is the approximate amount of a backup that one log entry carries during a restore. It
// is far below the limit for a log entry, because a lagging member receives many entries per
// request.
const pieceBytes = 128 << 10

// Pieces splits the snapshot in r into pieces that each fit in one log entry (see Stage), and reads
// no further than its end. Each piece is valid only until the next iteration. The sequence stops
// after yielding an error, which is ErrCorrupt, ErrVersion or an error from r.
func Pieces(r io.Reader) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		piece, err := readMagic(r)
		if err != nil {
			yield(nil, err)
			return
		}
		var buf bytes.Buffer
		for end := false; !end; {
			for len(piece) < pieceBytes && !end {
				payload, err := readChunk(r, &buf)
				if err != nil {
					yield(nil, err)
					return
				}
				end = isLast(payload)
				piece = binary.BigEndian.AppendUint32(piece, uint32(len(payload)))
				piece = binary.BigEndian.AppendUint32(piece, crc32.Checksum(payload, castagnoli))
				piece = append(piece, payload...)
			}
			if !yield(piece, nil) {
				return
			}
			piece = piece[:0]
		}
	}
}

// isLast reports whether payload is the final chunk of a snapshot, which contains only the end
// record.
func isLast(payload []byte) bool {
	r := &reader{b: payload}
	return r.array(2) == 1 && r.array(1) == recordFields[recordEnd] &&
		r.uint() == recordEnd && r.err == nil
}

func appendStage(b []byte, s *Stage) []byte {
	if s == nil {
		return appendNil(b)
	}
	flags := uint64(0)
	if s.Last {
		flags |= 1
	}
	if s.Drop {
		flags |= 2
	}
	b = appendBytes(appendArray(b, 4), s.ID[:])
	return appendUint(appendBytes(appendUint(b, s.Step), s.Data), flags)
}

func (r *reader) stage() *Stage {
	s := &Stage{}
	r.fields(4)
	r.identity(&s.ID)
	s.Step = r.uint()
	if b := r.bytes(); len(b) > 0 {
		s.Data = b
	}
	flags := r.uint()
	if flags > 3 && r.err == nil {
		r.fail("a log entry that restores a backup has unknown flags")
	}
	s.Last, s.Drop = flags&1 != 0, flags&2 != 0
	return s
}
