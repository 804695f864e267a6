package coord

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/peernet"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/mirror"
	"github.com/strata-coord/strata/tiers/remote"
)

// flawedAgent is an agent.Agent made of parts, between which bugs fit.
type flawedAgent struct {
	client *remote.Client
	tier   *mirror.Tier
	table  tiers.SafeSessions
	own    *session.Keeper
	cfg    agent.Config
}

func (a *flawedAgent) Tier() tiers.Tier             { return a.tier }
func (a *flawedAgent) Sessions() tiers.SafeSessions { return a.table }
func (a *flawedAgent) Member() string               { return a.client.Member() }

func (a *flawedAgent) Session(ctx context.Context) (*session.Session, error) {
	return a.own.Shared(ctx, a.cfg.SessionTimeout)
}

func (a *flawedAgent) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	a.own.Close(ctx, true)
	return errors.Join(a.client.Close(), a.tier.Close())
}

// agentFlaw is a known bug of agents.
type agentFlaw struct {
	late   bool // a feed resumes one change too late
	young  bool // a copy's age starts when the answer comes, not when the question was asked
	greedy bool // a session that has moved on is taken over again
	twice  bool // a write whose member died is sent again, though it was applied
}

func (f agentFlaw) open(ctx context.Context, cfg agent.Config) (program, error) {
	dialer := peernet.NewDialer(cfg.Network, peernet.Options{})
	client, err := remote.Open(remote.Config{
		Members: cfg.Members, Timeout: cfg.Patience, Logger: cfg.Logger,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return dialer.Dial(ctx, peernet.Agents, addr)
		},
	})
	if err != nil {
		return nil, err
	}
	a := &flawedAgent{cfg: cfg, client: client}
	a.tier = mirror.Over(flawedTree{client, f}, mirror.Options{Logger: cfg.Logger})
	a.table = a.tier.Sessions(flawedTable{client.Sessions(), f})
	a.own = session.NewKeeper("agent", a.tier, a.table, cfg.Logger)
	if err := client.Ready(ctx); err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// flawedTree is the far tree with a bug.
type flawedTree struct {
	*remote.Client
	f agentFlaw
}

func (t flawedTree) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	feed, err := t.Client.Feed(q)
	if t.f.late && err == nil && len(q.From) > 0 {
		feed = &lateFeed{Feed: feed}
	}
	if t.f.young && err == nil {
		feed = youngFeed{feed}
	}
	return feed, err
}

type lateFeed struct {
	tiers.Feed
	goesOn bool
}

func (l *lateFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := l.Feed.Next(ctx)
	if err == nil && !l.goesOn && len(b.Changes) > 0 {
		b.Changes, l.goesOn = b.Changes[1:], true
	}
	return b, err
}

type youngFeed struct{ tiers.Feed }

func (y youngFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := y.Feed.Next(ctx)
	if err == nil && b.Complete {
		b.Fresh = time.Now()
	}
	return b, err
}

func (t flawedTree) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	in := t.Client.Submit(ctx, txn)
	if !t.f.twice {
		return in
	}
	at, p := t.Member(), tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		if err != nil || t.Member() == at {
			p.Complete(r, err)
			return
		}
		t.Client.Submit(ctx, txn).Then(func(r tiers.Receipt, err error) { p.Complete(r, err) })
	})
	return p
}

// flawedTable is the far session table with a bug.
type flawedTable struct {
	tiers.SafeSessions
	f agentFlaw
}

func (t flawedTable) Attach(ctx context.Context, id tiers.SessionID, password []byte,
	timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	if !t.f.greedy {
		return t.SafeSessions.Attach(ctx, id, password, timeout, cut)
	}
	return t.SafeSessions.Attach(ctx, id, password, timeout, func(why error) {
		if errors.Is(why, tiers.ErrSessionMoved) {
			go func() {
				<-time.After(300 * time.Millisecond)
				_, _ = t.Attach(context.Background(), id, password, timeout, cut)
			}()
			return
		}
		cut(why)
	})
}

// every has the same fault come again and again, beside one that stays.
func every(
	gap, lasts time.Duration, fault func(*crowd) nemesis.Fault, stays nemesis.Fault,
) func(*crowd) nemesis.Schedule {
	return func(w *crowd) nemesis.Schedule {
		s := nemesis.Schedule{Length: 8 * time.Second}
		if stays != nil {
			s.Steps = append(s.Steps, nemesis.Step{For: s.Length, Fault: stays})
		}
		for at := time.Duration(0); at < s.Length; at += gap {
			s.Steps = append(s.Steps, nemesis.Step{At: at, For: lasts, Fault: fault(w)})
		}
		return s
	}
}

// TestPlantedFleets shows that the checks of TestFleetFaults bite.
func TestPlantedFleets(t *testing.T) {
	longtest.Require(t)
	slow := nemesis.Delay{Low: 20 * time.Millisecond, High: 60 * time.Millisecond}
	bugs := []struct {
		name   string
		flaw   agentFlaw
		faults func(*crowd) nemesis.Schedule
		found  []string // the beginnings of what the checks say, one of which must find it
	}{
		{
			"a feed resumes one change too late", agentFlaw{late: true},
			every(time.Second, 0, (*crowd).moved, nil), []string{"a damaged copy"},
		},
		{
			"an age starts at the answer", agentFlaw{young: true},
			every(2*time.Second, 2*time.Second, (*crowd).slowWay, nil),
			[]string{"an age understated"},
		},
		{ // two agents that do it keep a session alive whose client is dead
			"a session is taken over twice", agentFlaw{greedy: true},
			every(time.Second, 0, (*crowd).moved, nil),
			[]string{"a stolen session", "services differ"},
		},
		{
			"a write is sent again that was applied", agentFlaw{twice: true},
			every(1500*time.Millisecond, 300*time.Millisecond, (*crowd).killedHost, slow),
			[]string{"out of nothing"},
		},
	}
	for _, x := range somePlanted(bugs) {
		t.Run(x.name, func(t *testing.T) {
			for seed := uint64(2); seed <= 40; seed += 2 {
				wrong, _ := crowdTrial{seed: seed, open: x.flaw.open, faults: x.faults}.run(t)
				for _, line := range wrong {
					for _, want := range x.found {
						if strings.HasPrefix(line, want) {
							t.Logf("seed %d: %.300s", seed, line)
							return
						}
					}
				}
				t.Logf("seed %d finds %.500q", seed, wrong)
			}
			t.Error("not found")
		})
	}
}
