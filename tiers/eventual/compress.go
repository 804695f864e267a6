package eventual

import (
	"bytes"
	"fmt"

	"github.com/klauspost/compress/zstd"
)

const (
	// A sync response is compressed if its size in bytes is within these limits. The upper one also
	// limits the memory for decompression.
	minCompressed = 2 * firstResponseBytes
	maxCompressed = 4 * maxBatchBytes
	// compressionWindow is small, because similar records are adjacent.
	compressionWindow = 128 << 10
	// zstdMagic starts a compressed response. A plain one starts with a msgpack array header.
	zstdMagic = "\x28\xb5\x2f\xfd"
)

// compressResponse compresses a large sync response. Records repeat paths, member names and ACLs,
// and on a lossy link their size determines how long a member takes to catch up.
func compressResponse(b []byte) ([]byte, error) {
	if len(b) < minCompressed || len(b) > maxCompressed {
		return b, nil
	}
	w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(compressionWindow))
	if err != nil {
		return nil, fmt.Errorf("compress records: %w", err)
	}
	return w.EncodeAll(b, nil), nil
}

// decompressResponse reverses compressResponse.
func decompressResponse(b []byte) ([]byte, error) {
	if !bytes.HasPrefix(b, []byte(zstdMagic)) {
		return b, nil
	}
	r, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxCompressed))
	if err == nil {
		defer r.Close()
		b, err = r.DecodeAll(b, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("decompress records: %w", err)
	}
	return b, nil
}
