package advice

import (
	"fmt"
	"math"
	"math/bits"
	"time"

	"github.com/strata-coord/strata/traffic"
)

const (
	// manyChildren is the number of children that a znode needs before a client is reported for
	// repeatedly reading all of them.
	manyChildren = 20
	// A client that reads every child of a znode is reported once it has done so this many times,
	// or earlier if that took manyReads requests in total.
	rounds, manyReads = 3, 200
	// blindFor is how long a client may continue after a failed ephemeral create before it is
	// reported for not checking the znode's owner.
	blindFor = 5 * time.Second
	// A connection storm is reported if stormConnections clients connect within stormTime.
	stormConnections, stormTime = 100, 10 * time.Second
	// A lock is reported as contended only if more than fewClients clients compete for it. At most
	// maxClients are tracked per lock.
	fewClients, maxClients = 4, 64
)

// series counts the repetitions of an event. A pause of more than a minute restarts the count.
type series struct {
	count       int64
	first, last time.Time
	lastSampled time.Time // time of the latest sampled occurrence, which is not counted
}

// lastSeen returns when the repeated event last occurred, including occurrences that were seen only
// in a sample and therefore not counted.
func (s *series) lastSeen() time.Time {
	if s.lastSampled.After(s.last) {
		return s.lastSampled
	}
	return s.last
}

func (s *series) add(at time.Time) {
	if s.count == 0 || at.Sub(s.last) > time.Minute {
		*s = series{first: at}
	}
	s.count, s.last = s.count+1, at
}

func (s *series) isPattern() bool {
	return s.count >= minRepeats && s.last.Sub(s.first) <= time.Duration(s.count)*maxMeanInterval
}

// text describes how often an event occurred, such as "40 times in 10s". Its argument is when
// requests were last sampled; if that overlaps the events, the count is given as a lower bound.
func (s *series) text(partly time.Time) string {
	text := formatCount(s.count, partly.After(s.first))
	if s.count > 1 {
		text += " in " + formatDuration(s.last.Sub(s.first))
	}
	return text
}

// formatCount returns "once" or "n times". If the count is only a lower bound, it adds "at least".
func formatCount(n int64, lowerBound bool) string {
	text := "once"
	if n > 1 {
		text = fmt.Sprintf("%d times", n)
	}
	if lowerBound {
		return "at least " + text
	}
	return text
}

// listing detects a session that repeatedly reads every child of a znode. It counts rounds, each of
// which is one listing of the children and the reads that follow.
type listing struct {
	last    time.Time // when a child was last read
	now     int       // child reads in the current round
	seen    [4]uint64 // hash bitmap of the children read in the current round
	size    int       // the most common number of children per round, or 0 if unknown
	lead    int       // the margin of size in the majority vote, up to maxLead
	rounds  int64
	reading int64 // total requests in all rounds
}

// maxLead caps the vote count of the current estimate of a znode's number of children (see
// listing.vote), so that an outdated estimate is dropped after this many listings that disagree.
const maxLead = 3

func (l *listing) read(child uint64, at time.Time) {
	if at.Sub(l.last) > time.Minute {
		l.now, l.seen = 0, [4]uint64{}
	}
	l.now, l.last = l.now+1, at
	l.seen[child>>6&3] |= 1 << (child & 63)
}

// endRound finishes one listing of a znode's children and the reads that followed it. It counts
// them as a read of all children if enough distinct children were read.
func (l *listing) endRound() {
	if n := l.children(); n >= manyChildren {
		l.rounds++
		l.reading += int64(l.now) + 1
		if n != l.now { // n is only an estimate, so do not report it
			n = 0
		}
		l.vote(n)
	}
	l.now, l.seen = 0, [4]uint64{}
}

// vote updates the estimate of a znode's number of children, by a majority vote over the numbers
// read after each listing. Voting filters out counts that are too low because some requests were
// not recorded.
func (l *listing) vote(size int) {
	switch {
	case l.lead == 0:
		l.size, l.lead = size, 1
	case l.size == size:
		l.lead = min(l.lead+1, maxLead)
	default:
		l.lead--
	}
}

// merge adds the counts of another session in which the same client read all children of the znode.
func (l *listing) merge(o *listing) {
	if o.lead > l.lead || o.lead == l.lead && o.size > l.size {
		l.size, l.lead = o.size, o.lead
	}
	l.rounds += o.rounds
	l.reading += o.reading
	if o.last.After(l.last) {
		l.last = o.last
	}
}

