package zkdata

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"hash/adler32"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/klauspost/compress/snappy"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// A snapshot has a header, the sessions, a table of ACLs and the znodes, parents first. The path
// "/" ends the znodes, because the root's path is empty. A seal follows: the Adler-32 of all
// preceding bytes, and "/" again. Newer releases append sealed trailers.
const (
	snapshotMagic = "ZKSN\x00\x00\x00\x02"
	terminator    = "\x00\x00\x00\x01/"
	sealSize      = 8 + len(terminator)
	digestTrailer = 8 + digestSize + sealSize // a zxid and its digest; from 3.6
	zxidTrailer   = 8 + sealSize              // from 3.9
	openACLKey    = -1
)

// errTruncated indicates a snapshot that the server did not finish writing.
var errTruncated = errors.New("snapshot is truncated")

// readSnapshotFile is like readSnapshot for a file that may be compressed.
func readSnapshotFile(f file) (_ *Tree, latest tiers.Zxid, err error) {
	in, err := os.Open(f.path)
	if err != nil {
		return nil, 0, err
	}
	defer in.Close()
	r, err := decompress(in)
	if err != nil {
		return nil, 0, err
	}
	return readSnapshot(r, f.zxid)
}

// decompress returns the content of a snapshot file, whose name indicates the compression.
func decompress(in *os.File) (io.Reader, error) {
	switch filepath.Ext(in.Name()) {
	case ".gz":
		r, err := gzip.NewReader(in)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, errTruncated
		} else if err != nil {
			return nil, corruptf("%v", err)
		}
		return r, nil
	case ".snappy":
		return &snappyReader{d: decoder{r: bufio.NewReader(in)}}, nil
	}
	return in, nil
}

// readSnapshot reads the snapshot that was started after transaction zxid. Snapshots are fuzzy:
// latest is the last transaction that is known to have affected this one. Znodes that were created
// after zxid are omitted, because replaying the log creates them again.
func readSnapshot(r io.Reader, zxid tiers.Zxid) (_ *Tree, latest tiers.Zxid, err error) {
	sum, end := adler32.New(), new(lastBytes)
	in := bufio.NewReaderSize(io.TeeReader(r, end), smallField)
	d := &decoder{r: io.TeeReader(in, sum)}
	t := newTree(zxid)

	if magic := d.fill(make([]byte, 16)); d.err == nil && string(magic[:8]) != snapshotMagic {
		return nil, 0, corruptf("not a snapshot")
	}
	d.list(func() {
		id := tiers.SessionID(d.int64())
		t.Sessions[id] = time.Duration(d.int32()) * time.Millisecond
	})
	latest = t.readZnodes(d)
	if errors.Is(d.err, io.ErrUnexpectedEOF) && bytes.HasSuffix(end.b, []byte(terminator)) {
		return nil, 0, corruptf("a field extends beyond the end of the snapshot")
	}

	// Take the checksum before reading the seal, which d adds to it.
	want := int64(sum.Sum32())
	got, last := d.int64(), d.string()
	switch {
	case errors.Is(d.err, io.ErrUnexpectedEOF):
		return nil, 0, errTruncated
	case d.err != nil:
		return nil, 0, d.err
	case got != want || last != "/":
		return nil, 0, corruptf("wrong checksum")
	case t.nodes["/"] == nil:
		return nil, 0, corruptf("the root znode is missing")
	}

	trailers, err := io.ReadAll(io.LimitReader(in, smallField))
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, 0, corruptf("%v", err)
	}
	n := len(trailers)
	if n != digestTrailer && n != zxidTrailer && n != digestTrailer+zxidTrailer ||
		!bytes.HasSuffix(trailers, []byte(terminator)) {
		return t, latest, nil // the trailers are optional, so truncated ones are ignored
	}
	_, _ = sum.Write(trailers[:n-sealSize]) // hash.Hash.Write never returns an error
	if binary.BigEndian.Uint64(trailers[n-sealSize:]) != uint64(sum.Sum32()) {
		return nil, 0, corruptf("wrong checksum in the trailer")
	}

	d = &decoder{r: bytes.NewReader(trailers)}
	at := d.zxid()
	if n >= digestTrailer && at == zxid && zxid != 0 && latest <= zxid && d.int32() == digestVersion {
		t.compareDigest(uint64(d.int64()))
	}
	if uint32(at) != 0 { // the start of an epoch is not a transaction
		latest = max(latest, at)
	}
	return t, latest, nil
}

// readZnodes reads the ACL table and the znodes, and returns their highest zxid.
func (t *Tree) readZnodes(d *decoder) (latest tiers.Zxid) {
	acls := map[int64][]tiers.ACL{openACLKey: tiers.OpenACL}
	d.list(func() {
		key := d.int64()
		acls[key] = d.acl()
	})
	for {
		path := d.string()
		if d.err != nil || path == "/" {
			return latest
		}
		if path == "" {
			path = "/"
		}
		n := &node{
			data: d.buffer(), acl: acls[d.int64()], czxid: d.zxid(), mzxid: d.zxid(),
			ctime: d.int64(), mtime: d.int64(), version: d.int32(), creates: d.int32(),
			aversion: d.int32(), owner: tiers.SessionID(d.int64()), pzxid: d.zxid(),
		}
		if path != configPath { // servers also write this znode without a transaction
			latest = max(latest, n.czxid, n.mzxid, n.pzxid)
		}
		switch {
		case d.err != nil, n.czxid > t.Zxid:
		case !migration.ValidPath(path):
			d.fail(corruptf("invalid path %.200q", path))
		case path != "/" && t.nodes[tiers.ParentPath(path)] == nil:
			d.fail(corruptf("znode %.200q has no parent", path))
		default:
			t.set(path, n)
		}
	}
}

// lastBytes retains the end of the data that is written to it.
type lastBytes struct{ b []byte }

func (l *lastBytes) Write(p []byte) (int, error) {
	l.b = append(l.b, p[max(0, len(p)-len(terminator)):]...)
	l.b = l.b[max(0, len(l.b)-len(terminator)):]
	return len(p), nil
}

// snappyReader decodes snappy-java's stream format: a header, and blocks with a length prefix.
type snappyReader struct {
	d       decoder
	started bool
	block   []byte // the unread part of the current block
}

const (
	snappyMagic    = "\x82SNAPPY\x00"
	maxSnappyBlock = 1 << 20 // ZooKeeper writes blocks of 32 KiB
)

func (s *snappyReader) Read(p []byte) (int, error) {
	if !s.started {
		s.started = true
		if head := s.d.fill(make([]byte, 16)); string(head[:8]) != snappyMagic {
			s.d.fail(corruptf("not a snappy stream"))
		}
	}
	for len(s.block) == 0 {
		compressed := s.d.buffer()
		if s.d.err != nil {
			return 0, s.d.err
		}
		size, err := snappy.DecodedLen(compressed)
		if err == nil && size <= maxSnappyBlock {
			s.block, err = snappy.Decode(nil, compressed)
		}
		if err != nil || size > maxSnappyBlock {
			s.d.fail(corruptf("invalid snappy block"))
		}
	}
	n := copy(p, s.block)
	s.block = s.block[n:]
	return n, nil
}
