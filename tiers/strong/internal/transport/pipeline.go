package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// pipeline wraps Raft's AppendEntries pipeline to one follower, with two changes.
//
// First, it sends entries ahead, while the leader is still writing them to its own log (Raft
// dissertation, section 10.2.1). A commit then waits for one fsync instead of two in sequence.
// hashicorp/raft sends an entry only after storing it; the pipeline completes that request with the
// response to the early copy. Raft therefore still counts the follower, and itself, only after its
// own write has finished. If that write fails, the leader steps down and its followers hold an
// entry that it lacks, which is equivalent to a crash just after sending.
//
// Second, it always consumes responses and queues them. Raft's response decoder exits at the first
// failure, and Raft's sender could otherwise block forever while the transport waits to deliver a
// response to that decoder.
//
// pipelinewindow.go decides how many requests may be in flight.
type pipeline struct {
	inner     raft.AppendPipeline
	commit    func() uint64                          // returns the leader's commit index
	check     func(*raft.AppendEntriesRequest) error // rejects a request; may be nil
	responses chan raft.AppendFuture                 // read by Raft's response decoder
	// ahead holds one batch of entries to send before the leader has stored them. Further batches
	// are dropped while it is full, and Raft sends them normally.
	ahead  chan []*raft.Log
	more   notify.Signal   // set when a future may be ready, or the window has grown
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	broken chan struct{} // closed when failed is set

	follower   follower
	unanswered *window.Gate // counts the requests in sent

	sendLock chan struct{} // capacity 1; held while sending; acquired before mu
	// next is the index after the last entry sent, or 0 if it is unknown. It is guarded by
	// sendLock.
	next uint64
	term uint64                    // term of the entry before next; guarded by sendLock
	head raft.AppendEntriesRequest // header fields for requests; guarded by sendLock

	mu   sync.Mutex
	sent []message // requests awaiting a response, in order; guarded by mu
	// futures holds the AppendEntries requests that Raft has submitted and whose results have not
	// been delivered to it yet, in order. It is guarded by mu.
	futures []*appendFuture
	// matchIndex is the last log index that the follower has acknowledged. It is guarded by mu.
	matchIndex uint64
	last       raft.AppendEntriesResponse // the last valid response; guarded by mu
	// failed is set once a request has been rejected or could not be sent. All later responses are
	// ignored. It is guarded by mu.
	failed bool
	disk   diskTime // guarded by mu
}

// smallMessage is the number of bytes that can be written to an idle connection without blocking.
const smallMessage = 2 << 10

// message is an AppendEntries request that has been sent and awaits its response.
type message struct {
	req    *raft.AppendEntriesRequest
	resp   *raft.AppendEntriesResponse
	from   *appendFuture // nil if no Raft request depends on this response directly
	size   int           // of the entries, in bytes
	at     time.Time     // when it was sent
	merged bool          // a second request has carried the same entries; see mergeQueued
}

// appendFuture is the raft.AppendFuture for a request that Raft has submitted to the pipeline.
type appendFuture struct {
	begun time.Time
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	// ahead is the index of the request's last entry if the follower was already sent all its
	// entries while the leader was storing them (see SendAhead). It is 0 if the request was sent
	// normally and gets its own response.
	ahead    uint64
	answered bool // the request's own response has arrived; guarded by pipeline.mu
}

func (a *appendFuture) Error() error                          { return nil }
func (a *appendFuture) Start() time.Time                      { return a.begun }
func (a *appendFuture) Request() *raft.AppendEntriesRequest   { return a.req }
func (a *appendFuture) Response() *raft.AppendEntriesResponse { return a.resp }

// maxPipelineLag is the number of unsent entries above which a follower is not served by a
// pipeline. Raft's pipeline sends only one request per new entry or CommitTimeout, whereas its loop
// around AppendEntries runs until the follower has caught up.
const maxPipelineLag = 256

// ErrLagging closes the pipeline to a follower that has fallen behind. It is not a failure.
var ErrLagging = errors.New("the follower is too far behind for pipelined replication")