// children estimates how many distinct children were read since the last listing, so that rereading
// a few children is not mistaken for reading all of them.
func (l *listing) children() int {
	missing := 0
	for _, word := range l.seen {
		missing += 64 - bits.OnesCount64(word)
	}
	if missing == 0 { // the bitmap is saturated: about a thousand children or more
		return l.now
	}
	size := float64(64 * len(l.seen))
	if different := size * math.Log(size/float64(missing)); different < float64(l.now)/1.5 {
		return int(different)
	}
	return l.now
}

// writeStats tracks the writes to one path, to detect those that leave the value unchanged.
type writeStats struct {
	value        uint64
	client       clientKey
	writes, idle int64
	last         time.Time // time of the last write that changed nothing
}

func (w *writeStats) add(client clientKey, r *traffic.Request) {
	w.writes++
	if r.Value != 0 && r.Value == w.value {
		w.idle, w.client, w.last = w.idle+1, client, r.At
	}
	w.value = r.Value
}

// transferStats tracks one client's large requests or responses for one path.
type transferStats struct {
	series
	bytes  int   // size of the largest transfer
	total  int64 // total bytes in the series
	writes int64 // number of writes in the series
}

func (s *transferStats) add(r *traffic.Request) {
	s.series.add(r.At)
	if s.count == 1 {
		s.total, s.writes = 0, 0
	}
	if r.In > r.Out {
		s.writes++
	}
	bytes := max(r.In, r.Out)
	s.bytes, s.total = max(s.bytes, bytes), s.total+int64(bytes)
}

// verb describes whether the client reads the value, writes it or both.
func (s *transferStats) verb() string {
	switch s.writes {
	case 0:
		return "reads"
	case s.count:
		return "writes"
	}
	return "reads and writes"
}

// text describes how often a client sent or received a large payload, and the total size.
func (s *transferStats) text(partly time.Time) string {
	text := s.series.text(partly)
	switch {
	case s.count == 1:
	case s.total < 10<<20:
		text += fmt.Sprintf(", %d KiB in total", s.total>>10)
	default:
		text += fmt.Sprintf(", %d MiB in total", s.total>>20)
	}
	return text
}

// connectStats tracks the connections and abandoned sessions of one client.
type connectStats struct {
	all    series
	opened series // connections that opened a new session
	left   series // sessions that the client left open and did not resume
}

func (c *connectStats) recordConnect(r *traffic.Request) {
	c.all.add(r.At)
	if r.Op == traffic.OpConnect {
		c.opened.add(r.At)
	} else if c.left.count > 0 {
		c.left.count--
	}
}

// startTime is the window in which a burst of connections is attributed to several applications
// starting on one host, rather than to a reconnect loop.
const startTime = 2 * time.Second

// isPattern reports whether the client reconnects often enough to be reported.
func (c *connectStats) isPattern() bool {
	return c.all.isPattern() && c.all.last.Sub(c.all.first) >= startTime
}

// undoConnect removes a connection from the counts of its host address, once its client tag has
// shown which application on that host it should be counted for.
func (c *connectStats) undoConnect(r *traffic.Request) {
	c.all.count = max(0, c.all.count-1)
	if r.Op == traffic.OpConnect {
		c.opened.count = max(0, c.opened.count-1)
	}
}

// claim records a failed attempt to create an ephemeral znode that already existed.
type claim struct {
	path string
	made time.Time
	last time.Time // time of the client's latest request
}

// queue tracks how many clients compete for one lock, and how often they have to wait.
type queue struct {
	series
	waits   int64
	clients map[clientKey]int64 // acquisition attempts per client, for at most maxClients clients
}

func (q *queue) join(client clientKey, at time.Time) {
	q.add(at)
	if q.count == 1 {
		q.waits, q.clients = 0, make(map[clientKey]int64)
	}
	if _, known := q.clients[client]; known || len(q.clients) < maxClients {
		q.clients[client]++
	}
}

// crowded reports whether the lock has many contenders and at least half of the attempts wait.
func (q *queue) crowded() bool {
	return q.isPattern() && len(q.clients) > fewClients && q.waits*2 >= q.count
}

// storms detects bursts in which many clients connect at the same time.
type storms struct {
	windowStart time.Time // start of the current window
	now         int       // connections in the current window
	count       int
	peak        int
	last        time.Time // time of the latest storm
}

func (s *storms) recordConnect(at time.Time) {
	if at.Sub(s.windowStart) >= stormTime {
		s.windowStart, s.now = at, 0
	}
	s.now++
	if s.now == stormConnections {
		s.count++
	}
	if s.now >= stormConnections {
		s.peak, s.last = max(s.peak, s.now), at
	}
}
