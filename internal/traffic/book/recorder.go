package book

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/internal/traffic/batch"
	"github.com/strata-coord/strata/internal/traffic/pace"
	"github.com/strata-coord/strata/traffic"
)

const (
	// Longest is how far back a [Recorder] keeps request statistics.
	Longest = time.Hour

	// turnTime is how long a busy server records every request of one subset of its connections,
	// before it moves on to the next subset.
	turnTime = 10 * time.Second
	// maxFullRecords limits how many requests are recorded beyond the random sample during each
	// turnTime. A rotating subset of connections has every request recorded, so without this limit
	// one busy connection could cause any amount of work.
	maxFullRecords = 20_000
	// maxQueuedMultiBytes is the memory that multis of equal size can take in a Follower's channel.
	maxQueuedMultiBytes = 4 << 20
)

var _ traffic.Sink = (*Recorder)(nil)

// Recorder is a traffic.Sink that keeps the last hour of request statistics for a running server.
// It uses a few megabytes at most, and samples requests to keep its CPU cost roughly constant. Its
// methods may be called concurrently.
type Recorder struct {
	pace        pace.Sampler  // samples the requests that are aggregated
	turn        atomic.Uint32 // selects the connections that are recorded in full
	fullRecords atomic.Int64  // requests recorded in full during this turn
	followers   atomic.Int32

	mu     sync.Mutex // guards the fields below
	levels []level    // ordered from the finest and most recent to the coarsest
	all    map[*Follower]struct{}
	totals totals
	// rollUps counts the times that statistics have moved from one Book to another.
	rollUps uint64
	// pending holds the samples that levels does not include yet.
	pending batch.Buffer[sample]
}

// sample is a sampled request or watch event. The other of the two is zero.
type sample struct {
	at      time.Time // when it was recorded
	request traffic.Request
	event   traffic.Event
}

// level stores request statistics at one time resolution, as a ring of equal intervals. Intervals
// that age out are merged into the next coarser level.
type level struct {
	length time.Duration // duration of a slice, in whole seconds
	rows   int           // maximum rows in each table of a slice
	slices []slice       // ring buffer, with one extra slice for the incomplete current one
}

// slice holds the statistics of one time interval.
type slice struct {
	begin time.Time
	book  *Book // nil if the interval had no requests
}

// reach returns how far back the statistics at this time resolution go.
func (l *level) reach() time.Duration { return l.length * time.Duration(len(l.slices)-1) }

// at returns the ring slot for time t and the start of the interval that contains t.
func (l *level) at(t time.Time) (place *slice, begin time.Time) {
	n := t.Unix() / int64(l.length/time.Second) % int64(len(l.slices))
	return &l.slices[n], t.Truncate(l.length)
}

// NewRecorder returns an empty Recorder.
func NewRecorder() *Recorder {
	return &Recorder{all: make(map[*Follower]struct{}), totals: make(totals), levels: []level{
		{2 * time.Second, 128, make([]slice, 6)},
		{10 * time.Second, 128, make([]slice, 7)},
		{2 * time.Minute, 128, make([]slice, 6)},
		{10 * time.Minute, 256, make([]slice, 7)},
	}}
}

// Sample implements traffic.Sink. It decides whether to record a request, and takes a few
// nanoseconds. Under load it selects a random fraction of the requests. So that access patterns can
// still be detected, it also selects all requests of the same fraction of the connections, rotating
// every ten seconds.
func (r *Recorder) Sample(of uint32) (weight int, whole, wanted bool) {
	n := r.pace.Every()
	if n == 1 {
		return 1, true, true
	}
	weight = r.pace.Next()
	whole = (of^r.turn.Load())&(n-1) == 0 && r.fullRecords.Load() < maxFullRecords && r.fullRecords.Add(1) > 0
	return weight, whole, whole || weight > 0 || r.followers.Load() > 0
}

// Record counts a sampled request and passes it to the subscribers; see [Recorder.Follow]. It does
// not retain x.
func (r *Recorder) Record(x *traffic.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for f := range r.all {
		f.offer(x)
	}
	if x.For == 0 {
		return
	}
	r.totals.add(x)
	r.enqueue(sample{at: r.noteSample(), request: clip.Request(x)}, len(x.Path)+len(x.Identity)+len(x.Tag))
}

// RecordEvent counts a sampled watch event.
func (r *Recorder) RecordEvent(e *traffic.Event) {
	if e.For == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.enqueue(sample{at: r.noteSample(), event: *e}, len(e.Path))
}

// enqueue buffers a sample whose strings have the given length. The caller must hold mu.
func (r *Recorder) enqueue(s sample, bytes int) {
	if r.pending.Add(s, bytes) {
		r.pending.Flush(r.count)
	}
}

// count adds s to the statistics. The caller must hold mu.
func (r *Recorder) count(s *sample) {
	if b := r.book(s.at); s.request.For != 0 {
		b.addClipped(&s.request)
	} else {
		b.AddEvent(&s.event)
	}
}

// RecordLeft implements traffic.Sink. It does nothing, because a Recorder does not count
// disconnects.
func (r *Recorder) RecordLeft(*traffic.Left) {}

