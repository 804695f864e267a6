package eventual

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/strata-coord/strata/internal/store/crdt"
)

const (
	maxFrame  = 64 << 20
	frameHead = 12
)

// The kinds of journal frames. A frame stores its kind in place of the cluster label.
const (
	// frameUnlabeled has records that a release up to 0.9.0 has merged.
	frameUnlabeled = ""
	// frameMerged has records to merge.
	frameMerged = "merged"
	// The following frames have the three lists of a crdt.Discarded.
	frameTombstones = "discarded tombstones"
	frameCounters   = "discarded counters"
	frameRecounted  = "recounted"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// magic starts every journal frame, so that intact frames can be found after a corrupt one.
var magic = []byte{0xe7, 'S', 'E', 1}

// wholeFrameAfter reports whether an intact frame follows the corrupt data at the start of b.
func wholeFrameAfter(b []byte) bool {
	for at := 1; at < len(b); at++ {
		i := bytes.Index(b[at:], magic)
		if i < 0 {
			return false
		}
		at += i
		if _, _, err := readFrame(b[at:]); err == nil {
			return true
		}
	}
	return false
}

// hasGarbagePrefix reports whether the journal file b starts with bytes that a crash cannot
// explain. A torn write leaves the magic bytes missing or zero, never different.
func hasGarbagePrefix(b []byte) bool {
	for i, x := range b[:min(len(b), len(magic))] {
		if x != magic[i] && x != 0 {
			return true
		}
	}
	return false
}

// nextFrame reads as many bytes as the next frame's header specifies, without verifying them. It
// returns fewer at the end of the file, and only the header if the length is invalid.
func nextFrame(r *bufio.Reader) ([]byte, error) {
	b, err := r.Peek(frameHead)
	if err == nil && bytes.HasPrefix(b, magic) && binary.BigEndian.Uint32(b[4:]) <= maxFrame {
		b = make([]byte, frameHead+binary.BigEndian.Uint32(b[4:]))
		var n int
		n, err = io.ReadFull(r, b)
		b = b[:n]
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return b, err
}

// readFrame decodes the first journal frame in b, and returns its length in bytes as n.
func readFrame(b []byte) (p *message, n int, err error) {
	body, n, err := frameBody(b)
	if err != nil {
		return nil, 0, err
	}
	p, err = decode(body)
	return p, n, err
}

// verifyFrame checks the checksum and format version of the first journal frame in b, without
// decoding its records. It returns the frame's length in bytes.
func verifyFrame(b []byte) (int, error) {
	body, n, err := frameBody(b)
	if err != nil {
		return 0, err
	}
	return n, checkVersion(body)
}

// frameBody returns the body of the first journal frame in b, and the frame's length in bytes.
func frameBody(b []byte) (body []byte, n int, err error) {
	if len(b) < frameHead {
		return nil, 0, errors.New("an entry in the eventual tier's journal is truncated")
	}
	size := binary.BigEndian.Uint32(b[4:])
	switch {
	case !bytes.HasPrefix(b, magic):
		return nil, 0, errors.New("an entry in the eventual tier's journal has an invalid header")
	case size > maxFrame:
		return nil, 0, fmt.Errorf("an entry in the eventual tier's journal is too large (%d bytes)", size)
	case len(b) < frameHead+int(size):
		return nil, 0, errors.New("an entry in the eventual tier's journal is truncated")
	}
	n = frameHead + int(size)
	body = b[frameHead:n]
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(b[8:]) {
		return nil, 0, errors.New("an entry in the eventual tier's journal has a checksum mismatch")
	}
	return body, n, nil
}

func appendFrame(b []byte, p *message) ([]byte, error) {
	body, err := encode(p)
	if err != nil {
		return b, err
	}
	b = append(b, magic...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(body, castagnoli))
	return append(b, body...), nil
}

// encodeFrames encodes records into journal frames of at most about maxBatchBytes, and calls write
// with each. If known is not nil, its version vectors are stored in the last frame, and its
// label, if any, is the kind of all frames.
func encodeFrames(rs []*crdt.Record, known *message, write func([]byte) error) error {
	kind := frameMerged
	if known != nil {
		kind = cmp.Or(known.label, kind)
	}
	for len(rs) > 0 || known != nil {
		n, size := 0, 0
		for n < len(rs) && (n == 0 || size+rs[n].Size() <= maxBatchBytes) {
			size += rs[n].Size()
			n++
		}
		p := new(message)
		if n == len(rs) && known != nil {
			*p, known = *known, nil
		}
		p.label, p.records = kind, rs[:n]
		f, err := appendFrame(nil, p)
		if err != nil {
			return err
		}
		if err := write(f); err != nil {
			return err
		}
		rs = rs[n:]
	}
	return nil
}
