package agentclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	feeds "github.com/strata-coord/strata/internal/store/feed"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// clockInterval is how often a client with feeds samples the peer's clock. This also detects a dead
// peer.
const clockInterval = 5 * time.Second

// feedTable holds the feeds from one peer: the current member, or a relay.
type feedTable struct {
	clock     *sleepclock.Clock
	relayLink *protocol.Link // immutable; nil for the member's feeds
	// relayRoutes holds the routes of a relay, which can learn of a change before or after this
	// client. Only the goroutine that reads relayLink uses it.
	relayRoutes []route
	// noQuorum is set if the member from which the relay gets its data has no quorum.
	noQuorum atomic.Bool
	// otherMember is set once the relay has proved to use another member than this client.
	otherMember atomic.Bool
	// progressRequests counts the requests for progress reports, for Client.monitor.
	progressRequests atomic.Uint64
	instance         atomic.Uint64 // the member's Welcome.Instance; 0 for a relay

	mu   sync.Mutex
	open map[uint64]*feed // by request number; guarded by mu
	// sent and now are one sample of the peer's clock: the local time at which a request was sent,
	// and the peer's time in the response. The local time includes periods in which this host was
	// suspended. Guarded by mu.
	sent time.Time
	now  int64
}

func (s *feedTable) init() { s.clock, s.open = sleepclock.System(), make(map[uint64]*feed) }

// feedSet holds the feeds that have not ended, including those that no peer has accepted yet.
type feedSet struct {
	mu  sync.Mutex
	all map[*feed]struct{} // guarded by mu
}

func (s *feedSet) add(f *feed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[*feed]struct{})
	}
	s.all[f] = struct{}{}
}

func (s *feedSet) remove(f *feed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, f)
}

var errRerouted = fmt.Errorf("%w: a route change has switched the subtree to another tier",
	tiers.ErrUnavailable)

// reroute ends the feeds whose subtrees have switched to another tree.
func (s *feedSet) reroute(change routeChange) {
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.all))
	s.mu.Unlock()
	for _, f := range all {
		if change.switchesSubtree(f.path) {
			f.cancel(errRerouted)
		}
	}
}

// feed implements [tiers.Feed] over a connection.
type feed struct {
	c    *Client
	path string
	more notify.Signal // signals a new frame or the end; capacity 1

	mu        sync.Mutex
	source    *feedTable         // the peer's table; set once the request is answered
	instance  uint64             // source.instance at that time
	number    uint64             // request number; 0 until it is answered. Guarded by mu
	queue     []protocol.Frame   // guarded by mu
	err       error              // why the feed ended; guarded by mu
	unchanged protocol.Unchanged // the member's latest report; guarded by mu
	unacked   int                // bytes consumed and not acknowledged; owned by Next

	barrier feedBarrier  // owned by Next
	held    *tiers.Batch // a complete batch that is waiting at the barrier; owned by Next
	// mismatchSince is since when the batches have come from another member, or zero. Next owns it.
	mismatchSince time.Time
}

var (
	_ feeds.ProgressRequester = (*feed)(nil)
	_ feeds.UnchangedReporter = (*feed)(nil)
)

// Feed implements [tiers.Feeder]. It opens a stream of changes to a subtree, from the relay if that
// has the whole subtree cached, and otherwise from the member. The stream ends when its connection
// is lost, or the subtree switches to another tree. While the client is disconnected, it starts
// with the next connection.
func (c *Client) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f := &feed{c: c, path: q.Path, more: notify.NewSignal()}
	f.barrier.update = len(q.From) > 0
	c.liveFeeds.add(f)
	f.request(&protocol.FeedQuery{
		Path: q.Path, Caller: protocol.EncodeIdentities(q.Caller), From: q.From,
		Have: protocol.EncodeDigest(q.Have),
	}, !HasDigests(q.Caller) && c.relayMayFeed(q.Path))
	return f, nil
}

