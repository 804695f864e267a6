package schedules

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote"
)

// line leads from a mirror to what feeds it. Streams on it are late, and break at any place.
type line struct {
	w *world

	seed uint64

	// Constant; nil and empty: the parent is asked directly.
	wires *wires
	host  string
	far   *remote.Client

	mu     sync.Mutex
	parent tiers.Feeder  // guarded by mu
	delay  time.Duration // of each part of a stream; guarded by mu
	lasts  int           // about how many parts of a stream come; 0: all. Guarded by mu
	cut    bool          // nobody is reached; guarded by mu
	met    bool          // somebody was reached; guarded by mu
	lost   time.Time     // when far was disconnected last; guarded by mu
	open   map[*stream]struct{}
}

var (
	errLost = fmt.Errorf("%w: the connection is lost", tiers.ErrUnavailable)
	errCut  = fmt.Errorf("%w: nobody can be reached", tiers.ErrUnavailable)
)

// Feed implements [tiers.Feeder].
func (l *line) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cut {
		return nil, errCut
	}
	from := l.parent
	if l.far != nil {
		from = l.far
	}
	f, err := from.Feed(q)
	if err != nil {
		return nil, err
	}
	l.met = true
	s := &stream{
		l: l, feed: f, left: -1, late: l.w.flaw == flawLate && len(q.From) > 0,
		rand: chance(l.seed + uint64(len(q.Path))), after: time.Duration(len(q.Path) - len(top)),
	}
	if l.lasts > 0 {
		s.left = s.rand.IntN(2 * l.lasts)
	}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	l.open[s] = struct{}{}
	return s, nil
}

// lose breaks all streams.
func (l *line) lose() {
	if l.far != nil {
		l.mu.Lock()
		l.lost = time.Now()
		l.mu.Unlock()
		for _, host := range l.wires.hosts {
			l.wires.net.Reset(l.host, host)
		}
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.open {
		s.cancel(errLost)
	}
}

// turn leads the line elsewhere.
func (l *line) turn(to tiers.Feeder) {
	l.mu.Lock()
	l.parent = to
	l.mu.Unlock()
	l.lose()
}

func (l *line) setCut(cut bool) {
	l.mu.Lock()
	l.cut = cut
	l.mu.Unlock()
	if cut {
		l.lose()
	}
}

func (l *line) isCut() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cut
}

// hasMet tells whether the far end has said what it is.
func (l *line) hasMet() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.met
}

// chance is that of one moment: who comes first then does not matter.
func chance(seed uint64) *rand.Rand {
	return rand.New(rand.NewPCG(seed, uint64(time.Now().UnixNano())))
}

// pause returns how late the next part of a stream comes.
func (l *line) pause() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.delay
}

// stream is one feed on a line.
type stream struct {
	l      *line
	feed   tiers.Feed
	after  time.Duration // of two copies at one place, the inner one is told second
	ctx    context.Context
	cancel context.CancelCauseFunc

	// Owned by the reader:
	rand *rand.Rand
	stop func() bool // nil: Next was not called yet
	rest []*tiers.Batch
	left int  // parts that come before it breaks; negative: all
	late bool // the bug: the first change since the reader's position is left out
}

// Next returns the next part of what the far end tells.
func (s *stream) Next(ctx context.Context) (*tiers.Batch, error) {
	if s.stop == nil {
		s.stop = context.AfterFunc(ctx, func() { s.cancel(context.Cause(ctx)) })
	}
	if len(s.rest) == 0 {
		b, err := s.feed.Next(s.ctx)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errLost, err)
		}
		s.rest = s.split(b)
	}
	if s.left == 0 {
		return nil, errLost
	}
	s.left--
	if delay := s.l.pause() + s.after; delay > 0 {
		timer := time.NewTimer(delay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-s.ctx.Done():
			return nil, context.Cause(s.ctx)
		}
	}
	b := s.rest[0]
	if s.rest = s.rest[1:]; s.l.w.flaw == flawYoung && b.Complete {
		b = with(b, b.Changes)
		b.Fresh = time.Now()
	}
	return b, nil
}

// split makes several parts of some batches, as if there was more in them.
func (s *stream) split(b *tiers.Batch) []*tiers.Batch {
	if s.late && len(b.Changes) > 0 {
		s.late, b = false, with(b, b.Changes[1:])
	}
	if len(b.Changes) == 0 && !b.RenewAll && len(b.Renewed) == 0 {
		return []*tiers.Batch{b}
	}
	n := s.rand.IntN(2 * (len(b.Changes) + 1))
	if n > len(b.Changes) {
		return []*tiers.Batch{b}
	}
	first := &tiers.Batch{Renewed: b.Renewed, RenewAll: b.RenewAll, Changes: b.Changes[:n]}
	last := with(b, b.Changes[n:])
	last.Renewed, last.RenewAll = nil, false
	return []*tiers.Batch{first, last}
}

// with is b with other changes.
func with(b *tiers.Batch, changes []tiers.Change) *tiers.Batch {
	return &tiers.Batch{
		Renewed: b.Renewed, RenewAll: b.RenewAll, Changes: changes, Complete: b.Complete, At: b.At,
		Sum: b.Sum, Whole: b.Whole, Fresh: b.Fresh,
	}
}

// Close ends the stream.
func (s *stream) Close() {
	if s.stop != nil {
		s.stop()
	}
	s.cancel(errLost)
	s.feed.Close()
	s.l.mu.Lock()
	delete(s.l.open, s)
	s.l.mu.Unlock()
}