// checkPipelined is like check for a request on p. If the request leaves entries unsent, it also
// makes sure that Raft continues promptly.
func (t *Transport) checkPipelined(
	id raft.ServerID, p *pipeline, req *raft.AppendEntriesRequest,
) error {
	if err := t.check(req); err != nil || len(req.Entries) < t.c.EntriesAtOnce {
		return err
	}
	last := t.c.LastIndex()
	if last > lastIndex(req) {
		t.c.Wake()
	}
	if last > lastIndex(req)+p.maxLag() {
		p.mu.Lock()
		match := p.matchIndex
		p.mu.Unlock()
		t.followers.acknowledged(id, req.Term, match) // lets AppendEntries extend its first request
		return ErrLagging
	}
	return nil
}

// AppendEntriesPipeline opens a pipeline to a follower, unless the follower is still catching up.
func (t *Transport) AppendEntriesPipeline(
	id raft.ServerID, target raft.ServerAddress,
) (raft.AppendPipeline, error) {
	term := t.c.Term()
	if match, ok := t.followers.match(id, term); ok && t.c.LastIndex() > match+uint64(t.c.EntriesAtOnce) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	t.followers.forget(id, term)
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, t.target(id, target))
	if err != nil {
		return nil, err // not wrapped, because Raft compares this error
	}
	p := newPipeline(inner, t.c.CommitIndex, nil)
	p.check = func(req *raft.AppendEntriesRequest) error { return t.checkPipelined(id, p, req) }
	p.follower = t.follower(raft.Server{ID: id, Address: target})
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

// SendAhead sends all followers the entries that the leader is about to write to its log. It does
// not block. Configuration entries are never sent ahead: they take effect as soon as they are
// appended, so no follower may have one that the leader might fail to store.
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
	inner raft.AppendPipeline, commit func() uint64, check func(*raft.AppendEntriesRequest) error,
) *pipeline {
	ctx, cancel := context.WithCancel(context.Background())
	return &pipeline{
		inner: inner, commit: commit, check: check,
		responses: make(chan raft.AppendFuture), ahead: make(chan []*raft.Log, 1),
		more: notify.NewSignal(), ctx: ctx, cancel: cancel, broken: make(chan struct{}),
		sendLock: make(chan struct{}, 1), unanswered: window.NewGate(),
		follower: follower{link: func() Link { return Link{} }},
	}
}

// AppendEntries sends the entries of req to the follower, except those that SendAhead already sent
// while the leader was storing them.
func (p *pipeline) AppendEntries(
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	if p.check != nil {
		if err := p.check(req); err != nil {
			return nil, err
		}
	}
	p.sendLock <- struct{}{}
	defer func() { <-p.sendLock }()
	p.head = raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}
	p.head.Leader = req.Leader //nolint:staticcheck // Raft still sets it, and reads it if Addr is empty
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

// sendAhead sends the entries that SendAhead has queued, until the pipeline is closed.
func (p *pipeline) sendAhead() {
	for {
		select {
		case <-p.ctx.Done():
			return
		case xs := <-p.ahead:
			p.sendLock <- struct{}{}
			p.sendNext(xs)
			<-p.sendLock
		}
	}
}

