package transport

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// blockingPipeline is a pipeline that accepts a request only after the previous response was
// consumed, like Raft's own with two requests in flight.
type blockingPipeline struct {
	raft.AppendPipeline
	sent      chan *future
	responses chan raft.AppendFuture
	end       chan struct{}
}

type future struct {
	raft.AppendFuture
	req  *raft.AppendEntriesRequest
	resp *raft.AppendEntriesResponse
}

func (f *future) Request() *raft.AppendEntriesRequest { return f.req }

func (p *blockingPipeline) AppendEntries(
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

func (p *blockingPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

func (p *blockingPipeline) Close() error {
	close(p.end)
	return nil
}

func (p *blockingPipeline) respond() {
	for {
		select {
		case f := <-p.sent:
			select {
			case p.responses <- f:
			case <-p.end:
				return
			}
		case <-p.end:
			return
		}
	}
}

// A sender must not block if Raft stops consuming responses. A later consumer receives them in
// order.
func TestPipelineDoesNotBlockWithoutConsumer(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		inner := &blockingPipeline{
			sent: make(chan *future), responses: make(chan raft.AppendFuture),
			end: make(chan struct{}),
		}
		go inner.respond()
		p := newPipeline(inner, nil, nil)
		go p.forwardResponses()
		const n = 5
		for i := range uint64(n) { // synctest fails the test if this blocks
			req := &raft.AppendEntriesRequest{PrevLogEntry: i}
			if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
		}
		for i := range uint64(n) {
			if f := <-p.Consumer(); f.Request().PrevLogEntry != i {
				t.Errorf("response %d belongs to request %d, want the same order",
					i, f.Request().PrevLogEntry)
			}
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		synctest.Wait() // synctest fails the test if a goroutine leaks
	})
}

// scriptedPipeline is a pipeline whose responses the test delivers.
type scriptedPipeline struct {
	raft.AppendPipeline
	sent      []*future
	responses chan raft.AppendFuture
}

func (p *scriptedPipeline) AppendEntries(
	q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	f := &future{req: q, resp: r}
	p.sent = append(p.sent, f)
	return f, nil
}

func (p *scriptedPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }
func (p *scriptedPipeline) Close() error                       { return nil }

// Entries are sent once, while the leader is still writing them, and Raft's own request receives
// that response. After a rejection, later successes are ignored.
func TestPipelineSendsEntriesAheadOfRaft(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		inner := &scriptedPipeline{responses: make(chan raft.AppendFuture)}
		p := newPipeline(inner, func() uint64 { return 4 }, nil)
		p.follower.link = func() Link { return Link{RoundTrip: 20 * window.MinStep} }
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
			time.Sleep(window.MinStep)
			synctest.Wait()
			if len(inner.sent) != n {
				t.Fatalf("%d messages were sent, want %d", len(inner.sent), n)
			}
			q := inner.sent[n-1].req
			if k := len(q.Entries); q.Term != 3 || q.PrevLogEntry != prev || q.PrevLogTerm != 3 ||
				k != int(last+1-first) ||
				k > 0 && (q.Entries[0].Index != first || q.Entries[k-1].Index != last) {
				t.Errorf("request %d = %+v, want entries %d to %d after %d in term 3",
					n, q, first, last, prev)
			}
		}
		respond := func(i int, success bool) {
			inner.sent[i].resp.Success = success
			inner.responses <- inner.sent[i]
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
					t.Errorf("Raft received a response up to index %d with success = %v, want %d, %v",
						upTo, f.Response().Success, last, success)
				}
			default:
				t.Errorf("Raft received no response, want one up to index %d", last)
			}
		}
		nothing := func() {
			t.Helper()
			select {
			case f := <-p.Consumer():
				t.Errorf("Raft received a response to %+v, want none yet", f.Request())
			default:
			}
		}

		// The follower's position is unknown until Raft sends a request.
		p.ahead <- []*raft.Log{entry(6)}
		synctest.Wait()
		raftSends(5)
		sent(1, 5, 6, 5)
		respond(0, true)
		got(5, true)

		p.ahead <- []*raft.Log{entry(6)}
		sent(2, 5, 6, 6)
		p.ahead <- []*raft.Log{entry(7)}
		sent(3, 6, 7, 7)
		if c := inner.sent[2].req.LeaderCommitIndex; c != 4 {
			t.Errorf("LeaderCommitIndex = %d, want 4", c)
		}
		raftSends(5, entry(6)) // the leader has written it
		sent(3, 6, 7, 7)
		nothing()
		respond(1, true)
		got(6, true)
		nothing()
		raftSends(6, entry(7), entry(8)) // 8 was not sent ahead
		sent(4, 7, 8, 8)
		respond(2, true)
		nothing()
		respond(3, true)
		got(8, true)

		p.ahead <- []*raft.Log{{Index: 9, Term: 2}} // from an earlier term
		synctest.Wait()
		p.ahead <- []*raft.Log{entry(9)}
		sent(5, 8, 9, 9)
		respond(4, false)
		p.ahead <- []*raft.Log{entry(10)}
		sent(6, 9, 10, 10)
		respond(5, true) // ignored after the rejection
		raftSends(8, entry(9), entry(10))
		got(10, false)
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		work.Wait()
	})
}

