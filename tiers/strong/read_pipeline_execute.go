package strong

import (
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// placedReads executes reads that must run at a specific point between this member's transactions,
// so that each client sees its requests take effect in order.
type placedReads struct {
	tree    *tree.Tree
	outbox  *order.Outbox
	fresh   *freshness
	buffers sync.Pool // of zeroed *[maxPlaced]answer
}

type answer struct {
	view tiers.View
	err  error
}

func (p *placedReads) readAll(fs []*order.Read) []answer {
	if len(fs) == 0 {
		return nil
	}
	return p.readEach(make([]answer, 0, len(fs)), fs)
}

// readEach executes the given reads on the local tree and appends their results to a slice.
func (p *placedReads) readEach(as []answer, fs []*order.Read) []answer {
	var paths [tree.MaxPrefetch]string
	for chunk := range slices.Chunk(fs, len(paths)) {
		for i, f := range chunk {
			paths[i] = f.Query.Path
		}
		p.tree.Prefetch(paths[:len(chunk)])
		for _, f := range chunk {
			as = append(as, answer{})
			p.read(f, &as[len(as)-1])
		}
	}
	return as
}

func (p *placedReads) read(f *order.Read, a *answer) {
	if f.Evaluate != nil {
		f.Evaluate()
		return
	}
	if f.Start != nil {
		if a.err = f.Start(); a.err != nil {
			return
		}
	}
	if !f.Shown {
		a.view, a.err = p.tree.Read(f.Query)
		return
	}
	age, _ := p.fresh.age() // before the data, so that the data is at least this fresh
	a.view, a.err = p.tree.Read(f.Query)
	a.view.Staleness = age
}

func completeReads(fs []*order.Read, as []answer) {
	for i, f := range fs {
		complete(f, &as[i])
	}
}

func complete(f *order.Read, a *answer) {
	f.Pending.Complete(tiers.Receipt{Zxid: a.view.Zxid, View: a.view}, a.err)
}

// maxPlaced is the number of reads that run in one batch. No local transaction can be applied
// during a batch.
const maxPlaced = 64

// run executes reads whose ReadIndex round has completed. It skips reads that have already run
// because a later transaction was applied. A read that follows an unapplied transaction is deferred
// until that transaction is applied.
func (p *placedReads) run(fs []*order.Read) {
	if len(fs) == 0 {
		return
	}
	var dueBuf [maxPlaced]*order.Read
	buf, _ := p.buffers.Get().(*[maxPlaced]answer)
	if buf == nil {
		buf = new([maxPlaced]answer)
	}
	defer p.buffers.Put(buf)
	for some := range slices.Chunk(fs, maxPlaced) {
		p.outbox.Applying.Lock()
		due := p.outbox.TakeDue(dueBuf[:0], some)
		as := p.readEach(buf[:0], due)
		p.outbox.Applying.Unlock()
		completeReads(due, as)
		clear(as)
	}
}
