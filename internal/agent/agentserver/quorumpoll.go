package agentserver

import (
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/retry"
)

// The responses to KindQuorumDown are quorumPollSpacing apart, but none waits for longer than
// maxQuorumPollDelay.
const (
	quorumPollSpacing  = 10 * time.Millisecond
	maxQuorumPollDelay = time.Second
)

// pollPacer spaces the responses to KindQuorumDown on all connections. It is safe for concurrent
// use.
//
// Until its failover is complete, an agent repeats that request 100 ms after each response. That
// costs several times as much as an idle agent, so a herd would delay its own recovery, and then poll
// for even longer.
type pollPacer struct {
	mu   sync.Mutex
	next time.Time // the earliest time for another response; guarded by mu
}

// reserve returns the delay of one response.
func (p *pollPacer) reserve() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	delay := min(max(time.Until(p.next), 0), maxQuorumPollDelay)
	p.next = time.Now().Add(delay + quorumPollSpacing)
	return delay
}

// pollQuorum handles KindQuorumDown. It reports a failed quorum without delay.
func (ac *agentConn) pollQuorum(f protocol.Frame) error {
	isDown := func() bool { return ac.cfg.QuorumDown != nil && ac.cfg.QuorumDown() }
	if err := ac.admit(&f); err != nil {
		return err
	}
	ac.work.Go(func() {
		defer ac.finish(&f)
		down := isDown()
		if !down && retry.Sleep(ac.ctx, ac.server.quorumPolls.reserve()) == nil {
			down = isDown()
		}
		ac.respondTo(&f, 20, func() any { return down })
	})
	return nil
}
