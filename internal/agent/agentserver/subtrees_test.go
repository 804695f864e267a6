package agentserver

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/turntest"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// subtreeTier takes a turn for each read, and responds with data.
type subtreeTier struct {
	tiers.Tier
	data  []byte
	reads atomic.Int32
}

func (s *subtreeTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	turn, err := turns.ForRead(ctx, &q)
	if err != nil {
		return tiers.View{}, err
	}
	defer turn.End()
	s.reads.Add(1)
	return tiers.View{Data: s.data}, nil
}

// manualAgent is an agent that reads its responses only on request.
type manualAgent struct {
	t    *testing.T
	ac   *agentConn
	link *protocol.Link
	last uint64
}

func connectAgent(t *testing.T, s *Server) *manualAgent {
	here, there := net.Pipe()
	return connectAgentOver(t, s, here, there)
}

func connectAgentOver(t *testing.T, s *Server, here, there net.Conn) *manualAgent {
	r := &manualAgent{
		t: t, link: protocol.NewLink(here, protocol.ClientBuffer),
		ac: newAgentConn(s, protocol.NewLink(there, protocol.ClientBuffer), Agent{}, new(quota)),
	}
	var work sync.WaitGroup
	work.Go(func() { r.ac.run() })
	t.Cleanup(func() {
		r.link.Fail(net.ErrClosed)
		work.Wait()
	})
	return r
}

// request sends n subtree reads, each once the member is idle.
func (r *manualAgent) request(n int, path string) {
	q := protocol.EncodeQuery(&tiers.Query{Path: path, Want: tiers.WantSubtree, Waits: true})
	for range n {
		r.last++
		r.link.Send(protocol.Message{Kind: protocol.KindRead, Number: r.last, Record: &q})
		synctest.Wait()
	}
}

// expect reads n responses, which must have succeeded or else all been refused.
func (r *manualAgent) expect(n int, refused bool) {
	r.t.Helper()
	for range n {
		f, err := r.link.Read()
		var response protocol.Response
		if err == nil {
			dec := wire.Decoder(f.Body)
			response.Code(&dec)
			err = errors.Join(dec.Err(), response.Err.Decode())
		}
		limited, ok := errors.AsType[*tiers.LimitedError](err)
		if refused && (!ok || limited.After <= 0) || !refused && err != nil {
			r.t.Fatalf("response %d has the error %v, want a refusal with a delay: %v", f.Number, err, refused)
		}
	}
}

func TestExcessSubtreeReadsAreRefusedWithoutUsingTheQuota(t *testing.T) {
	for name, c := range map[string]struct {
		path     string
		admitted int
	}{
		"small requests": {"/a", maxSubtreeReads},
		"large requests": {"/" + strings.Repeat("a", 127*subtreeRequestSize), maxSubtreeReads / 128},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				s := &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{Tier: new(subtreeTier)}}
				greedy, other := connectAgent(t, s), connectAgent(t, s)
				for round := range int64(2) { // the limit is available again after a burst
					release := turntest.Occupy(t, s.turns.SubtreeReads)
					greedy.request(c.admitted+2, c.path)
					other.request(1, "/a")
					greedy.expect(2, true)
					if got := s.turns.SubtreeReads.Stats(); got.Waiting != c.admitted+1 || got.Refused != 2*(round+1) {
						t.Errorf("Stats() = %+v, want %d waiting and 2 more refused", got, c.admitted+1)
					}
					if got := greedy.ac.quota.requests; got != 0 {
						t.Errorf("the quota counts %d requests, want 0", got)
					}
					release()
					other.expect(1, false)
					greedy.expect(c.admitted, false)
				}
			})
		})
	}
}

func TestSubtreeReadsWaitWhileTheirAgentDoesNotRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tier := &subtreeTier{data: make([]byte, maxUnsentSubtrees/2)}
		s := &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{Tier: tier}}
		slow, other := connectAgent(t, s), connectAgent(t, s)
		slow.request(10, "/a")
		if got := tier.reads.Load(); got != 3 {
			t.Errorf("the member has executed %d reads, want one that is being sent and two queued", got)
		}
		other.request(1, "/a")
		other.expect(1, false)
		slow.expect(10, false)

		slow.request(10, "/a")
		slow.link.Fail(net.ErrClosed)
		synctest.Wait()
		if got := s.turns.SubtreeReads.Stats().Waiting; got != 0 {
			t.Errorf("%d reads are waiting after the disconnect, want 0", got)
		}
	})
}

func TestSubtreeReadsThatCompleteTogetherKeepTheConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		a := connectAgent(t, &Server{ctx: t.Context(), turns: turns.NewNode()})
		v := &tiers.View{Data: make([]byte, tiers.MaxReadBytes)}
		for range 16 {
			(&request{conn: a.ac, subtreeWeight: 1}).respondView(v, nil)
		}
		if err := a.ac.link.Err(); err != nil {
			t.Errorf("the connection has failed: %v", err)
		}
	})
}
