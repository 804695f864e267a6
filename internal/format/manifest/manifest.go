// Package manifest defines the encoding of large values. The value's znode holds a small manifest,
// which refers to a list of chunks stored in other znodes. See package internal/recipe/large.
package manifest

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// ID identifies a chunk, chunk list or chunk store. IDs are unguessable, so only clients that can
// read the manifest can locate the chunks.
type ID [16]byte

// Manifest holds the location and encryption key of a large value.
type Manifest struct {
	Key   [32]byte // the key used to name and encrypt the chunks
	Size  int64    // the size of the value in bytes
	Store ID       // the store that holds the chunks of all versions of this znode
	List  ID       // the chunk list of this version
	ACL   int32    // the znode's ACL version when Key was generated
}

// An encoded manifest consists of the magic string, the key, the other fields in order, and a tag.
// Later versions may add fields before the tag. The tag is an HMAC, under the key, of the preceding
// bytes and the znode's path. Neither data that merely resembles a manifest nor a manifest copied
// to another znode is therefore recognized as one.
const (
	magic    = "\x00strata\x00large\x00"
	keyAt    = len(magic)
	fieldsAt = keyAt + 32
	tagSize  = 16
	// Size is the length of a manifest of this version, in bytes.
	Size = fieldsAt + 8 + 16 + 16 + 4 + tagSize
)

// Encode returns the encoded manifest for the znode at path.
func (m *Manifest) Encode(path string) []byte {
	b := append(make([]byte, 0, Size), magic...)
	b = append(b, m.Key[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(m.Size))
	b = append(append(b, m.Store[:]...), m.List[:]...)
	b = binary.BigEndian.AppendUint32(b, uint32(m.ACL))
	return append(b, tag(path, b)...)
}

func tag(path string, b []byte) []byte {
	h := hmac.New(sha256.New, b[keyAt:fieldsAt])
	h.Write(b)
	h.Write([]byte(path))
	return h.Sum(nil)[:tagSize]
}

// Is reports whether data is a valid manifest for the znode at path.
func Is(path string, data []byte) bool {
	if len(data) < Size || !bytes.HasPrefix(data, []byte(magic)) {
		return false
	}
	end := len(data) - tagSize
	return hmac.Equal(data[end:], tag(path, data[:end]))
}

// Read decodes the data of the znode at path. ok is false if it is not a valid manifest.
func Read(path string, data []byte) (m Manifest, ok bool) {
	if !Is(path, data) {
		return m, false
	}
	copy(m.Key[:], data[keyAt:])
	b := data[fieldsAt:]
	m.Size = int64(binary.BigEndian.Uint64(b))
	copy(m.Store[:], b[8:])
	copy(m.List[:], b[24:])
	m.ACL = int32(binary.BigEndian.Uint32(b[40:]))
	return m, m.Size >= 0
}
