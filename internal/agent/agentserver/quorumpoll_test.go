package agentserver

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/internal/wire"
)

func TestQuorumPollsAreSpacedWhileAnElectionCanSucceed(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var down atomic.Bool
		s := &Server{ctx: t.Context(), turns: turns.NewNode(), cfg: Config{QuorumDown: down.Load}}
		a := connectAgent(t, s)
		poll := func(spacing time.Duration) {
			t.Helper()
			const polls = 2 * maxQuorumPollDelay / quorumPollSpacing
			for range polls {
				a.link.Send(protocol.Message{Kind: protocol.KindQuorumDown})
			}
			start := time.Now()
			for i := range polls {
				var got bool
				f, err := a.link.Read()
				if err != nil || wire.Unmarshal(f.Body, &got) != nil || got != down.Load() {
					t.Fatalf("response %d = %v, %v, want %v", i, got, err, down.Load())
				}
				if took, want := time.Since(start), min(i*spacing, maxQuorumPollDelay); took != want {
					t.Fatalf("response %d took %v, want %v", i, took, want)
				}
			}
		}
		poll(quorumPollSpacing)
		time.Sleep(quorumPollSpacing) // a herd delays no later poll
		time.AfterFunc(maxQuorumPollDelay/2+1, func() { down.Store(true) })
		poll(quorumPollSpacing)
		poll(0)
	})
}
