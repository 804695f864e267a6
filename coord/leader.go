package coord

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

const (
	// leaderCallTimeout bounds what the leader does for one call; a new voter may have to be sent
	// everything.
	leaderCallTimeout = time.Minute
	// noLeaderTimeout is how long a call waits for a leader.
	noLeaderTimeout = 5 * time.Second
)

// leaderClient has the leader do what only the leader can, whichever member that is.
type leaderClient struct {
	self   string
	port   *peernet.Port
	strong *strong.Tier
	roster *roster
}

// leaderCall is something that the leader is to do.
type leaderCall struct {
	method byte
	call   any                                     // for wire.Marshal
	here   func(ctx context.Context) *leaderAnswer // does it where this member leads
	// before, if any, returns why the leader is not asked. It is called before each attempt.
	before func() error
	// again, if any, is told of answers that send the call on to the next leader.
	again func(*leaderAnswer)
}

// do returns the leader's answer. Errors: that of the answer; tiers.ErrUnavailable without a
// leader; tiers.ErrUnknownOutcome: the leader was lost meanwhile.
func (l *leaderClient) do(ctx context.Context, c *leaderCall) (*leaderAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderCallTimeout)
	defer cancel()
	asked := time.Now() // since when no leader has answered
	for {
		if c.before != nil {
			if err := c.before(); err != nil {
				return nil, err
			}
		}
		moved := l.strong.LeaderChanged()
		a, heard := l.ask(ctx, c)
		switch {
		case heard && !a.Again:
			return a, a.fault()
		case heard:
			if c.again != nil {
				c.again(a)
			}
			asked = time.Now()
		case time.Since(asked) > noLeaderTimeout:
			return nil, fmt.Errorf("%w: no leader answers: a majority of the voters must reach "+
				"each other", tiers.ErrUnavailable)
		}
		select {
		case <-moved:
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return nil, &tiers.UnknownOutcomeError{Cause: context.Cause(ctx)}
		}
	}
}

// ask hands the call to the leader: here, if it is this member, or elsewhere. heard is false if
// nobody can have acted on it.
func (l *leaderClient) ask(ctx context.Context, c *leaderCall) (a *leaderAnswer, heard bool) {
	if l.strong.Leads() {
		return c.here(ctx), true
	}
	name, addr := l.strong.Leader()
	if now, ok := l.roster.address(name); ok {
		addr = now
	}
	if name == "" || name == l.self {
		return nil, false
	}
	dialCtx, cancel := context.WithTimeout(ctx, helloTimeout)
	conn, err := l.port.DialMember(dialCtx, peernet.Hello, name, addr)
	cancel()
	if err != nil {
		return nil, false
	}
	client := peernet.NewClient(func(context.Context) (net.Conn, error) { return conn, nil })
	defer client.Close()
	body, err := wire.Marshal(c.call)
	if err != nil {
		return refusal(fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)), true
	}
	b, err := client.Call(ctx, c.method, body)
	a = new(leaderAnswer)
	if err == nil {
		err = wire.Unmarshal(b, a)
	}
	if err != nil {
		return refusal(fmt.Errorf("leader %s: %w", name, err)), true
	}
	return a, true
}

// leaderMethod answers calls of other members' leaderClients. What was begun does not end with
// their connections, but with running.
func leaderMethod[C any](
	running context.Context, do func(context.Context, *C) *leaderAnswer,
) peernet.Method {
	return peernet.Method{Handle: func(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
		call := new(C)
		if err := wire.Unmarshal(body, call); err != nil {
			return nil, fmt.Errorf("malformed %T: %w", *call, err)
		}
		ctx, cancel := context.WithTimeout(running, leaderCallTimeout)
		defer cancel()
		b, err := wire.Marshal(do(ctx, call))
		if err != nil {
			return nil, fmt.Errorf("coord: encode the leader's answer: %w", err)
		}
		return b, nil
	}}
}

// leaderAnswer is the leader's answer to a leaderCall.
type leaderAnswer struct {
	_msgpack struct{} `msgpack:",as_array"`
	Again    bool     // ask the leader again: this member is not, or not any more
	Going    bool     // for the next one
	Fault    uint8    // what is wrong, by its place in faults; 0: nothing
	Why      string
	Data     []byte
	Stat     tiers.Stat
	Zxid     tiers.Zxid
}

// faults are the errors that travel. New ones are added at the end.
var faults = []error{
	nil, tiers.ErrUnknownOutcome, tiers.ErrUnavailable, tiers.ErrStandalone,
	tiers.ErrReconfigInProgress, tiers.ErrBadVersion, tiers.ErrBadArguments,
	tiers.ErrNewConfigNoQuorum, tiers.ErrNoAuth, ErrCantFollow,
}

// refusal is the answer that says err; an error that has no name of its own means that nobody knows
// what was done.
func refusal(err error) *leaderAnswer {
	a := &leaderAnswer{Fault: 1, Why: err.Error()}
	for i, f := range faults {
		if f != nil && errors.Is(err, f) {
			a.Fault = uint8(i)
			break
		}
	}
	return a
}

// fault is the error of an answer.
func (a *leaderAnswer) fault() error {
	switch {
	case a.Fault == 0:
		return nil
	case a.Fault == 1 || int(a.Fault) >= len(faults):
		return &tiers.UnknownOutcomeError{Cause: errors.New(a.Why)}
	}
	return &relayed{faults[a.Fault], a.Why}
}

// relayed is an error of the leader, in its words.
type relayed struct {
	kind error
	why  string
}

func (e *relayed) Error() string { return e.why }
func (e *relayed) Unwrap() error { return e.kind }
