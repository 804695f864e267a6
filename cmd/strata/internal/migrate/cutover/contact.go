package cutover

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/retry"
)

// contact records when each voter last responded to a coordinator that drives a switch.
//
// Without a majority, a coordinator can neither finish nor abort a switch, but its heartbeats to
// the other servers would prevent a takeover; see lease. Once no majority has responded for
// silenceLimit, its requests therefore stop counting as heartbeats.
//
// Nothing else changes, because silence does not show whether a step has succeeded. The coordinator
// keeps waiting for the step, and keeps pinging. If the majority returns before a takeover, the
// heartbeats and the switch continue. If it returns later, the agents reject the outdated ballot,
// and the coordinator reports the outcome of the takeover.
type contact struct {
	mu    sync.Mutex
	heard map[string]time.Time // has an entry for each voter
}

// newContact treats all voters as having just responded, so that the first step takes the lease.
func newContact(peers []Peer) *contact {
	k := &contact{heard: make(map[string]time.Time)}
	for _, p := range peers {
		if p.Voter {
			k.heard[p.Name] = time.Now()
		}
	}
	return k
}

// record notes a response of the named server.
func (k *contact) record(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, isVoter := k.heard[name]; isVoter {
		k.heard[name] = time.Now()
	}
}

// hasMajority reports whether a majority of the voters has responded within the last period.
func (k *contact) hasMajority(period time.Duration) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	n := 0
	for _, at := range k.heard {
		if time.Since(at) < period {
			n++
		}
	}
	return n > len(k.heard)/2
}

// driving returns a copy of c that keeps the lease while it waits for responses, as long as it
// reaches a majority.
func (c *Coordinator) driving() *Coordinator {
	d := *c
	d.contact = newContact(c.Peers)
	return &d
}

func (c *Coordinator) isDriving() bool { return c.contact != nil }

// isCutOff reports whether c drives a switch, and no majority has responded within the last period.
func (c *Coordinator) isCutOff(period time.Duration) bool {
	return c.isDriving() && !c.contact.hasMajority(period)
}

// call sends q to one server. The request is a heartbeat if c may renew the lease.
func (c *Coordinator) call(ctx context.Context, name string, q Request) (*Response, error) {
	q.Peers = c.Peers
	q.Heartbeat = c.isDriving() && c.contact.hasMajority(silenceLimit)
	r, err := c.Transport.Call(ctx, name, &q)
	if err != nil {
		return nil, err
	}
	if c.isDriving() {
		c.contact.record(name)
	}
	return r, nil
}

// deliver is like call, but repeats a step of a switch that could not be sent. Silence then has the
// same effect whether or not a connection was already open.
func (c *Coordinator) deliver(ctx context.Context, name string, q Request) (*Response, error) {
	for {
		r, err := c.call(ctx, name, q)
		if !errors.Is(err, errNotSent) || !c.isDriving() || q.Step == StepStatus ||
			retry.Sleep(ctx, heartbeatInterval) != nil {
			return r, err
		}
	}
}
