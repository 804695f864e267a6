package feed

import (
	"sync"

	"github.com/strata-coord/strata/tiers"
)

// ProgressRequester is implemented by the feeds that support [RequestProgress].
type ProgressRequester interface{ RequestProgress() }

// UnchangedReporter is implemented by the feeds that support [Unchanged].
type UnchangedReporter interface {
	Unchanged() (since, through tiers.Progress)
}

var (
	_ ProgressRequester = (*reader)(nil)
	_ UnchangedReporter = (*reader)(nil)
)

// RequestProgress makes f deliver a batch with the tree's current position soon, even if its
// subtree has not changed. It does not block, and may be called concurrently with Next. It does
// nothing if f is nil or a custom feed, whose periodic batches must then suffice.
func RequestProgress(f tiers.Feed) {
	if r, ok := f.(ProgressRequester); ok {
		r.RequestProgress()
	}
}

// Unchanged returns two positions between which the subtree of f is known not to have changed. A
// cache that has reached the first one has therefore also reached the second. Both are zero if f is
// nil or knows no such positions. Unchanged may be called concurrently with Next.
func Unchanged(f tiers.Feed) (since, through tiers.Progress) {
	if r, ok := f.(UnchangedReporter); ok {
		return r.Unchanged()
	}
	return since, through
}

// Unchanged implements the function of that name.
func (r *reader) Unchanged() (since, through tiers.Progress) {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	if !r.s.built || r.s.endErr() != nil {
		return since, through
	}
	return r.s.changedAt, r.f.end.progress
}

// progressRequests holds the readers that receive a progress report after the Feeder's next step.
// Reports therefore observe the pause between steps, and wake no other reader.
type progressRequests struct {
	mu      sync.Mutex
	readers map[*reader]struct{} // guarded by mu
}

func (p *progressRequests) add(r *reader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.readers == nil {
		p.readers = make(map[*reader]struct{})
	}
	if !r.closed.Load() {
		p.readers[r] = struct{}{}
	}
}

func (p *progressRequests) remove(r *reader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.readers, r)
}

func (p *progressRequests) take() map[*reader]struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	readers := p.readers
	p.readers = nil
	return readers
}

// RequestProgress implements the function of that name.
func (r *reader) RequestProgress() {
	r.f.requests.add(r)
	r.f.refresh()
}

// reportProgress queues an empty batch at the Feeder's position, unless the reader must first
// deliver a published change or an error.
func (r *reader) reportProgress() {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	if r.s.endErr() == nil && r.s.latest() == r.next {
		r.reportDue.Store(false)
		r.at, r.ready = r.f.at, splitBatches(nil, r.checkpoint())
	}
}
