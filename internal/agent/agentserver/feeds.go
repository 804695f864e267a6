package agentserver

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// maxFeeds limits the feeds of one connection.
const maxFeeds = 4096

// feedTable holds the feeds of one connection.
type feedTable struct {
	origin time.Time // origin of the clock reported to the agent; immutable

	mu   sync.Mutex
	open map[uint64]*feedSender // by request number; guarded by mu

	loads, updates batchQueue // initialized with open

	eventSent     atomic.Bool // an event was sent after the last KindUnchanged
	nextUnchanged time.Time   // the earliest time for another one; owned by the handler
}

// feedSender is the flow control state of one feed.
type feedSender struct {
	number uint64
	cancel context.CancelFunc
	acked  notify.Signal // signaled when unacked decreases; capacity 1

	unacked   atomic.Int64               // bytes sent and not acknowledged
	source    atomic.Pointer[tiers.Feed] // nil until the feed is open
	reportDue atomic.Bool                // the agent is waiting for a progress report
}

// now returns the current time on the clock reported to the agent.
func (s *feedTable) now() int64 { return s.toFeedClock(time.Now()) }

func (s *feedTable) toFeedClock(t time.Time) int64 { return int64(t.Sub(s.origin)) }

// add registers a feed. It returns false if the limit is reached or the number is in use.
func (s *feedTable) add(number uint64, f *feedSender) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) >= maxFeeds || s.open[number] != nil {
		return false
	}
	if s.open == nil {
		s.open = make(map[uint64]*feedSender)
		s.loads.turn = make(chan struct{}, 1)
		s.updates.turn = make(chan struct{}, 1)
	}
	s.open[number] = f
	return true
}

func (s *feedTable) remove(number uint64) *feedSender {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.open[number]
	delete(s.open, number)
	return f
}

func (s *feedTable) find(number uint64) *feedSender {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[number]
}

// handleFeed handles the requests that concern feeds.
func (ac *agentConn) handleFeed(f protocol.Frame) error {
	switch f.Kind {
	case protocol.KindClock:
		ac.respondTo(&f, 20, func() any { return &protocol.ClockResponse{Now: ac.feeds.now()} })
	case protocol.KindFeedClose:
		if x := ac.feeds.remove(f.Number); x != nil {
			x.cancel()
		}
	case protocol.KindFeedProgress:
		if x := ac.feeds.find(f.Number); x != nil {
			x.requestProgress()
		}
	case protocol.KindFeedAck:
		var n int
		if err := wire.Unmarshal(f.Body, &n); err != nil {
			return err
		}
		if x := ac.feeds.find(f.Number); x != nil {
			x.ack(n)
		}
	default:
		return ac.startFeed(f)
	}
	return nil
}

func (ac *agentConn) startFeed(f protocol.Frame) error {
	var q protocol.FeedQuery
	if err := wire.Unmarshal(f.Body, &q); err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ac.ctx)
	x := &feedSender{number: f.Number, cancel: cancel, acked: notify.NewSignal()}
	answer := func(err error) {
		ac.respond(f.Number, 100, func() any {
			return &protocol.ClockResponse{Err: protocol.EncodeError(err), Now: ac.feeds.now()}
		})
	}
	if !ac.feeds.add(f.Number, x) {
		cancel()
		answer(fmt.Errorf("%w: change feed limit reached for this agent (%d)", tiers.ErrUnavailable,
			maxFeeds))
		return nil
	}

	// Opening the feed may block, for example while a relay loads the subtree.
	ac.work.Go(func() {
		defer cancel()
		source, err := ac.openFeed(&q)
		if err != nil {
			ac.feeds.remove(f.Number)
			answer(err)
			return
		}
		defer source.Close()
		x.source.Store(&source)

		// The agent discards batches that precede the response.
		answer(nil)
		err = ac.streamFeed(ctx, f.Number, x, source)
		if ac.feeds.remove(f.Number) != nil && ctx.Err() == nil { // unless the agent closed it
			ac.link.Send(protocol.Message{Kind: protocol.KindFeedEnded, Number: f.Number, Size: 100,
				Body: protocol.Values(new(protocol.EncodeError(err)))})
		}
	})
	return nil
}

func (ac *agentConn) openFeed(q *protocol.FeedQuery) (tiers.Feed, error) {
	if ac.cfg.Feeder == nil {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: fmt.Errorf(
			"%w: this member does not serve change feeds", tiers.ErrUnavailable)}
	}
	who, _, err := ac.auth.callers(q.Caller)
	if err != nil {
		return nil, err
	}
	return ac.cfg.Feeder.Feed(tiers.FeedQuery{
		Path: q.Path, Caller: who, From: q.From, Have: protocol.DecodeDigest(q.Have),
	})
}

