package advice

import (
	"fmt"
	"math"
	"math/bits"
	"time"

	"github.com/strata-coord/strata/traffic"
)

const (
	// manyChildren are too many to be read one by one.
	manyChildren = 20
	// rounds is how often reading all of them is a habit; the first time, if there are manyReads.
	rounds, manyReads = 3, 200
	// blindFor is for how long a client goes on without a look at an ephemeral that was there
	// already.
	blindFor = 5 * time.Second
	// stormy is how many connections within stormTime are a storm.
	stormy, stormTime = 100, 10 * time.Second
	// fewClients may share a lock. Of more, mostClients are told apart.
	fewClients, mostClients = 4, 64
)

// series counts what happens again and again.
type series struct {
	count       int64
	first, last time.Time
	goesOn      time.Time // when there was a sign of it that is not counted
}

// sign is when there was one last.
func (s *series) sign() time.Time {
	if s.goesOn.After(s.last) {
		return s.goesOn
	}
	return s.last
}

func (s *series) add(at time.Time) {
	if s.count == 0 || at.Sub(s.last) > time.Minute {
		*s = series{first: at}
	}
	s.count, s.last = s.count+1, at
}

func (s *series) habit() bool {
	return s.count >= often && s.last.Sub(s.first) <= time.Duration(s.count)*quick
}

// text says how often it happens. Until partly, that was not always told.
func (s *series) text(partly time.Time) string {
	text := times(s.count, partly.After(s.first))
	if s.count > 1 {
		text += " in " + span(s.last.Sub(s.first))
	}
	return text
}

// times is how often something happens, in words, or least how often.
func times(n int64, least bool) string {
	text := "once"
	if n > 1 {
		text = fmt.Sprintf("%d times", n)
	}
	if least {
		return "at least " + text
	}
	return text
}

// listing is how a client reads the children of a path in one session.
type listing struct {
	last    time.Time // that a child was read
	now     int       // reads of children since they were listed last
	seen    [4]uint64 // by a hash, which of them
	size    int       // children in most rounds; 0: it is not known
	lead    int       // by how many rounds, up to mostLead
	rounds  int64
	reading int64 // requests in all rounds
}

// mostLead is after how many rounds at most another size is believed.
const mostLead = 3

func (l *listing) read(child uint64, at time.Time) {
	if at.Sub(l.last) > time.Minute {
		l.now, l.seen = 0, [4]uint64{}
	}
	l.now, l.last = l.now+1, at
	l.seen[child>>6&3] |= 1 << (child & 63)
}

// round ends what began with the last list.
func (l *listing) round() {
	if n := l.children(); n >= manyChildren {
		l.rounds++
		l.reading += int64(l.now) + 1
		if n != l.now { // it is an estimate
			n = 0
		}
		l.vote(n)
	}
	l.now, l.seen = 0, [4]uint64{}
}

// vote takes the size of a round into account. A round seems to have another one than the others if
// not all of its requests were told.
func (l *listing) vote(size int) {
	switch {
	case l.lead == 0:
		l.size, l.lead = size, 1
	case l.size == size:
		l.lead = min(l.lead+1, mostLead)
	default:
		l.lead--
	}
}

// join adds what the client does in another session.
func (l *listing) join(o *listing) {
	if o.lead > l.lead || o.lead == l.lead && o.size > l.size {
		l.size, l.lead = o.size, o.lead
	}
	l.rounds += o.rounds
	l.reading += o.reading
	if o.last.After(l.last) {
		l.last = o.last
	}
}

// children is how many were read in this round. The bits in seen tell about how many different ones
// there were: whoever reads a few again and again does not read all.
func (l *listing) children() int {
	missing := 0
	for _, word := range l.seen {
		missing += 64 - bits.OnesCount64(word)
	}
	if missing == 0 { // there were a thousand or more
		return l.now
	}
	size := float64(64 * len(l.seen))
	if different := size * math.Log(size/float64(missing)); different < float64(l.now)/1.5 {
		return int(different)
	}
	return l.now
}

// writing is what is written to a path.
type writing struct {
	value        uint64
	client       who
	writes, idle int64
	last         time.Time // that it changed nothing
}

func (w *writing) add(client who, r *traffic.Request) {
	if w.writes++; r.Value != 0 && r.Value == w.value {
		w.idle, w.client, w.last = w.idle+1, client, r.At
	}
	w.value = r.Value
}

// size is how a client moves something large.
type size struct {
	series
	bytes  int   // the greatest one
	total  int64 // bytes of all in the series
	writes int64 // so many in the series
}

func (s *size) add(r *traffic.Request) {
	if s.series.add(r.At); s.count == 1 {
		s.total, s.writes = 0, 0
	}
	if r.In > r.Out {
		s.writes++
	}
	bytes := max(r.In, r.Out)
	s.bytes, s.total = max(s.bytes, bytes), s.total+int64(bytes)
}

// does is what the client does with it.
func (s *size) does() string {
	switch s.writes {
	case 0:
		return "reads"
	case s.count:
		return "writes"
	}
	return "reads and writes"
}

// text says how often it is moved, and how much that is together.
func (s *size) text(partly time.Time) string {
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

// comings are how a client comes and goes.
type comings struct {
	all    series
	opened series // new sessions
	left   series // sessions that were left open, and to which it has not come back
}

func (c *comings) came(r *traffic.Request) {
	c.all.add(r.At)
	if r.Op == traffic.OpConnect {
		c.opened.add(r.At)
	} else if c.left.count > 0 {
		c.left.count--
	}
}

// startTime is within which programs connect that start together: one machine may have many.
const startTime = 2 * time.Second

// habit tells whether the client connects all the time.
func (c *comings) habit() bool {
	return c.all.habit() && c.all.last.Sub(c.all.first) >= startTime
}

// mistaken undoes came: it was somebody else.
func (c *comings) mistaken(r *traffic.Request) {
	c.all.count = max(0, c.all.count-1)
	if r.Op == traffic.OpConnect {
		c.opened.count = max(0, c.opened.count-1)
	}
}

// claim is an ephemeral that a client wanted to create, and that was there already.
type claim struct {
	path string
	made time.Time
	last time.Time // that the client was seen
}

// queue is a znode where clients wait for their turn, as recipes for locks have it.
type queue struct {
	series
	waits   int64
	clients map[who]int64 // how often each has come; at most mostClients
}

func (q *queue) join(client who, at time.Time) {
	if q.add(at); q.count == 1 {
		q.waits, q.clients = 0, make(map[who]int64)
	}
	if _, known := q.clients[client]; known || len(q.clients) < mostClients {
		q.clients[client]++
	}
}

// crowded tells whether many clients come, and most of them have to wait.
func (q *queue) crowded() bool {
	return q.habit() && len(q.clients) > fewClients && q.waits*2 >= q.count
}

// storms are times when very many clients connect.
type storms struct {
	begun time.Time // of the time that is counted
	now   int       // connections since
	count int
	most  int
	last  time.Time // that there was one
}

func (s *storms) came(at time.Time) {
	if at.Sub(s.begun) >= stormTime {
		s.begun, s.now = at, 0
	}
	if s.now++; s.now == stormy {
		s.count++
	}
	if s.now >= stormy {
		s.most, s.last = max(s.most, s.now), at
	}
}
