package large

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/restic/chunker"

	"github.com/strata-coord/strata/internal/format/manifest"
)

// Chunks average about 40 KiB. All writers must use the same chunking parameters; otherwise a small
// edit would change every chunk of the value.
const (
	minChunkSize = 8 << 10
	// averageBits makes the average chunk exceed minChunkSize by 2^averageBits bytes. The maximum
	// chunk size is manifest.MostPiece.
	averageBits = 15
	// polynomial is an arbitrary irreducible polynomial for the Rabin fingerprint.
	polynomial chunker.Pol = 0x3DA3358B4DC173
)

type (
	chunk = manifest.Piece
	name  = manifest.ID
)

// codec names, compresses and encrypts chunks under one key, and reverses that encoding. It is safe
// for concurrent use.
type codec struct {
	names  []byte
	sealer cipher.AEAD
	pack   *zstd.Encoder
	unpack *zstd.Decoder
}

func newCodec(m *manifest.Manifest) (*codec, error) {
	var c codec
	names, err1 := hkdf.Key(sha256.New, m.Key[:], nil, "names of pieces", 32)
	key, err2 := hkdf.Key(sha256.New, m.Key[:], nil, "content of pieces", 32)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err == nil {
		c.names = names
		c.sealer, err = cipher.NewGCMWithRandomNonce(block)
	}
	if err == nil {
		c.pack, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(manifest.MostPiece), zstd.WithEncoderCRC(false))
	}
	if err == nil {
		c.unpack, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1),
			zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(manifest.MostPiece))
	}
	return &c, err
}

func (c *codec) close() {
	if c.unpack != nil {
		c.unpack.Close()
	}
}

func (c *codec) nameOf(content []byte) (n name) {
	h := hmac.New(sha256.New, c.names)
	h.Write(content)
	copy(n[:], h.Sum(nil))
	return n
}

func (c *codec) seal(content []byte) []byte {
	return c.sealer.Seal(nil, nil, c.pack.EncodeAll(content, nil), nil)
}

var errCorrupt = errors.New("corrupt chunk")

// compressedBuffers is a pool of buffers for chunks that are decrypted but still compressed.
var compressedBuffers = sync.Pool{New: func() any { return new([]byte) }}

// open decrypts, decompresses and verifies a chunk, reusing the given buffer if it is large enough.
// It returns errCorrupt on failure.
func (c *codec) open(p chunk, sealed, to []byte) ([]byte, error) {
	memory := compressedBuffers.Get().(*[]byte)
	defer compressedBuffers.Put(memory)
	packed, err := c.sealer.Open((*memory)[:0], nil, sealed, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errCorrupt, err)
	}
	*memory = packed
	content, err := c.unpack.DecodeAll(packed, to[:0])
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errCorrupt, err)
	}
	if len(content) != p.Size || c.nameOf(content) != p.Name {
		return nil, errCorrupt
	}
	return content, nil
}

// split divides a value into content-defined chunks.
func (c *codec) split(value []byte) (chunks []chunk) {
	cutter := chunker.NewBase(polynomial, chunker.WithBaseAverageBits(averageBits),
		chunker.WithBaseBoundaries(minChunkSize, manifest.MostPiece))
	for len(value) > 0 {
		n := cutter.NextSplitPoint(value)
		if n < 0 {
			n = len(value)
		}
		chunks = append(chunks, chunk{Name: c.nameOf(value[:n]), Size: n})
		value = value[n:]
	}
	return chunks
}

// old indexes a version of the value that the reader already has, so that unchanged chunks need not
// be fetched. The zero value has no chunks.
type old struct {
	from io.ReaderAt
	at   map[name]int64
}

// each splits a value into chunks and calls f with each chunk and its offset, until f returns
// false.
func (c *codec) each(from io.ReaderAt, size int64, f func(x chunk, at int64) bool) error {
	cutter := chunker.New(io.NewSectionReader(from, 0, size), polynomial,
		chunker.WithAverageBits(averageBits),
		chunker.WithBoundaries(minChunkSize, manifest.MostPiece))
	for buf := []byte(nil); ; {
		x, err := cutter.Next(buf)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if !f(chunk{Name: c.nameOf(x.Data), Size: len(x.Data)}, int64(x.Start)) {
			return nil
		}
		buf = x.Data
	}
}

// index records the offset of each chunk of an existing value, for reuse when reading another
// version.
func (c *codec) index(from io.ReaderAt, size int64) (old, error) {
	o := old{from, make(map[name]int64)}
	return o, c.each(from, size, func(x chunk, at int64) bool {
		o.at[x.Name] = at
		return true
	})
}

// has reports whether the reader's earlier version of the value contained the chunk when that
// version was indexed.
func (o *old) has(p chunk) bool {
	_, ok := o.at[p.Name]
	return ok
}

// read copies a chunk from the reader's earlier version of the value, reusing the given buffer. It
// returns nil if that version does not contain the chunk.
func (o *old) read(c *codec, p chunk, to []byte) []byte {
	at, ok := o.at[p.Name]
	if !ok {
		return nil
	}
	if cap(to) < p.Size {
		to = make([]byte, manifest.MostPiece)
	}
	to = to[:p.Size]
	if _, err := o.from.ReadAt(to, at); err != nil && !errors.Is(err, io.EOF) ||
		c.nameOf(to) != p.Name { // the old value has changed since it was indexed
		return nil
	}
	return to
}
