package large

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/tiers"
)

// readBatchSize is the number of chunks fetched concurrently, about 300 KiB in total.
const readBatchSize = 8

// CopyMemory is the approximate memory in bytes with which [Copy] streams a value in chunks.
const CopyMemory = 512 << 10

// ErrGone indicates that chunks of a value no longer exist, usually because the value was replaced
// during the read. Read the znode again. If its raw data has not changed, the value is lost.
var ErrGone = ctxerr.NewResult("the large value's chunks were deleted, probably because it was replaced during the read")

// ManifestSize is the size, in bytes, of the manifest that a znode stores in place of a large
// value.
const ManifestSize = manifest.Size

// Size returns the length in bytes of a value that is stored in chunks, given the raw data of its
// znode. The second result is false if the data is an ordinary value.
func Size(path string, data []byte) (size int64, ok bool) {
	m, ok := manifest.Read(path, data)
	return m.Size, ok
}

// Read returns the value of the znode at path, given the znode's raw data. If the value is stored
// in chunks, Read fetches and assembles them; otherwise it returns the data itself. The caller may
// pass an earlier version of the value as old, to avoid fetching unchanged chunks. Read fails with
// [ErrGone] if the chunks have been deleted, or with the error of a failed read.
func Read(
	ctx context.Context, t tiers.Tier, path string, data, old []byte,
) ([]byte, error) {
	m, ok := manifest.Read(path, data)
	switch {
	case !ok:
		return data, nil
	case m.Size > Most:
		return nil, opError(path, &tiers.TooLargeError{Size: int(m.Size), Limit: Most})
	}
	to := bytes.NewBuffer(make([]byte, 0, m.Size))
	if err := Copy(ctx, t, path, data, to, bytes.NewReader(old), int64(len(old))); err != nil {
		return nil, err
	}
	return to.Bytes(), nil
}

// Copy is like [Read], but streams the value to a writer instead of holding it in memory. The
// arguments old and size provide an earlier version of the value, which may safely change during
// the call.
func Copy(
	ctx context.Context, t tiers.Tier, path string, data []byte, to io.Writer, old io.ReaderAt,
	size int64,
) error {
	m, ok := manifest.Read(path, data)
	if !ok {
		_, err := to.Write(data)
		return err
	}
	r, err := openReader(ctx, t, &m)
	if err != nil {
		return opError(path, err)
	}
	defer r.codec.close()
	if size > 0 {
		r.old, err = r.codec.index(old, size)
	}
	if err == nil {
		err = r.copy(ctx, to)
	}
	return opError(path, err)
}

// Same reports whether a local copy equals a value that is stored in chunks, given the raw data of
// the value's znode. The copy is the first size bytes of old. Same compares hashes and fetches no
// chunks.
func Same(
	ctx context.Context, t tiers.Tier, path string, data []byte, old io.ReaderAt, size int64,
) (bool, error) {
	m, ok := manifest.Read(path, data)
	if !ok || size != m.Size {
		return false, nil
	}
	r, err := openReader(ctx, t, &m)
	if err != nil {
		return false, opError(path, err)
	}
	defer r.codec.close()
	same, i := true, 0
	err = r.codec.each(old, size, func(x chunk, _ int64) bool {
		same = i < len(r.chunks) && r.chunks[i] == x
		i++
		return same
	})
	return same && i == len(r.chunks), err
}

// Check returns [ErrGone] if a version of the znode at path can no longer be read, because its
// chunks have been garbage-collected. It is passed that version's raw data, and fetches no chunks:
// the collector deletes a value's chunk list first.
func Check(ctx context.Context, t tiers.Tier, path string, data []byte) error {
	m, ok := manifest.Read(path, data)
	if !ok {
		return nil
	}
	_, err := t.Read(ctx, tiers.Query{Path: m.ListPath(), Want: tiers.WantStat, Fresh: true})
	if errors.Is(err, tiers.ErrNoNode) {
		err = ErrGone
	}
	return opError(path, err)
}

// reader fetches the chunks of one large value.
type reader struct {
	tier   tiers.Tier
	m      *manifest.Manifest
	codec  *codec
	old    old // empty if the caller has no other version
	chunks []chunk
}