// The writing goroutine sends small entries itself, unless a request is in flight.
func TestSendNowRequiresSmallEntryAndIdlePipeline(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		inner := &scriptedPipeline{responses: make(chan raft.AppendFuture)}
		p := newPipeline(inner, func() uint64 { return 4 }, nil)
		var work sync.WaitGroup
		work.Go(p.forwardResponses) // p.sendAhead is deliberately not running
		data := []byte("x")
		entry := func(i uint64) []*raft.Log { return []*raft.Log{{Index: i, Term: 3, Data: data}} }
		now := func(i uint64, want bool) {
			t.Helper()
			before := len(inner.sent)
			if got := p.sendNow(entry(i)); got != want {
				t.Errorf("sendNow(%d) = %v, want %v", i, got, want)
			}
			if n := len(inner.sent) - before; (n == 1) != want {
				t.Errorf("sendNow sent %d requests, want one only if it returns true", n)
			}
		}
		respondToLast := func() {
			last := inner.sent[len(inner.sent)-1]
			last.resp.Success = true
			inner.responses <- last
			synctest.Wait()
		}

		now(6, false) // Raft has sent nothing yet
		req := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 5, PrevLogTerm: 3}
		if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		now(6, false) // a request is in flight
		respondToLast()
		now(7, false) // 6 is missing
		now(6, true)
		now(7, false)
		respondToLast()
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

// fill sends requests with one entry each, for as long as the window allows.
func fill(p *pipeline, size int) {
	data := make([]byte, size)
	for i := uint64(1); ; i++ {
		req := &raft.AppendEntriesRequest{
			PrevLogEntry: i - 1, Entries: []*raft.Log{{Index: i, Data: data}},
		}
		if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
			return
		}
	}
}

func TestPipelineWindowFollowsRoundTripAndDisk(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		link       Link
		size, want int
	}{
		"local":           {Link{RoundTrip: ms}, 1, baseRequests},
		"distant":         {Link{RoundTrip: 20 * ms}, 1, baseRequests + 10},
		"limit on number": {Link{RoundTrip: time.Second}, 1, baseRequests + window.MaxExtra},
		"limit on bytes":  {Link{RoundTrip: time.Second}, window.MaxBytes / 4, 4},
		"modest disk":     {Link{RoundTrip: 80 * ms, SlowestWrite: 10 * ms}, 1, baseRequests + 8},
		"slow disk":       {Link{RoundTrip: 80 * ms, SlowestWrite: 1200 * ms}, 1, baseRequests},
	} {
		faketime.Test(t, func(t *testing.T) {
			inner := new(scriptedPipeline)
			p := newPipeline(inner, nil, nil)
			p.follower.link = func() Link { return test.link }
			defer p.Close()
			go fill(p, test.size)
			time.Sleep(5 * time.Second)
			if got, _ := p.unanswered.InFlight(); got != test.want {
				t.Errorf("%s: requests in flight = %d, want %d", name, got, test.want)
			}
		})
	}
}

// A stall that the follower's disk does not explain is the network's, and a copy would add to it.
func TestPipelineMergesQueuedRequestsOnlyForSlowDisk(t *testing.T) {
	for slowest, want := range map[time.Duration]int{time.Millisecond: 0, time.Second: 1} {
		faketime.Test(t, func(t *testing.T) {
			p := newPipeline(new(scriptedPipeline), nil, nil)
			merged := make(chan *raft.AppendEntriesRequest, 100)
			p.disk.measured = true // the disk has been fast
			p.follower = follower{
				link:      func() Link { return Link{80 * time.Millisecond, slowest} },
				sendAside: func(req *raft.AppendEntriesRequest) { merged <- req },
			}
			defer p.Close()
			go p.forwardResponses()
			go fill(p, 1)
			time.Sleep(5 * time.Second)
			if len(merged) != want {
				t.Fatalf("merged requests with writes of %v = %d, want %d", slowest, len(merged), want)
			}
			if queued, _ := p.unanswered.InFlight(); want > 0 {
				if req := <-merged; req.PrevLogEntry != 0 || len(req.Entries) != queued {
					t.Errorf("merged request has %d entries after index %d, want %d after 0",
						len(req.Entries), req.PrevLogEntry, queued)
				}
			}
		})
	}
}
