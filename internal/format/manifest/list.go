package manifest

import (
	"encoding/binary"
	"errors"
)

// Piece describes one chunk of a large value.
type Piece struct {
	Name ID // a keyed hash of the chunk's contents
	Size int
}

const (
	// ListPrefix, followed by the list's ID, is the name of the znode that holds a chunk list.
	ListPrefix = "list-"
	// MostPiece is the maximum size of a chunk in bytes.
	MostPiece = 128 << 10
	// listVersion is the first byte of an encoded chunk list. It is followed by each chunk's name
	// and size.
	listVersion = 1
)

// ErrList indicates that a chunk list is malformed or has an unsupported version.
var ErrList = errors.New("the large value's chunk manifest cannot be decoded: it may have been written by a newer release")

// EncodeList encodes a chunk list for storage in a znode.
func EncodeList(pieces []Piece) []byte {
	b := append(make([]byte, 0, 1+19*len(pieces)), listVersion)
	for _, p := range pieces {
		b = binary.AppendUvarint(append(b, p.Name[:]...), uint64(p.Size))
	}
	return b
}

// LaterList reports whether b is a list of a large value's chunks in a format that only a newer
// Strata version can read.
func LaterList(b []byte) bool { return len(b) > 0 && b[0] > listVersion }

// ReadList decodes a chunk list. It returns ErrList if b is invalid.
func ReadList(b []byte) (pieces []Piece, err error) {
	if len(b) == 0 || b[0] != listVersion {
		return nil, ErrList
	}
	for b = b[1:]; len(b) > 0; {
		var p Piece
		n := copy(p.Name[:], b)
		size, m := binary.Uvarint(b[n:])
		if n < len(p.Name) || m <= 0 || size == 0 || size > MostPiece {
			return nil, ErrList
		}
		p.Size = int(size)
		pieces, b = append(pieces, p), b[n+m:]
	}
	return pieces, nil
}