// register adds the feed to the table of the peer that accepted it.
func (f *feed) register(s *feedTable, number uint64) {
	f.mu.Lock()
	over := f.err != nil
	f.source, f.instance, f.number = s, s.instance.Load(), number
	f.mu.Unlock()
	if over {
		f.c.rpc.sendTo(s, protocol.Message{Kind: protocol.KindFeedClose, Number: number})
		return
	}
	s.mu.Lock()
	s.open[number] = f
	s.mu.Unlock()
}

// end terminates the feed with the given cause, unless it has already ended. It returns the feed's
// request number if the peer may still be sending, and 0 otherwise.
func (f *feed) end(why error) (number uint64) {
	f.c.liveFeeds.remove(f)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return 0
	}
	f.err = why
	f.more.Set()
	return f.number
}

// Close ends the feed.
func (f *feed) Close() { f.cancel(tiers.ErrClosed) }

// cancel ends the feed here and at its peer.
func (f *feed) cancel(cause error) {
	number := f.end(&tiers.OpError{Op: "feed", Path: f.path, Err: cause})
	if number == 0 {
		return
	}
	f.source.remove(number)
	f.c.rpc.sendTo(f.source, protocol.Message{Kind: protocol.KindFeedClose, Number: number})
}

func (s *feedTable) remove(number uint64) *feed {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.open[number]
	delete(s.open, number)
	return f
}

// Next waits for the next batch.
func (f *feed) Next(ctx context.Context) (*tiers.Batch, error) {
	if f.held == nil {
		b, err := f.receive(ctx)
		if err != nil {
			return nil, err
		}
		if err := f.locate(b); err != nil {
			f.Close()
			return nil, err
		}
		f.barrier.add(f.path, b)
		if !b.Complete {
			return b, nil
		}
		f.held = b
	}
	if err := f.barrier.wait(ctx, f); err != nil {
		return nil, err
	}
	b := f.held
	f.held = nil
	return b, nil
}

// RequestProgress requests a batch with the feed's current position from the peer.
func (f *feed) RequestProgress() {
	f.mu.Lock()
	source, number, ended := f.source, f.number, f.err != nil
	f.mu.Unlock()
	if number != 0 && !ended {
		source.progressRequests.Add(1)
		f.c.rpc.sendTo(source, protocol.Message{Kind: protocol.KindFeedProgress, Number: number})
	}
}

// Unchanged returns the positions between which the member last reported the subtree unchanged.
func (f *feed) Unchanged() (since, through tiers.Progress) {
	f.mu.Lock()
	u, instance := f.unchanged, f.instance
	f.mu.Unlock()
	if u.Feed == 0 {
		return since, through
	}
	at := func(zxid int64, seq uint64) tiers.Progress {
		p := tiers.Progress{Zxid: tiers.Zxid(zxid), Instance: instance, MemberSeq: tiers.Seq(seq)}
		f.c.watches.seq.convertProgress(&p)
		return p
	}
	return at(u.SinceZxid, u.SinceSeq), at(u.Zxid, u.Seq)
}

// recordUnchanged stores the reports of a protocol.KindUnchanged frame. It does not wake the feeds,
// because the cache needs a report only if it lags.
func (s *feedTable) recordUnchanged(body []byte) error {
	var all protocol.UnchangedFeeds
	dec := wire.Decoder(body)
	all.Code(&dec)
	if dec.Err() != nil {
		return fmt.Errorf("decode a list of unchanged feeds: %w", dec.Err())
	}
	for _, u := range all {
		s.mu.Lock()
		f := s.open[u.Feed]
		s.mu.Unlock()
		if f != nil {
			f.mu.Lock()
			f.unchanged = u
			f.mu.Unlock()
		}
	}
	return nil
}

// relayCatchUp is how long a relay's cache may take to switch to this client's member.
const relayCatchUp = 2 * time.Second

var errOtherMember = fmt.Errorf("%w: the relay caches the replica of another member than the agent's", tiers.ErrUnavailable)