// openReader fetches the list of a value's chunks. The caller must close the reader's codec.
func openReader(ctx context.Context, t tiers.Tier, m *manifest.Manifest) (r *reader, err error) {
	r = &reader{tier: t, m: m}
	if r.chunks, err = r.list(ctx); err == nil {
		r.codec, err = newCodec(m)
	}
	return r, err
}

// fetch reads the znode at path and passes its data to a callback. If the znode is missing or the
// callback finds it corrupt, fetch bypasses agent and relay caches and reads it again. It returns
// ErrGone for a missing znode, or the callback's error.
func (r *reader) fetch(ctx context.Context, path string, take func([]byte) error) error {
	q := tiers.Query{Path: path, Want: tiers.WantData}
	return retryStep(ctx, func() error {
		v, err := r.tier.Read(ctx, q)
		if err == nil {
			err = take(v.Data)
		}
		if err != nil && !q.Fresh &&
			(errors.Is(err, tiers.ErrNoNode) || errors.Is(err, errCorrupt)) {
			q.Fresh = true
			if v, err = r.tier.Read(ctx, q); err == nil {
				err = take(v.Data)
			}
		}
		if errors.Is(err, tiers.ErrNoNode) {
			err = ErrGone
		}
		return err
	})
}

func (r *reader) list(ctx context.Context) (chunks []chunk, err error) {
	err = r.fetch(ctx, r.m.ListPath(), func(b []byte) error {
		var err error
		chunks, err = manifest.ReadList(b)
		return err
	})
	size := int64(0)
	for _, p := range chunks {
		size += int64(p.Size)
	}
	if err == nil && size != r.m.Size {
		err = fmt.Errorf("%w: the large value's chunks total %d bytes, but its manifest specifies %d", errCorrupt,
			size, r.m.Size)
	}
	return chunks, err
}

// content returns the plaintext of a chunk, reusing the given buffer if it is large enough.
func (r *reader) content(ctx context.Context, p chunk, to []byte) ([]byte, error) {
	if had := r.old.read(r.codec, p, to); had != nil {
		return had, nil
	}
	var content []byte
	err := r.fetch(ctx, r.m.ChunkPath(p.Name), func(sealed []byte) (err error) {
		content, err = r.codec.open(p, sealed, to)
		return err
	})
	return content, err
}

// copy writes all chunks in order. It fetches each batch concurrently and decodes it sequentially.
func (r *reader) copy(ctx context.Context, to io.Writer) error {
	tell, done := progressOf(ctx), int64(0)
	var memory []byte
	for some := range slices.Chunk(r.chunks, readBatchSize) {
		sealed := r.fetchBatch(ctx, some)
		for i, x := range some {
			content, err := r.open(ctx, x, sealed[i], memory)
			if err != nil {
				return err
			}
			if _, err := to.Write(content); err != nil {
				return err
			}
			memory, done = content, done+int64(len(content))
			tell(done, r.m.Size)
		}
		throttleRead(ctx)
	}
	return nil
}

// fetchBatch fetches encrypted chunks concurrently. An entry is nil if the fetch failed, or if the
// reader already has the chunk from an earlier version.
func (r *reader) fetchBatch(ctx context.Context, some []chunk) (sealed [readBatchSize][]byte) {
	var work sync.WaitGroup
	for i, x := range some {
		if r.old.has(x) {
			continue
		}
		work.Go(func() {
			q := tiers.Query{Path: r.m.ChunkPath(x.Name), Want: tiers.WantData}
			if v, err := r.tier.Read(ctx, q); err == nil {
				sealed[i] = v.Data
			}
		})
	}
	work.Wait()
	return sealed
}

// open decodes a chunk that fetchBatch returned, reusing the given buffer if it is large enough. If
// the chunk is missing or corrupt, open obtains it again.
func (r *reader) open(ctx context.Context, x chunk, sealed, to []byte) ([]byte, error) {
	if sealed != nil {
		if content, err := r.codec.open(x, sealed, to); err == nil {
			return content, nil
		}
	}
	return r.content(ctx, x, to) // uses the old value or fetches again, and reports any error
}
