package tree

import (
	"errors"
	"fmt"
	"io"

	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// Scan passes each znode of the snapshot in r to visit, and reads no further than its end. Unlike
// ReadImage, it retains no znodes, sessions or histories, so its memory does not grow with the
// snapshot, and it does not check that the znodes form a tree. It returns ErrCorrupt, ErrVersion,
// or the error of visit.
func Scan(r io.Reader, visit func(*backupscan.Znode) error) (backupscan.Summary, error) {
	if _, err := readMagic(r); err != nil {
		return backupscan.Summary{}, err
	}
	l := newLoader()
	for !l.done {
		payload, err := readChunk(r, &l.buf)
		if err == nil {
			err = l.scanChunk(payload, visit)
		}
		if err != nil {
			return backupscan.Summary{}, err
		}
	}
	return backupscan.Summary{Zxid: l.zxid, At: l.at, Settings: l.settings}, nil
}

// scanChunk visits the znodes in a chunk's payload, and loads the records that are few.
func (l *loader) scanChunk(payload []byte, visit func(*backupscan.Znode) error) error {
	r := &reader{b: payload}
	for n := r.array(2); n > 0 && r.err == nil; n-- {
		peek := reader{b: r.b}
		fields, kind := peek.array(1), peek.uint()
		switch {
		case kind == recordPast, kind == recordFormer, kind == recordPasts,
			kind == recordChangeLogs, kind == recordChange:
			return nil // histories and change logs have their own chunks
		case kind >= recordKinds || fields != recordFields[kind]: // l.record reports it
		case l.skipRecord(&peek, kind):
			*r = peek
			continue
		case kind == recordZnode, kind == recordOldZnode:
			r.b = peek.b
			z, err := l.scanZnode(r, kind)
			if err == nil {
				err = visit(z)
			}
			if err != nil {
				return err
			}
			continue
		}
		var err error
		if l.done, err = l.record(r); errors.Is(err, ErrVersion) {
			return err
		} else if err != nil {
			return fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
	}
	r.end()
	if r.err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, r.err)
	}
	return nil
}

// skipRecord consumes and counts the fields of a record about sessions or transaction outcomes. It
// returns false for a record of any other kind.
func (l *loader) skipRecord(r *reader, kind uint64) bool {
	switch kind {
	case recordSession, recordClaimed:
		_, _, _, _, _ = r.int(), r.int(), r.uint(), r.uint(), r.int()
		if kind == recordClaimed {
			_, _ = r.uint(), r.int()
		}
		l.tally.sessions++
	case recordTerminating:
		r.int()
	case recordEnded:
		r.uint()
		l.tally.ended += r.uint()
	case recordOutcome:
		_, _, _, _, _ = r.uint(), r.uint(), r.uint(), r.int(), r.uint()
		_, _, _, _, _ = r.int(), r.int(), r.text(), r.uint(), r.uint()
	default:
		return false
	}
	return true
}

// scanZnode decodes a znode record whose kind has already been read. The result's data aliases r.
func (l *loader) scanZnode(r *reader, kind uint64) (*backupscan.Znode, error) {
	var path string
	var p packed
	if kind == recordOldZnode {
		old := l.own.oldZnodeOf(r)
		path, p = old.path, old.state.packed
	} else {
		path, p = r.string(), r.bytes() // znodeOf would copy the data
	}
	if r.err != nil || !migration.ValidPath(path) || !p.valid(l.own.isACL) {
		return nil, fmt.Errorf("%w: the snapshot's record of znode %.200q is invalid", ErrCorrupt,
			path)
	}
	l.tally.znodes++
	var z state
	acl := tiers.OpenACL
	if list := p.unpack(&z); list != nil {
		acl = (&reader{b: list}).acl()
	}
	stat := z.stat()
	stat.Cversion = 0
	return &backupscan.Znode{
		Path: path, Data: z.data, ACL: acl, Stat: stat,
		Container: z.kind == container, Implicit: z.implicit, TTL: z.ttl, Counter: z.creates,
	}, nil
}