// locate converts the position of a batch to the client's numbering.
//
// The replica of another member cannot be ordered with this member's events. If a watcher needs
// that order, locate marks such a batch as incomplete, so that the cache applies it only together
// with a later one. After relayCatchUp it fails, and the next feed comes from the member.
func (f *feed) locate(b *tiers.Batch) error {
	if !b.Complete {
		return nil
	}
	if f.source.relayLink == nil {
		b.Progress.Instance = f.instance
	}
	otherMember := f.c.watches.seq.convertProgress(&b.Progress)
	switch {
	case !otherMember || f.c.watches.ordered.Load() == 0 || f.c.FeedsOnly():
		f.mismatchSince = time.Time{}
		return nil
	case f.mismatchSince.IsZero():
		f.mismatchSince = time.Now()
	case time.Since(f.mismatchSince) > relayCatchUp:
		f.source.otherMember.Store(true)
		return &tiers.OpError{Op: "feed", Path: f.path, Err: errOtherMember}
	}
	b.Complete = false
	return nil
}

// relayMayFeed reports whether a relay's cache of path can be ordered with the member's events.
func (c *Client) relayMayFeed(path string) bool {
	c.rpc.mu.Lock()
	relay := c.rpc.relay
	c.rpc.mu.Unlock()
	return relay == nil || !relay.otherMember.Load() || c.Contract(path).ReplicatedZxids
}

// agreesWithRelay reports whether the relay and this client store the subtree at path in the same
// tree. It runs in the goroutine that reads the relay's connection.
func (c *Client) agreesWithRelay(relay *feedTable, path string) bool {
	return !routeChange{relay.relayRoutes, c.routes.known()}.switchesSubtree(path)
}

// receive waits for the next batch from the connection.
func (f *feed) receive(ctx context.Context) (*tiers.Batch, error) {
	for {
		f.mu.Lock()
		err := f.err
		var next *protocol.Frame
		if len(f.queue) > 0 && err == nil {
			next = &f.queue[0]
			f.queue = f.queue[1:]
		}
		f.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case next != nil:
			return f.decode(next)
		}
		select {
		case <-f.more:
		case <-ctx.Done():
			return nil, ctxerr.Of(ctx)
		}
	}
}

// decode decodes a batch, and acknowledges consumed bytes before the sender's window fills.
func (f *feed) decode(x *protocol.Frame) (*tiers.Batch, error) {
	var got protocol.Batch
	var fresh int64
	if err := wire.UnmarshalKept(x.Body, &got, &fresh); err != nil {
		f.Close()
		return nil, &tiers.OpError{Op: "feed", Path: f.path, Err: err}
	}
	f.unacked += len(x.Body)
	if f.unacked > protocol.FeedWindow/4 {
		n := f.unacked
		f.c.rpc.sendTo(f.source, protocol.Message{
			Kind: protocol.KindFeedAck, Number: x.Number, Urgent: true,
			Body: protocol.Values(n),
		})
		f.unacked = 0
	}
	b := got.Decode()
	if b.Complete {
		b.Fresh = f.source.toLocalTime(fresh)
	}
	return b, nil
}

// recordClock records a sample of the peer's clock, for converting its timestamps: the local time
// at which a request was sent, and the peer's time in the response.
func (s *feedTable) recordClock(sent time.Time, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent, s.now = sent.Add(s.clock.Slept()), now
}

// toLocalTime converts a peer timestamp to local time. It errs early, allowing for 0.1% clock
// drift.
func (s *feedTable) toLocalTime(theirs int64) time.Time {
	s.mu.Lock()
	since := time.Duration(theirs - s.now)
	at := s.sent.Add(since - since.Abs()/1000)
	s.mu.Unlock()
	now := time.Now()
	if at = at.Add(-s.clock.Slept()); at.After(now) {
		return now
	}
	return at
}

