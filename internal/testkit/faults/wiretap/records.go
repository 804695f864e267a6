package wiretap

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/strata-coord/strata/internal/wire"
)

const (
	// minPage is the size of the smallest response of the protocol peernet.Records that is decoded.
	// Only a sync that transfers many records has larger ones.
	minPage = 16 << 10
	// zstdMagic starts a compressed response.
	zstdMagic = "\x28\xb5\x2f\xfd"
)

// vectorEntry is an entry of a version vector. Incarnation 0 summarizes a member's old runs.
type vectorEntry struct {
	_msgpack struct{} `msgpack:",as_array"`
	Origin   struct {
		_msgpack    struct{} `msgpack:",as_array"`
		Name        string
		Incarnation uint64
	}
}

// decodeRecordsFrame consumes one frame of the eventual tier, and returns its length.
func (s *Stream) decodeRecordsFrame(b []byte, reply bool) (int, error) {
	size, err := frameSize(b)
	if err != nil || !reply || size < minPage || b[frameHeader-1] != replyOK {
		return size, err
	}
	body, err := decompress(b[frameHeader:size])
	if err != nil {
		return 0, fmt.Errorf("decompress a page: %w", err)
	}

	var page struct {
		_msgpack    struct{} `msgpack:",as_array"`
		Version     int
		Label, From string
		Records     []struct {
			_msgpack struct{} `msgpack:",as_array"`
		}
		Known []vectorEntry
		More  bool
	}
	if err := wire.Unmarshal(body, &page); err != nil {
		return 0, err
	}
	if page.More {
		s.counter.add(SyncPages, 1)
	}
	if slices.ContainsFunc(page.Known, func(e vectorEntry) bool { return e.Origin.Incarnation == 0 }) {
		s.counter.add(RunSummaries, 1)
	}
	return size, nil
}

func decompress(body []byte) ([]byte, error) {
	if !bytes.HasPrefix(body, []byte(zstdMagic)) {
		return body, nil
	}
	r, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return r.DecodeAll(body, nil)
}
