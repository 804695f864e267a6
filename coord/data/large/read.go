package large

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/manifest"
	"github.com/strata-coord/strata/tiers"
)

// readsAtOnce is how many pieces are fetched at the same time: some 300 KiB.
const readsAtOnce = 8

// ErrGone says that a value was replaced while it was read: read its znode again. If that has the
// same data then, the value is lost.
var ErrGone = errors.New("pieces of the value are gone")

// ManifestSize is the length of what stands in a znode for a large value, in bytes.
const ManifestSize = manifest.Size

// Size returns the length of a large value, in bytes. data is what its znode at path has. ok is
// false if that is the value itself.
func Size(path string, data []byte) (size int64, ok bool) {
	m, ok := manifest.Read(path, data)
	return m.Size, ok
}

// Read returns the value of the znode at path, which has data: that is data itself, unless the
// value is a large one. old may be another version of the value, which then need not be fetched
// again as far as it is the same; nil: there is none. Errors: ErrGone; those of reads.
func Read(
	ctx context.Context, t tiers.Tier, path string, data, old []byte,
) ([]byte, error) {
	m, ok := manifest.Read(path, data)
	switch {
	case !ok:
		return data, nil
	case m.Size > Most:
		return nil, failure(path, &tiers.TooLargeError{Size: int(m.Size), Limit: Most})
	}
	from, size := bytesOf(old)
	to := bytes.NewBuffer(make([]byte, 0, m.Size))
	if err := Copy(ctx, t, path, data, to, from, size); err != nil {
		return nil, err
	}
	return to.Bytes(), nil
}

// Copy is Read for a value that need not be in memory as a whole: it is written to to. old has size
// bytes of another version; they may change meanwhile.
func Copy(
	ctx context.Context, t tiers.Tier, path string, data []byte, to io.Writer, old io.ReaderAt,
	size int64,
) error {
	m, ok := manifest.Read(path, data)
	if !ok {
		_, err := to.Write(data)
		return err
	}
	r := &reader{tier: t, m: &m}
	var err error
	if r.codec, err = newCodec(&m); err != nil {
		return failure(path, err)
	}
	defer r.codec.close()
	if r.pieces, err = r.list(ctx); err == nil && size > 0 {
		r.old, err = r.codec.index(old, size)
	}
	if err == nil {
		err = r.copy(ctx, to)
	}
	return failure(path, err)
}

// Same tells whether what is in old, of size bytes, is the value of the znode at path, which has
// data. It fetches no pieces.
func Same(
	ctx context.Context, t tiers.Tier, path string, data []byte, old io.ReaderAt, size int64,
) (bool, error) {
	m, ok := manifest.Read(path, data)
	if !ok || size != m.Size {
		return false, nil
	}
	r := &reader{tier: t, m: &m}
	var err error
	if r.codec, err = newCodec(&m); err != nil {
		return false, failure(path, err)
	}
	defer r.codec.close()
	if r.pieces, err = r.list(ctx); err != nil {
		return false, failure(path, err)
	}
	same, i := true, 0
	err = r.codec.each(old, size, func(x piece, _ int64) bool {
		same = i < len(r.pieces) && r.pieces[i] == x
		i++
		return same
	})
	return same && i == len(r.pieces), err
}

// Check returns ErrGone if data, a version of the znode at path, is a large value that has been
// garbage-collected. It fetches no chunks: the collector deletes a value's chunk list first.
func Check(ctx context.Context, t tiers.Tier, path string, data []byte) error {
	m, ok := manifest.Read(path, data)
	if !ok {
		return nil
	}
	_, err := t.Read(ctx, tiers.Query{Path: listPath(&m), Want: tiers.WantStat, Fresh: true})
	if errors.Is(err, tiers.ErrNoNode) {
		err = ErrGone
	}
	return failure(path, err)
}

// reader reads one value.
type reader struct {
	tier   tiers.Tier
	m      *manifest.Manifest
	codec  *codec
	old    *old // nil: there is none
	pieces []piece
}

// fetch returns what take makes of the znode at path. What a relay or an agent remembers is not
// believed if take refuses it: then the cluster is asked. Errors: ErrGone; take's.
func (r *reader) fetch(ctx context.Context, path string, take func([]byte) error) error {
	q := tiers.Query{Path: path, Want: tiers.WantData}
	return retryStep(ctx, func() error {
		v, err := r.tier.Read(ctx, q)
		if err == nil {
			err = take(v.Data)
		}
		if err != nil && !q.Fresh && (errors.Is(err, tiers.ErrNoNode) || errors.Is(err, errDamaged)) {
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

func (r *reader) list(ctx context.Context) (pieces []piece, err error) {
	err = r.fetch(ctx, listPath(r.m), func(b []byte) error {
		var err error
		pieces, err = manifest.ReadList(b)
		return err
	})
	size := int64(0)
	for _, p := range pieces {
		size += int64(p.Size)
	}
	if err == nil && size != r.m.Size {
		err = fmt.Errorf("%w: it has %d bytes, and its manifest says %d", errDamaged, size, r.m.Size)
	}
	return pieces, err
}

// content returns a piece, in the memory of to if it has room.
func (r *reader) content(ctx context.Context, p piece, to []byte) ([]byte, error) {
	if had := r.old.read(r.codec, p, to); had != nil {
		return had, nil
	}
	var content []byte
	err := r.fetch(ctx, piecePath(r.m, p.Name), func(sealed []byte) (err error) {
		content, err = r.codec.open(p, sealed, to)
		return err
	})
	return content, err
}

// copy writes all pieces, in order: some are fetched together, and then opened one by one.
func (r *reader) copy(ctx context.Context, to io.Writer) error {
	tell, done := progressOf(ctx), int64(0)
	var memory []byte
	for some := range slices.Chunk(r.pieces, readsAtOnce) {
		sealed := r.ask(ctx, some)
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
		rest(ctx)
	}
	return nil
}

// ask fetches pieces as they are stored. Those are missing that the old value has, and that could
// not be fetched.
func (r *reader) ask(ctx context.Context, some []piece) (sealed [readsAtOnce][]byte) {
	var work sync.WaitGroup
	for i, x := range some {
		if r.old.has(x) {
			continue
		}
		work.Go(func() {
			q := tiers.Query{Path: piecePath(r.m, x.Name), Want: tiers.WantData}
			if v, err := r.tier.Read(ctx, q); err == nil {
				sealed[i] = v.Data
			}
		})
	}
	work.Wait()
	return sealed
}

// open returns a piece that was fetched, if it was, in the memory of to if it has room.
func (r *reader) open(ctx context.Context, x piece, sealed, to []byte) ([]byte, error) {
	if sealed != nil {
		if content, err := r.codec.open(x, sealed, to); err == nil {
			return content, nil
		}
	}
	return r.content(ctx, x, to) // which finds out why, and tries again
}