// handleFrame delivers a batch, or the end of a feed.
func (s *feedTable) handleFrame(x protocol.Frame) error {
	if x.Kind == protocol.KindFeedEnded {
		var why protocol.Failure
		if err := wire.Unmarshal(x.Body, &why); err != nil {
			return err
		}
		if f := s.remove(x.Number); f != nil {
			f.end(why.Decode())
		}
		return nil
	}
	s.mu.Lock()
	f := s.open[x.Number]
	s.mu.Unlock()
	if f == nil {
		return nil // the feed was closed
	}
	f.mu.Lock()
	f.queue = append(f.queue, x)
	f.mu.Unlock()
	f.more.Set()
	return nil
}

// failAll ends all feeds after their connection is lost.
func (s *feedTable) failAll() {
	s.mu.Lock()
	open := s.open
	s.open = make(map[uint64]*feed)
	s.mu.Unlock()
	for _, f := range open {
		f.end(&tiers.OpError{Op: "feed", Path: f.path, Err: errConnLost})
	}
}

// syncClock samples the peer's clock until l closes, while l has feeds or outstanding requests. It
// closes l if the peer does not respond, unless a transfer is making progress. In a busy
// process, one response can wait long, so nothing at all must have arrived during two requests.
func (s *feedTable) syncClock(c *Client, l *protocol.Link) {
	every := time.NewTicker(clockInterval)
	defer every.Stop()
	var previous, latest uint64 // l.Arrivals at the last two requests
	for {
		select {
		case <-every.C:
		case <-l.Done():
			return
		}
		s.mu.Lock()
		feeds := len(s.open)
		s.mu.Unlock()
		if feeds == 0 && !c.rpc.hasCallsOn(l) {
			continue
		}
		sent, progress := time.Now(), l.Progress()
		var b protocol.ClockResponse
		previous, latest = latest, l.Arrivals()
		c.delay.sample(&c.work)
		ctx, cancel := context.WithTimeout(c.ctx, clockInterval)
		_, err := c.rpc.roundTrip(ctx, l, protocol.KindClock, nil, &b)
		cancel()
		switch {
		case errors.Is(err, context.DeadlineExceeded) && l.Progress() == progress:
			if c.delay.allowance() <= pingIntervals*pingInterval || l.Arrivals() == previous {
				l.Fail(errSilent)
			}
		case err == nil && b.Err.Decode() == nil:
			s.recordClock(sent, b.Now)
		}
	}
}

// HasDigests reports whether caller contains digest credentials, which must never be sent to a
// relay.
func HasDigests(caller []tiers.Identity) bool {
	return slices.ContainsFunc(caller, func(who tiers.Identity) bool {
		return who.Scheme == "digest"
	})
}

// request sends the request that opens the feed, without waiting for the response. If shared is set
// and a relay is connected, the request goes to the relay, and is sent again to the member if the
// relay rejects it. Otherwise it goes directly to the member. On success, the feed is registered to
// receive batches; on failure, it ends with the error.
func (f *feed) request(q *protocol.FeedQuery, shared bool) {
	x := &call{kind: protocol.KindFeed, urgent: true, relayable: shared, record: q}
	x.done = func(body []byte, err error) {
		var b protocol.ClockResponse
		err = decodeBody(body, err, &b)
		s := f.c.rpc.feedTableFor(x)
		if refused := b.Err.Decode(); err == nil && refused != nil {
			if s.relayLink != nil { // the relay lacks part of the subtree
				f.request(q, false)
				return
			}
			err = refused
		}
		if err != nil {
			f.end(err)
			return
		}
		if s.relayLink != nil && !f.c.agreesWithRelay(s, f.path) {
			// The route update that is still due ends this feed, and the next one uses the relay.
			f.c.rpc.sendTo(s, protocol.Message{Kind: protocol.KindFeedClose, Number: x.number})
			f.request(q, false)
			return
		}
		s.recordClock(x.sent, b.Now)
		f.register(s, x.number)
	}
	f.c.rpc.start(x)
}