// sendNow sends xs on the calling goroutine if that cannot block, because xs is small and the
// connection is idle. This avoids waiting for another goroutine to be scheduled, which can take
// long once the caller blocks in a disk write. It reports whether xs was sent.
func (p *pipeline) sendNow(xs []*raft.Log) bool {
	if dataSize(xs) > smallMessage {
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

// sendNext sends xs if it directly follows the last entry sent and is from the pipeline's term, and
// reports whether it did. The caller must hold p.sendLock.
func (p *pipeline) sendNext(xs []*raft.Log) bool {
	if p.next != xs[0].Index || p.head.Term != xs[0].Term {
		return false
	}
	req := p.head
	req.PrevLogEntry, req.PrevLogTerm = p.next-1, p.term
	// Check the term after reading the commit index. That of a later term refers to other entries,
	// and would make the follower apply these.
	req.LeaderCommitIndex = p.commit()
	if p.check != nil && p.check(&req) != nil {
		return false
	}
	req.Entries = xs
	_ = p.write(&req, nil) // Raft sees any error on its next request
	return true
}

// write sends req, split into chunks if it is large. The response to the last chunk completes the
// given future, which may be nil. The caller must hold p.sendLock.
func (p *pipeline) write(req *raft.AppendEntriesRequest, from *appendFuture) error {
	rest := p.enlarged(req)
	for n := pipelineChunk(rest.Entries); n < len(rest.Entries); n = pipelineChunk(rest.Entries) {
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
	m := message{
		req: req, resp: new(raft.AppendEntriesResponse), from: from, size: dataSize(req.Entries),
		at: time.Now(),
	}
	p.unanswered.Add(m.size)
	p.track(m, from)
	_, err := p.inner.AppendEntries(req, m.resp)
	if err != nil { // no response will arrive
		p.mu.Lock()
		p.fail()
		p.mu.Unlock()
		return err
	}
	// Wait now rather than before the next request, which then includes the entries that arrive
	// in the meantime.
	if !p.unanswered.Wait(p.ctx, p.broken, p.flow) && p.ctx.Err() != nil {
		return raft.ErrPipelineShutdown
	}
	return nil
}

// fail makes the pipeline ignore all further responses. The caller must hold p.mu.
func (p *pipeline) fail() {
	if !p.failed {
		p.failed = true
		close(p.broken)
	}
}

// track records a request that is about to be sent, so that its response can be matched to it, and
// the future on which Raft awaits the result. Either may be absent.
func (p *pipeline) track(m message, a *appendFuture) {
	p.mu.Lock()
	if m.resp != nil {
		p.sent = append(p.sent, m)
	}
	if a != nil {
		p.futures = append(p.futures, a)
	}
	wake := p.isDue() || m.resp != nil && len(p.sent) == baseRequests+1
	p.mu.Unlock()
	if wake {
		p.more.Set()
	}
}

// recordResponse processes the response to the oldest outstanding request.
func (p *pipeline) recordResponse() {
	link := p.follower.link()
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.sent[0]
	p.sent[0] = message{}
	p.sent = p.sent[1:]
	p.disk.observe(m, link, time.Now())
	p.unanswered.Done(m.size)
	if p.failed { // after a timeout, responses may belong to earlier requests
		return
	}
	p.last = *m.resp
	if m.resp.Success {
		p.matchIndex = max(p.matchIndex, lastIndex(m.req))
	} else {
		p.fail()
	}
	if m.from != nil {
		m.from.answered = true
	}
}

// due returns Raft's oldest outstanding future if its result is known, and otherwise nil.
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

// isDue reports whether the result of Raft's oldest outstanding future is known. The caller must
// hold p.mu.
func (p *pipeline) isDue() bool {
	if len(p.futures) == 0 {
		return false
	}
	a := p.futures[0]
	return p.failed || a.answered || a.ahead != 0 && a.ahead <= p.matchIndex
}

// forwardResponses consumes the follower's responses and delivers completed futures to Raft, until
// the pipeline is closed.
func (p *pipeline) forwardResponses() {
	in := p.inner.Consumer()
	var poll <-chan time.Time // set only while the window is in use beyond its base
	for {
		if requests, _ := p.unanswered.InFlight(); poll == nil && requests > baseRequests {
			poll = time.After(slowWrite / 2)
		}
		var out chan raft.AppendFuture
		first := p.due()
		if first != nil {
			out = p.responses
		}
		select {
		case <-in:
			p.recordResponse()
		case <-poll:
			poll = nil
			p.mergeQueued()
		case out <- first:
			p.mu.Lock()
			p.futures[0] = nil
			p.futures = p.futures[1:]
			p.mu.Unlock()
		case <-p.more:
		case <-p.ctx.Done():
			return
		}
	}
}

// Consumer returns the channel on which Raft receives completed futures, in request order.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close closes the pipeline and discards any responses that Raft has not received.
func (p *pipeline) Close() error {
	p.cancel()
	return p.inner.Close()
}
