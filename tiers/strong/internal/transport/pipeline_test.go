package transport

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// tight is a pipeline that takes no entry before the answer to the one before is taken, as raft's
// own with two in flight.
type tight struct {
	raft.AppendPipeline
	sent    chan *future
	answers chan raft.AppendFuture
	end     chan struct{}
}

type future struct {
	raft.AppendFuture
	req  *raft.AppendEntriesRequest
	resp *raft.AppendEntriesResponse
}

func (f *future) Request() *raft.AppendEntriesRequest { return f.req }

func (p *tight) AppendEntries(
	q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	f := &future{req: q}
	r.Success = true
	select {
	case p.sent <- f:
		return f, nil
	case <-p.end:
		return nil, raft.ErrPipelineShutdown
	}
}

func (p *tight) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *tight) Close() error {
	close(p.end)
	return nil
}

func (p *tight) answer() {
	for {
		select {
		case f := <-p.sent:
			select {
			case p.answers <- f:
			case <-p.end:
				return
			}
		case <-p.end:
			return
		}
	}
}

// A sender does not wait for a decoder that has ended; one that has not gets all answers in order.
func TestPipelineWithoutADecoder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := &tight{
			sent: make(chan *future), answers: make(chan raft.AppendFuture),
			end: make(chan struct{}),
		}
		go inner.answer()
		p := newPipeline(inner, nil, nil)
		go p.forwardResponses()
		const n = 5
		for i := range uint64(n) { // in a bubble, waiting for ever fails
			req := &raft.AppendEntriesRequest{PrevLogEntry: i}
			if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
		}
		for i := range uint64(n) {
			if f := <-p.Consumer(); f.Request().PrevLogEntry != i {
				t.Errorf("answer %d is to %d", i, f.Request().PrevLogEntry)
			}
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		synctest.Wait() // nothing is left running, or the bubble says so
	})
}

// script is a pipeline whose answers come when the test says so.
type script struct {
	raft.AppendPipeline
	sent    []*future
	answers chan raft.AppendFuture
}

func (p *script) AppendEntries(
	q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	f := &future{req: q, resp: r}
	p.sent = append(p.sent, f)
	return f, nil
}

func (p *script) Consumer() <-chan raft.AppendFuture { return p.answers }
func (p *script) Close() error                       { return nil }

// What the leader is writing is sent once, ahead; raft's own message gets that answer. After an
// answer that is no success none counts.
func TestSentAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := &script{answers: make(chan raft.AppendFuture)}
		p := newPipeline(inner, func() uint64 { return 4 }, nil)
		var work sync.WaitGroup
		work.Go(p.forwardResponses)
		work.Go(p.sendAhead)
		entry := func(i uint64) *raft.Log { return &raft.Log{Index: i, Term: 3} }
		raftSends := func(prev uint64, xs ...*raft.Log) {
			t.Helper()
			req := &raft.AppendEntriesRequest{
				Term: 3, PrevLogEntry: prev, PrevLogTerm: 3, Entries: xs,
			}
			if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
		}
		sent := func(n int, prev uint64, first, last uint64) {
			t.Helper()
			synctest.Wait()
			if len(inner.sent) != n {
				t.Fatalf("%d messages were sent, want %d", len(inner.sent), n)
			}
			q := inner.sent[n-1].req
			if k := len(q.Entries); q.Term != 3 || q.PrevLogEntry != prev || q.PrevLogTerm != 3 ||
				k != int(last+1-first) ||
				k > 0 && (q.Entries[0].Index != first || q.Entries[k-1].Index != last) {
				t.Errorf("message %d is %+v", n, q)
			}
		}
		answer := func(i int, success bool) {
			inner.sent[i].resp.Success = success
			inner.answers <- inner.sent[i]
			synctest.Wait()
		}
		got := func(last uint64, success bool) {
			t.Helper()
			synctest.Wait()
			select {
			case f := <-p.Consumer():
				q := f.Request()
				if upTo := q.PrevLogEntry + uint64(len(q.Entries)); upTo != last ||
					f.Response().Success != success {
					t.Errorf(
						"raft has an answer up to %d, success is %v; want %d, %v", upTo,
						f.Response().Success, last, success,
					)
				}
			default:
				t.Errorf("raft has no answer up to %d", last)
			}
		}
		nothing := func() {
			t.Helper()
			select {
			case f := <-p.Consumer():
				t.Errorf("raft has an answer to %+v already", f.Request())
			default:
			}
		}

		// Before raft has sent anything, it is not known what the follower has.
		p.ahead <- []*raft.Log{entry(6)}
		synctest.Wait()
		raftSends(5)
		sent(1, 5, 6, 5)
		answer(0, true)
		got(5, true)

		p.ahead <- []*raft.Log{entry(6)}
		sent(2, 5, 6, 6)
		p.ahead <- []*raft.Log{entry(7)}
		sent(3, 6, 7, 7)
		if c := inner.sent[2].req.LeaderCommitIndex; c != 4 {
			t.Errorf("the commit index is %d", c)
		}
		raftSends(5, entry(6)) // the leader has written it
		sent(3, 6, 7, 7)
		nothing()
		answer(1, true)
		got(6, true)
		nothing()
		raftSends(6, entry(7), entry(8)) // 8 was not sent ahead
		sent(4, 7, 8, 8)
		answer(2, true)
		nothing()
		answer(3, true)
		got(8, true)

		p.ahead <- []*raft.Log{{Index: 9, Term: 2}} // of an earlier leadership
		synctest.Wait()
		p.ahead <- []*raft.Log{entry(9)}
		sent(5, 8, 9, 9)
		answer(4, false)
		p.ahead <- []*raft.Log{entry(10)}
		sent(6, 9, 10, 10)
		answer(5, true) // late, and perhaps to another message
		raftSends(8, entry(9), entry(10))
		got(10, false)
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		work.Wait()
	})
}

// What is small is sent by the goroutine that writes it, unless something is on its way.
func TestSentAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := &script{answers: make(chan raft.AppendFuture)}
		p := newPipeline(inner, func() uint64 { return 4 }, nil)
		var work sync.WaitGroup
		work.Go(p.forwardResponses) // and nobody runs p.sendAhead
		data := []byte("x")
		entry := func(i uint64) []*raft.Log { return []*raft.Log{{Index: i, Term: 3, Data: data}} }
		now := func(i uint64, want bool) {
			t.Helper()
			before := len(inner.sent)
			if got := p.sendNow(entry(i)); got != want {
				t.Errorf("sendNow(%d) = %v, want %v", i, got, want)
			}
			if n := len(inner.sent) - before; (n == 1) != want {
				t.Errorf("%d messages were sent", n)
			}
		}
		answered := func() {
			last := inner.sent[len(inner.sent)-1]
			last.resp.Success = true
			inner.answers <- last
			synctest.Wait()
		}

		now(6, false) // raft has sent nothing yet
		req := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 5, PrevLogTerm: 3}
		if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		now(6, false) // that is on its way
		answered()
		now(7, false) // 6 is missing
		now(6, true)
		now(7, false)
		answered()
		data = make([]byte, smallMessage+1)
		now(7, false)
		data = nil
		now(7, true)
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		work.Wait()
	})
}
