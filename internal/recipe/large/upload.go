package large

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// uploadBatchBytes is the approximate number of bytes in flight during an upload. It is small
// because a batch may become a single log entry, which delays other clients' writes.
const uploadBatchBytes = 96 << 10

// pendingChunk is an encrypted chunk that is being uploaded.
type pendingChunk struct {
	chunk

	sealed []byte
	stored bool
}

// upload writes those chunks of the value that the cluster does not have yet.
func (p *put) upload(ctx context.Context) error {
	tell, at := progressOf(ctx), 0
	var some []pendingChunk
	size := 0
	for i, x := range p.chunks {
		if !p.stored[x.Name] {
			p.stored[x.Name] = true
			s := pendingChunk{chunk: x, sealed: p.codec.seal(p.Value[at : at+x.Size])}
			some, size = append(some, s), size+len(s.sealed)
		}
		at += x.Size
		if size < uploadBatchBytes && i < len(p.chunks)-1 {
			continue
		}
		if err := p.send(ctx, some); err != nil {
			return err
		}
		some, size = some[:0], 0
		tell(int64(at), p.m.Size)
	}
	return nil
}

// send writes a batch of chunks and then sleeps for as long as the write took. This leaves at least
// half of the cluster's write time to other clients, regardless of disk speed.
func (p *put) send(ctx context.Context, some []pendingChunk) error {
	if len(some) == 0 {
		return nil
	}
	var begun time.Time
	err := retryStep(ctx, func() error {
		begun = time.Now()
		return p.sendOnce(ctx, some)
	})
	if err != nil {
		return err
	}
	_ = retry.Sleep(ctx, time.Since(begun)) // the next step reports cancellation
	return nil
}

// sendOnce makes one attempt to write the chunks that are not yet stored. It returns errCollected
// if the upload's earlier chunks have been garbage-collected.
func (p *put) sendOnce(ctx context.Context, some []pendingChunk) error {
	if err := ctxerr.Of(ctx); err != nil {
		return err
	}
	answers := make([]*tiers.Pending, len(some))
	for i := range some {
		if s := &some[i]; !s.stored {
			answers[i] = p.tier.Submit(context.WithoutCancel(ctx), tiers.Txn{Ops: []tiers.Op{
				create(p.m.ChunkPath(s.Name), s.sealed, readable),
			}})
		}
	}
	var failed error
	for i := range some {
		if answers[i] == nil {
			continue
		}
		_, err := answers[i].Wait(ctx)
		if errors.Is(err, tiers.ErrNodeExists) {
			err = p.verifyChunk(ctx, some[i].chunk)
		}
		some[i].stored = err == nil
		if errors.Is(err, tiers.ErrNoNode) {
			err = errCollected
		}
		if failed == nil || errors.Is(err, errCollected) {
			failed = err
		}
	}
	return failed
}

// verifyChunk checks a chunk that already existed, written by another client or by an attempt whose
// response was lost. A client with only read access to the value could have planted a corrupt
// chunk; in that case the upload starts over in a new location.
func (p *put) verifyChunk(ctx context.Context, x chunk) error {
	r := &reader{tier: p.tier, m: &p.m, codec: p.codec}
	_, err := r.content(ctx, x, nil)
	if errors.Is(err, errCorrupt) {
		p.needsNewStore = true
	}
	if errors.Is(err, errCorrupt) || errors.Is(err, ErrGone) {
		return errCollected
	}
	return err
}
