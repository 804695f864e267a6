package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/notify"
)

// pipeline is one of raft's pipelines to a follower, with two differences.
//
// What the leader is about to write to its own log is sent ahead, so that both write it at the same
// time (the Raft dissertation, 10.2.1): a commit takes one fsync and not two, one after the other.
// hashicorp/raft sends an entry when its own disk has it. Then it gets here the answer to what was
// sent before, and counts that follower only then; itself it counts, as ever, when its own write is
// done. If that write fails, the leader steps down, and its followers have an entry that it lacks:
// as if it had ended right after it had sent it.
//
// And answers are always taken. Raft's decoder of answers ends at the first one that is not a
// success. Its sender may be waiting, just then, for the transport to hand an answer to that
// decoder: for ever, as nobody takes it. Here they are queued instead.
type pipeline struct {
	inner     raft.AppendPipeline
	commit    func() uint64           // the commit index
	check     func([]*raft.Log) error // refuses entries that must not be sent; nil: none
	responses chan raft.AppendFuture  // to raft's decoder
	// Capacity 1: entries that the leader is writing; dropped while others wait.
	ahead  chan []*raft.Log
	more   notify.Signal // due may have changed
	closed chan struct{}
	once   sync.Once

	sendLock chan struct{} // capacity 1: held while a message is written; taken before mu
	// Guarded by order; the index behind the last entry that was sent; 0: not known yet.
	next uint64
	term uint64                    // guarded by order; of the entry before next
	head raft.AppendEntriesRequest // guarded by order; what each message says of the leader

	mu   sync.Mutex
	sent []message // guarded by mu; whose answers are to come, in order
	// Guarded by mu; raft's messages whose answers it has not taken, in order.
	futures    []*appendFuture
	matchIndex uint64                     // guarded by mu; up to this entry the follower has all
	last       raft.AppendEntriesResponse // guarded by mu; the last answer that counts
	// Guarded by mu; that was no success, or will not come: no other one counts.
	failed bool
}

// smallMessage is how much data, in bytes, a connection takes for sure when it is idle.
const smallMessage = 2 << 10

// message is one that was written.
type message struct {
	upTo uint64 // the last entry that the follower has if it says so
	resp *raft.AppendEntriesResponse
	from *appendFuture // nil: it was sent ahead
}

// asked is a message as raft has sent it, and the future that it gets.
type appendFuture struct {
	begun time.Time
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	// What it asks for was sent ahead, up to this entry; 0: it has an answer of its own.
	ahead    uint64
	answered bool // guarded by pipeline.mu; that answer is there
}

func (a *appendFuture) Error() error                          { return nil }
func (a *appendFuture) Start() time.Time                      { return a.begun }
func (a *appendFuture) Request() *raft.AppendEntriesRequest   { return a.req }
func (a *appendFuture) Response() *raft.AppendEntriesResponse { return a.resp }

// AppendEntriesPipeline opens a pipeline to a follower.
func (t *Transport) AppendEntriesPipeline(
	id raft.ServerID, target raft.ServerAddress,
) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, t.target(id, target))
	if err != nil {
		return nil, err // raft tells them apart
	}
	p := newPipeline(inner, t.c.CommitIndex, t.check)
	t.mu.Lock()
	t.pipelines = append(t.pipelines, p)
	t.mu.Unlock()
	t.work.Go(p.forwardResponses)
	t.work.Go(func() {
		p.sendAhead()
		t.mu.Lock()
		t.pipelines = slices.DeleteFunc(t.pipelines, func(q *pipeline) bool { return q == p })
		t.mu.Unlock()
	})
	return p, nil
}

// SendAhead sends the followers what raft is about to write to the log. It does not wait. Changes
// of the members are not sent ahead: they count from when they are known, so nobody may know one
// that the leader may not have.
func (t *Transport) SendAhead(xs []*raft.Log) {
	if slices.ContainsFunc(xs, func(x *raft.Log) bool { return x.Type == raft.LogConfiguration }) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.pipelines {
		if p.sendNow(xs) {
			continue
		}
		select {
		case p.ahead <- xs:
		default:
		}
	}
}

func newPipeline(
	inner raft.AppendPipeline, commit func() uint64, check func([]*raft.Log) error,
) *pipeline {
	return &pipeline{
		inner: inner, commit: commit, check: check,
		responses: make(chan raft.AppendFuture), ahead: make(chan []*raft.Log, 1),
		more: notify.NewSignal(), closed: make(chan struct{}), sendLock: make(chan struct{}, 1),
	}
}

// AppendEntries sends what of req was not sent ahead.
func (p *pipeline) AppendEntries(
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	if p.check != nil {
		if err := p.check(req.Entries); err != nil {
			return nil, err
		}
	}
	p.sendLock <- struct{}{}
	defer func() { <-p.sendLock }()
	p.head = raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}
	p.head.Leader = req.Leader //nolint:staticcheck // older members read it
	a, rest := &appendFuture{begun: time.Now(), req: req, resp: resp}, req
	if n := len(req.Entries); n > 0 && p.next > req.PrevLogEntry+1 {
		there := min(int(p.next-req.PrevLogEntry)-1, n)
		last := req.Entries[there-1]
		if there == n {
			a.ahead = last.Index
			p.track(message{}, a)
			return a, nil
		}
		short := *req
		short.PrevLogEntry, short.PrevLogTerm = last.Index, last.Term
		short.Entries = req.Entries[there:]
		rest = &short
	}
	return a, p.write(rest, a)
}