// noteSample adjusts the sampling rate after a request was sampled, rotates the connections that
// are recorded in full, and returns the current time.
func (r *Recorder) noteSample() time.Time {
	now := time.Now()
	if r.pace.Chose(now) {
		turn := uint32(now.Unix() / int64(turnTime/time.Second))
		if r.turn.Swap(turn) != turn {
			r.fullRecords.Store(0)
		}
	}
	return now
}

// book returns the statistics of the current time interval. The caller must hold mu.
func (r *Recorder) book(now time.Time) *Book {
	if s, begin := r.levels[0].at(now); !s.begin.Equal(begin) {
		r.expireSlices(now)
	}
	return r.bookAt(0, now)
}

// bookAt returns the statistics of the interval that contains time t at one resolution, creating
// them if necessary. The caller must hold mu.
func (r *Recorder) bookAt(level int, t time.Time) *Book {
	l := &r.levels[level]
	s, begin := l.at(t)
	if !s.begin.Equal(begin) {
		r.rollUp(level, s)
		*s = slice{begin, newBook(capacity{rows: l.rows, counted: 1024})}
	}
	return s.book
}

// rollUp merges the statistics of one time interval into the next coarser resolution, and clears
// the interval. The caller must hold mu.
func (r *Recorder) rollUp(level int, s *slice) {
	if s.book != nil && level+1 < len(r.levels) {
		r.bookAt(level+1, s.begin).merge(s.book)
		r.rollUps++
	}
	*s = slice{}
}

// expireSlices moves the statistics of intervals that have become too old to the next coarser
// resolution. The caller must hold mu.
func (r *Recorder) expireSlices(now time.Time) {
	for i := range r.levels {
		l := &r.levels[i]
		for j := range l.slices {
			if s := &l.slices[j]; s.book != nil && now.Sub(s.begin) >= l.reach()+l.length {
				r.rollUp(i, s)
			}
		}
	}
}

// Report summarizes the requests of the given recent period. Statistics are kept in fixed
// intervals, so the result may cover up to 20% more time for periods of 10s, 1m, 10m and 1h. See
// [Book.Report].
func (r *Recorder) Report(last time.Duration, rows int) *Report {
	return r.recent(last, reportCapacity()).Report(rows)
}

// recent returns a new Book with the statistics of the given recent period.
//
// Merging takes milliseconds, so it is first tried without mu, which requests need. If a roll-up
// happens meanwhile, an interval may have been counted twice, and the merge is repeated with mu.
func (r *Recorder) recent(last time.Duration, c capacity) *Book {
	mergeAll := func(books []*Book) *Book {
		all := newBook(c)
		for _, b := range books {
			all.merge(b)
		}
		return all
	}
	r.mu.Lock()
	books := r.recentBooks(last)
	rollUps := r.rollUps
	r.mu.Unlock()
	all := mergeAll(books)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rollUps != rollUps {
		all = mergeAll(r.recentBooks(last))
	}
	return all
}

// recentBooks returns the intervals that cover the given recent period. The caller must hold mu.
func (r *Recorder) recentBooks(last time.Duration) (books []*Book) {
	r.pending.Flush(r.count)
	now := time.Now()
	r.expireSlices(now)
	for i := range r.levels {
		l := &r.levels[i]
		for _, s := range l.slices {
			if s.book != nil && now.Sub(s.begin) < min(last, l.reach())+l.length {
				books = append(books, s.book)
			}
		}
		if last <= l.reach() {
			break
		}
	}
	return books
}

// Follower is a subscription to individual requests. See [Recorder.Follow].
type Follower struct {
	// C delivers the matching requests in the order in which they completed. Their paths,
	// identities and tags are truncated to 1 KiB.
	C <-chan traffic.Request

	c       chan traffic.Request
	wants   func(*traffic.Request) bool
	dropped atomic.Int64
	r       *Recorder
}

// Follow subscribes to the requests that match a filter function, until the Follower is closed. The
// filter must return quickly and must not retain its argument.
func (r *Recorder) Follow(wants func(*traffic.Request) bool) *Follower {
	c := make(chan traffic.Request, 4096)
	f := &Follower{C: c, c: c, wants: wants, r: r}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all[f] = struct{}{}
	r.followers.Add(1)
	return f
}

// offer delivers a matching request, or drops it if the subscriber is too far behind.
func (f *Follower) offer(x *traffic.Request) {
	if !f.wants(x) {
		return
	}
	// A dry run of a limit needs all paths of a multi, so large multis get a shorter queue instead.
	if len(f.c)*multiBytes(x.Multi) > maxQueuedMultiBytes {
		f.dropped.Add(1)
		return
	}

	kept := clip.Request(x)
	kept.Multi = x.Multi
	select {
	case f.c <- kept:
	default:
		f.dropped.Add(1)
	}
}

// multiBytes returns the memory of the paths of m, which may be nil.
func multiBytes(m *traffic.Multi) (n int) {
	if m == nil {
		return 0
	}
	const stringHeader = 16
	for _, path := range m.Paths {
		n += stringHeader + len(path)
	}
	return n
}

// Dropped returns the number of requests that were discarded because the subscriber's channel was
// full.
func (f *Follower) Dropped() int64 { return f.dropped.Load() }

// Close ends the subscription. It does not close the channel C.
func (f *Follower) Close() {
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	if _, there := f.r.all[f]; there {
		delete(f.r.all, f)
		f.r.followers.Add(-1)
	}
}
