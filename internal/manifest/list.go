package manifest

import (
	"encoding/binary"
	"errors"
)

// Piece is a part of a value.
type Piece struct {
	Name ID // a keyed hash of its content
	Size int
}

const (
	// ListPrefix begins the name of the znode with a list; the list's ID follows.
	ListPrefix = "list-"
	// MostPiece is the length of the longest piece, in bytes.
	MostPiece = 128 << 10
	// listVersion begins a list. After it, each piece has its name and its length.
	listVersion = 1
)

// ErrList says that a list can't be read.
var ErrList = errors.New("the large value's chunk manifest cannot be decoded: it may have been " +
	"written by a newer release")

// EncodeList returns the data for the znode of a list.
func EncodeList(pieces []Piece) []byte {
	b := append(make([]byte, 0, 1+19*len(pieces)), listVersion)
	for _, p := range pieces {
		b = binary.AppendUvarint(append(b, p.Name[:]...), uint64(p.Size))
	}
	return b
}

// LaterList tells that a newer release has written a list.
func LaterList(b []byte) bool { return len(b) > 0 && b[0] > listVersion }

// ReadList reads a list. Error: ErrList.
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