// sendAhead sends what the leader is writing, until Close.
func (p *pipeline) sendAhead() {
	for {
		select {
		case <-p.closed:
			return
		case xs := <-p.ahead:
			p.sendLock <- struct{}{}
			p.sendNext(xs)
			<-p.sendLock
		}
	}
}

// sendNow sends xs in the caller, where that can't block: they are small, and nothing else is on
// its way. So a single write does not wait for another goroutine's turn, which may be long, as the
// caller's processor is soon busy with the disk. False: they were not sent.
func (p *pipeline) sendNow(xs []*raft.Log) bool {
	size := 0
	for _, x := range xs {
		size += len(x.Data)
	}
	if size > smallMessage {
		return false
	}
	select {
	case p.sendLock <- struct{}{}:
	default:
		return false
	}
	defer func() { <-p.sendLock }()
	p.mu.Lock()
	idle := len(p.sent) == 0
	p.mu.Unlock()
	return idle && p.sendNext(xs)
}

// sendNext sends xs if they are what follows, and tells whether they are. Callers hold order.
func (p *pipeline) sendNext(xs []*raft.Log) bool {
	if p.next != xs[0].Index || p.head.Term != xs[0].Term {
		return false
	}
	req := p.head
	req.PrevLogEntry, req.PrevLogTerm = p.next-1, p.term
	req.Entries, req.LeaderCommitIndex = xs, p.commit()
	_ = p.write(&req, nil) // raft notices with its next message
	return true
}

// write sends a message, or several if it is large: from gets the answer to the last one. Callers
// hold order.
func (p *pipeline) write(req *raft.AppendEntriesRequest, from *appendFuture) error {
	rest := *req
	for n := chunk(rest.Entries); n < len(rest.Entries); n = chunk(rest.Entries) {
		part := rest
		part.Entries = rest.Entries[:n]
		if err := p.writeOne(&part, nil); err != nil {
			return err
		}
		rest = restOf(&rest, n)
	}
	return p.writeOne(&rest, from)
}

func (p *pipeline) writeOne(req *raft.AppendEntriesRequest, from *appendFuture) error {
	upTo, term := req.PrevLogEntry, req.PrevLogTerm
	if n := len(req.Entries); n > 0 {
		upTo, term = req.Entries[n-1].Index, req.Entries[n-1].Term
	}
	if upTo >= p.next {
		p.next, p.term = upTo+1, term
	}
	m := message{upTo, new(raft.AppendEntriesResponse), from}
	p.track(m, from)
	_, err := p.inner.AppendEntries(req, m.resp)
	if err != nil { // its answer will not come
		p.mu.Lock()
		p.failed = true
		p.mu.Unlock()
	}
	return err
}

// wait notes a message that is about to be written, if it has a resp, and one of raft's.
func (p *pipeline) track(m message, a *appendFuture) {
	p.mu.Lock()
	if m.resp != nil {
		p.sent = append(p.sent, m)
	}
	if a != nil {
		p.futures = append(p.futures, a)
	}
	due := p.isDue()
	p.mu.Unlock()
	if !due {
		return
	}
	p.more.Set()
}

// answer notes the next answer.
func (p *pipeline) recordResponse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.sent[0]
	p.sent[0] = message{}
	p.sent = p.sent[1:]
	if p.failed { // after a timeout the next answers may be those to earlier messages
		return
	}
	p.last, p.failed = *m.resp, !m.resp.Success
	if !p.failed {
		p.matchIndex = max(p.matchIndex, m.upTo)
	}
	if m.from != nil {
		m.from.answered = true
	}
}

// due returns the next of raft's messages if its answer is there; else nil.
func (p *pipeline) due() *appendFuture {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isDue() {
		return nil
	}
	a := p.futures[0]
	*a.resp = p.last
	a.resp.Success = !p.failed
	return a
}

// isDue reports whether the answer to the next of raft's messages is there. Callers hold mu.
func (p *pipeline) isDue() bool {
	if len(p.futures) == 0 {
		return false
	}
	a := p.futures[0]
	return p.failed || a.answered || a.ahead != 0 && a.ahead <= p.matchIndex
}

// pass hands the answers to raft, until Close.
func (p *pipeline) forwardResponses() {
	in := p.inner.Consumer()
	for {
		var out chan raft.AppendFuture
		first := p.due()
		if first != nil {
			out = p.responses
		}
		select {
		case <-in:
			p.recordResponse()
		case out <- first:
			p.mu.Lock()
			p.futures[0] = nil
			p.futures = p.futures[1:]
			p.mu.Unlock()
		case <-p.more:
		case <-p.closed:
			return
		}
	}
}

// Consumer returns the channel from which raft takes the answers, in order.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close drops the answers that nobody has taken.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.inner.Close()
}
