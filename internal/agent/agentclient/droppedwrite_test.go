package agentclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// writePair scripts two writes of one session, of which the first is dropped or rejected.
type writePair struct {
	*testCluster
	c     *Client
	lease tiers.Lease
	// strict sets Txn.Pipeline, as a ZooKeeper connection does.
	strict        bool
	firstMode     tiers.CreateMode
	secondOp      tiers.Op
	abandonFirst  context.CancelFunc
	first, second *tiers.Pending
}

const firstPath = "/first"

func (p *writePair) submit(ctx context.Context, op tiers.Op) *tiers.Pending {
	txn := tiers.Txn{Session: p.lease.ID, Ops: []tiers.Op{op}}
	if p.strict {
		txn.Pipeline = p.lease.Pipeline
	}
	return p.c.Submit(ctx, txn)
}

func (p *writePair) submitFirst() {
	var ctx context.Context
	ctx, p.abandonFirst = context.WithCancel(p.t.Context())
	p.first = p.submit(ctx, create(firstPath, p.firstMode))
}

func (p *writePair) submitSecond() { p.second = p.submit(p.t.Context(), p.secondOp) }

// failFirst makes the members fail the first write with err.
func (p *writePair) failFirst(err error) {
	p.submitFault.Store(&submitFault{path: firstPath, err: err})
}

// loseMember disconnects the client's member, and discards the messages in flight.
func (p *writePair) loseMember() {
	host, _, _ := net.SplitHostPort(p.addrs[p.c.Member()[1]-'1'])
	p.net.Down(host)
}

// submitFault is an error with which the members fail the writes to a path.
type submitFault struct {
	path string
	err  error
}

// failThenResend loses the second write in flight, after the first has failed.
func failThenResend(err error) func(*writePair) {
	return func(p *writePair) {
		p.failFirst(err)
		p.submitFirst()
		time.Sleep(oneWayDelay * 3 / 2)
		p.submitSecond()
		time.Sleep(oneWayDelay * 3 / 4)
		p.loseMember()
	}
}

// failThenResendBeforeThird is like failThenResend, but a third write follows the failure.
func failThenResendBeforeThird(p *writePair) {
	failThenResend(tiers.ErrUnavailable)(p)
	p.submit(p.t.Context(), create("/third", tiers.Persistent))
}

// failBeforeArrival fails the first write while the second is on its way to the same member.
func failBeforeArrival(err error) func(*writePair) {
	return func(p *writePair) {
		p.failFirst(err)
		p.submitFirst()
		p.submitSecond()
	}
}

// failThenSubmit submits the second write once the first has failed.
func failThenSubmit(err error) func(*writePair) {
	return func(p *writePair) {
		p.failFirst(err)
		p.submitFirst()
		time.Sleep(3 * oneWayDelay)
		p.submitSecond()
	}
}

func loseBoth(p *writePair) {
	p.submitFirst()
	p.submitSecond()
	time.Sleep(oneWayDelay / 2)
	p.loseMember()
}

func loseFirstThenSubmit(p *writePair) {
	p.submitFirst()
	time.Sleep(oneWayDelay / 2)
	p.loseMember()
	time.Sleep(oneWayDelay / 2)
	p.submitSecond()
}

func loseSequentialFirst(p *writePair) {
	p.firstMode = tiers.PersistentSequential
	loseFirstThenSubmit(p)
}

// loseSequentialFirstAndAnother submits the second write when the first has failed, but while a
// write between them has no result yet.
func loseSequentialFirstAndAnother(p *writePair) {
	p.firstMode = tiers.PersistentSequential
	p.submitFirst()
	p.submit(p.t.Context(), create("/between", tiers.Persistent))
	submitted := make(chan struct{})
	p.first.Then(func(tiers.Receipt, error) {
		p.submitSecond()
		close(submitted)
	})
	time.Sleep(oneWayDelay / 2)
	p.loseMember()
	<-submitted
}

func loseBothAndFirstOutcome(p *writePair) {
	var lookups int
	p.editOutcome.Store(new(func(o *tiers.Outcome) {
		lookups++
		if lookups == 2 { // the lookups go from last to first
			o.Fate = tiers.FateAmbiguous
		}
	}))
	loseBoth(p)
}

func loseBothThenAbandonFirst(p *writePair) {
	loseBoth(p)
	p.abandonFirst()
}

func abandonFirstThenSubmit(p *writePair) {
	p.submitFirst()
	time.Sleep(oneWayDelay / 2)
	p.loseMember()
	p.abandonFirst()
	time.Sleep(oneWayDelay / 2)
	p.submitSecond()
}

func loseBothThenDetach(p *writePair) {
	loseBoth(p)
	p.c.Sessions().Detach(p.lease)
}

func detachThenSubmit(p *writePair) {
	p.submitFirst()
	p.loseMember()
	p.c.Sessions().Detach(p.lease)
	p.submitSecond()
}

// replaceHolder submits the second write after another holder has attached the session.
func replaceHolder(p *writePair) {
	p.submitFirst()
	_, err := p.c.Sessions().Attach(p.t.Context(), p.lease.ID, p.lease.Password[:], time.Minute, func(error) {})
	if err != nil {
		p.t.Fatal(err)
	}
	p.submitSecond()
}