// streamFeed sends the batches of source until it ends, and returns the cause.
func (ac *agentConn) streamFeed(
	ctx context.Context, number uint64, x *feedSender, source tiers.Feed,
) error {
	complete := false // the previous batch completed an update
	for {
		if err := x.wait(ctx); err != nil {
			return err
		}
		b, err := source.Next(ctx)
		if err != nil {
			return err
		}

		queue := &ac.feeds.loads
		if complete && b.Complete {
			queue = &ac.feeds.updates
		}
		body, err := queue.admit(ctx, b)
		if err != nil {
			return err
		}
		x.unacked.Add(int64(len(body)))
		m := protocol.Message{
			Kind: protocol.KindBatch, Number: number, Size: len(body), Encoded: body,
			Body: func() []any {
				queue.release(len(body))
				if !b.Complete {
					return nil
				}
				return []any{ac.feeds.toFeedClock(b.Fresh)}
			},
		}
		// idle feeds send keepalives together, so batch them into one write
		if complete && protocol.IsQuiet(b) && !x.reportDue.Swap(false) {
			ac.server.flusher.Send(ac.link, m)
		} else {
			ac.link.SendInline(m)
		}
		complete = b.Complete
	}
}

// unchangedPause is the pause after a KindUnchanged for each open feed. It limits the cost of an
// agent with many feeds.
const unchangedPause = time.Millisecond

// reportUnchanged lists the feeds that have not changed, if the agent has received an event since
// the last list. The list shares a write with the response to the read that follows the event. The
// agent would otherwise request a progress report for each feed, which costs a third as much as the
// event and the read together.
func (ac *agentConn) reportUnchanged() {
	s := &ac.feeds
	if !s.eventSent.Load() || time.Now().Before(s.nextUnchanged) {
		return
	}
	s.eventSent.Store(false)
	open := make([]*feedSender, 0, 16)
	s.mu.Lock()
	for _, x := range s.open {
		open = append(open, x)
	}
	s.mu.Unlock() // it must not be held while waiting for a feed
	s.nextUnchanged = time.Now().Add(time.Duration(len(open)) * unchangedPause)
	var all protocol.UnchangedFeeds
	for _, x := range open {
		if since, through := feed.Unchanged(x.feed()); since != through {
			all = append(all, protocol.Unchanged{
				Feed: x.number, SinceZxid: int64(since.Zxid), Zxid: int64(through.Zxid),
				SinceSeq: uint64(since.Seq), Seq: uint64(through.Seq),
			})
		}
	}
	if len(all) > 0 {
		ac.link.SendWithNext(protocol.Message{
			Kind: protocol.KindUnchanged, Size: 32 * len(all), Record: &all,
		})
	}
}

// feed returns the source of the batches, or nil if it is not open yet.
func (x *feedSender) feed() tiers.Feed {
	if source := x.source.Load(); source != nil {
		return *source
	}
	return nil
}

func (x *feedSender) requestProgress() {
	x.reportDue.Store(true)
	feed.RequestProgress(x.feed())
}

func (x *feedSender) ack(n int) {
	x.unacked.Add(-int64(n))
	x.acked.Set()
}

// wait blocks until the feed's flow control window has capacity or ctx is done.
func (x *feedSender) wait(ctx context.Context) error {
	for x.unacked.Load() >= protocol.FeedWindow {
		select {
		case <-x.acked:
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		}
	}
	return nil
}

// maxQueuedBatches is the size at which a batchQueue is full. It must keep the link's writer busy,
// and be far below the size at which the link is full.
const maxQueuedBatches = 4 << 20

// batchQueue limits the feed batches that wait for a link's writer. It is safe for concurrent use.
//
// Each feed has its own window, so hundreds of loading feeds would together exceed the link's hard
// limit, and would do so again on the next connection. They therefore take turns in the order of
// their arrival, and wait while the queue is full. They do not wait for the link's [pause] instead:
// requests can keep the link full indefinitely, and would starve them. With a share of their own,
// feeds and requests both progress.
//
// A connection has a second queue for the updates that fit in one batch, so that a loaded cache
// does not wait for a turn of every loading feed. A feed waits with one batch at a time, which
// keeps its order. The batch keeps its own Fresh time, so the agent counts the wait as staleness.
type batchQueue struct {
	// turn has capacity 1. It holds a value while a feed adds a batch, or the queue is full.
	turn chan struct{}
	size atomic.Int64 // of the admitted batches that have not been released
}

// admit waits for capacity, and returns the encoding of b, whose size the caller must release. It
// encodes b last, so that a waiting feed has no copy of the tree's values.
func (q *batchQueue) admit(ctx context.Context, b *tiers.Batch) ([]byte, error) {
	select {
	case q.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctxerr.Of(ctx)
	}
	body := b.Encoded(protocol.EncodeBatch)
	if q.size.Add(int64(len(body))) < maxQueuedBatches {
		<-q.turn
	}
	return body, nil
}

// release removes a batch that the link's writer has reached. It does not block.
func (q *batchQueue) release(size int) {
	left := q.size.Add(-int64(size))
	if left < maxQueuedBatches && left+int64(size) >= maxQueuedBatches {
		<-q.turn
	}
}
