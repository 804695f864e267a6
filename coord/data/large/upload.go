package large

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// atOnce is about how many bytes are written at the same time. They may be in one entry of the log,
// and the writes of others wait behind that.
const atOnce = 96 << 10

// sending is a piece on its way into the store.
type sending struct {
	piece

	sealed []byte
	stored bool
}

// upload writes the pieces that the store lacks.
func (p *put) upload(ctx context.Context) error {
	tell, at := progressOf(ctx), 0
	var some []sending
	size := 0
	for i, x := range p.pieces {
		if !p.there[x.Name] {
			p.there[x.Name] = true
			s := sending{piece: x, sealed: p.codec.seal(p.Value[at : at+x.Size])}
			some, size = append(some, s), size+len(s.sealed)
		}
		at += x.Size
		if size < atOnce && i < len(p.pieces)-1 {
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

// send writes pieces, and then rests for as long as that took: so at least half of the time is left
// to others, however slow the disks are.
func (p *put) send(ctx context.Context, some []sending) error {
	if len(some) == 0 {
		return nil
	}
	var begun time.Time
	err := retryStep(ctx, func() error {
		begun = time.Now()
		return p.try(ctx, some)
	})
	if err != nil {
		return err
	}
	_ = retry.Sleep(ctx, time.Since(begun)) // the next step reports cancellation
	return nil
}

// try writes what is not stored yet. Error: errLost.
func (p *put) try(ctx context.Context, some []sending) error {
	answers := make([]*tiers.Pending, len(some))
	for i := range some {
		if s := &some[i]; !s.stored {
			answers[i] = p.tier.Submit(context.WithoutCancel(ctx), tiers.Txn{Ops: []tiers.Op{
				create(piecePath(&p.m, s.Name), s.sealed, readable),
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
			err = p.compare(ctx, some[i].piece)
		}
		if some[i].stored = err == nil; errors.Is(err, tiers.ErrNoNode) {
			err = errLost
		}
		if failed == nil || errors.Is(err, errLost) {
			failed = err
		}
	}
	return failed
}

// compare makes sure that a piece is good which somebody else has written, or a try whose answer
// was lost. Who may only read a value could have written a bad one. Then the value gets another
// store.
func (p *put) compare(ctx context.Context, x piece) error {
	r := &reader{tier: p.tier, m: &p.m, codec: p.codec}
	_, err := r.content(ctx, x, nil)
	if errors.Is(err, errDamaged) {
		p.anew = true
	}
	if errors.Is(err, errDamaged) || errors.Is(err, ErrGone) {
		return errLost
	}
	return err
}