// straddleReattach submits the writes just before and after the client learns that a member without
// a quorum has attached the session. The member rejects the first, which has the old attachment.
func straddleReattach(p *writePair) {
	fault := &attachFault{id: p.lease.ID, err: tiers.ErrUnavailable}
	p.attachFault.Store(fault)
	p.alone.Store(1<<len(p.addrs) - 1)
	p.loseMember()
	time.Sleep(5 * time.Second)
	attempts := fault.count.Load()
	polltest.Until(p.t, "the member refuses another attach", time.Millisecond, time.Minute,
		func() bool { return fault.count.Load() > attempts })
	p.attachFault.Store(nil)
	// The refusal, the next attach and its response each take oneWayDelay.
	time.Sleep(unresolvedRetry + 3*oneWayDelay - oneWayDelay/2)
	p.submitFirst()
	time.Sleep(oneWayDelay)
	p.submitSecond()
}

// outlastOutage submits the second write after an outage that has failed the first.
func outlastOutage(p *writePair) {
	p.submitFirst()
	for _, addr := range p.addrs {
		host, _, _ := net.SplitHostPort(addr)
		p.net.Down(host)
	}
	p.awaitResult(p.first)
	for _, addr := range p.addrs {
		host, _, _ := net.SplitHostPort(addr)
		p.net.Up(host)
	}
	time.Sleep(10 * time.Second)
	p.submitSecond()
}

func (p *writePair) awaitResult(write *tiers.Pending) error {
	p.t.Helper()
	polltest.Until(p.t, "the write has a result", oneWayDelay, time.Minute, write.Answered)
	_, err, _ := write.Result()
	return err
}

// The applied writes of a session must be a prefix of those that it submitted, apart from writes
// that were rejected for their content.
func TestWriteAfterDroppedWriteIsNotApplied(t *testing.T) {
	// A rule specifies whether the second write is applied.
	type rule func(strict bool) bool
	always := func(bool) bool { return true }
	never := func(bool) bool { return false }
	// Without Txn.Pipeline, a write does not depend on those whose callers have stopped waiting.
	unlessStrict := func(strict bool) bool { return !strict }

	type scenario struct {
		eventual bool
		script   func(*writePair)
		applied  rule
	}
	scenarios := map[string]scenario{
		"both are resent":                    {false, loseBoth, always},
		"first has an ambiguous outcome":     {false, loseBothAndFirstOutcome, never},
		"first is abandoned later":           {false, loseBothThenAbandonFirst, never},
		"first is abandoned earlier":         {false, abandonFirstThenSubmit, unlessStrict},
		"first fails in an outage":           {false, outlastOutage, unlessStrict},
		"a third write follows":              {false, failThenResendBeforeThird, never},
		"session is reattached in between":   {false, straddleReattach, never},
		"session is detached in between":     {false, detachThenSubmit, unlessStrict},
		"session has a new holder":           {false, replaceHolder, unlessStrict},
		"eventual: another write is pending": {true, loseSequentialFirstAndAnother, never},
		"session is detached":                {false, loseBothThenDetach, never},
		"eventual: first is lost":            {true, loseFirstThenSubmit, unlessStrict},
		"eventual: sequential first is lost": {true, loseSequentialFirst, never},
		"eventual: first is abandoned later": {true, loseBothThenAbandonFirst, never},
		"eventual: first fails in an outage": {true, outlastOutage, unlessStrict},
	}
	for name, err := range map[string]error{
		"unavailable": tiers.ErrUnavailable, "moved": tiers.ErrSessionMoved, "closed": tiers.ErrClosed,
		"unknown": &tiers.UnknownOutcomeError{Cause: errors.New("timeout")},
	} {
		scenarios[name+", then a failover"] = scenario{false, failThenResend(err), never}
		scenarios[name+" before second arrives"] = scenario{false, failBeforeArrival(err), never}
		scenarios[name+" before second is submitted"] = scenario{false, failThenSubmit(err), unlessStrict}
	}
	for name, err := range map[string]error{
		"bad version": tiers.ErrBadVersion,
		"no space":    fmt.Errorf("%w: %w", tiers.ErrUnavailable, tiers.ErrNoSpace),
		"throttled":   &tiers.LimitedError{},
	} {
		scenarios[name+", then a failover"] = scenario{false, failThenResend(err), always}
		scenarios[name+" before second arrives"] = scenario{false, failBeforeArrival(err), always}
	}
	const target = "/target"
	// A delete may release a lock, so it is resent ahead of other writes.
	secondOps := []tiers.Op{
		{Kind: tiers.OpSetData, Path: target, Version: tiers.AnyVersion},
		{Kind: tiers.OpDelete, Path: target, Version: tiers.AnyVersion},
	}
	for name, s := range scenarios {
		for _, strict := range []bool{false, true} {
			for _, op := range secondOps {
				t.Run(fmt.Sprintf("%s/strict=%v/%v", name, strict, op.Kind), func(t *testing.T) {
					faketime.Test(t, func(t *testing.T) {
						contract := memtier.Full
						contract.ReplicatedZxids = !s.eventual
						h := newTestCluster(t, 2, memtier.Options{Contract: contract})
						p := &writePair{testCluster: h, c: h.client(), strict: strict, secondOp: op}
						var err error
						p.lease, err = p.c.Sessions().Open(t.Context(), time.Minute, func(error) {})
						if err == nil {
							err = p.awaitResult(p.submit(t.Context(), create(target, tiers.Persistent)))
						}
						if err != nil {
							t.Fatal(err)
						}
						h.net.SetDelay(oneWayDelay, oneWayDelay)

						s.script(p)
						err = p.awaitResult(p.second)
						time.Sleep(time.Second) // for a resend that the result does not show
						v, readErr := h.Tier.Read(t.Context(), tiers.Query{Path: target})
						applied, want := readErr != nil || v.Stat.Version > 0, s.applied(strict)
						if applied != want {
							t.Errorf("second write applied = %v, want %v", applied, want)
						}
						if (err == nil) != want {
							t.Errorf("second write = %v, want success = %v", err, want)
						}
					})
				})
			}
		}
	}
}
