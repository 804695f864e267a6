package coord

import (
	"context"
	"flag"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/internal/sessions"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// injectedSessionBug is an injected bug, the faults that trigger it, and the checks that detect it.
type injectedSessionBug struct {
	name   string
	tune   func(*Config)
	faults func(*rand.Rand) nemesis.Schedule
	steady bool
	rounds int      // defaults to 1
	found  []string // prefixes of the violations that count as detection
}

var maxInjectedBugs = flag.Int("injected.bugs", 0,
	"number of bugs that each TestInjectedBugs test injects; 0 means all")

// selectInjectedBugs returns the bugs that the -injected.bugs flag selects.
func selectInjectedBugs[T any](bugs []T) []T {
	if *maxInjectedBugs > 0 {
		return bugs[:min(*maxInjectedBugs, len(bugs))]
	}
	return bugs
}

// flawedLog injects bugs into the replicated tree.
type flawedLog struct {
	sessions.Replicated
	unlisted       bool // sessions that own only eventual znodes are not logged
	dropHeartbeats bool // heartbeats are not forwarded
	dropEndEvents  bool // listeners are not notified when a session ends
}

func (f flawedLog) TreeOf() tiers.Tier { return tiers.TreeOf(f.Replicated) }

func (f flawedLog) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if op := txn.Ops[0]; f.unlisted && op.Kind == tiers.OpOpenSession && op.Path == "" {
		if state, _ := f.SessionState(txn.Session); state == sessions.Unknown {
			return tiers.Completed(tiers.Receipt{}, nil)
		}
	}
	return f.Replicated.Submit(ctx, txn)
}

func (f flawedLog) Touch(id tiers.SessionID) {
	if !f.dropHeartbeats {
		f.Replicated.Touch(id)
	}
}

func (f flawedLog) OnSessionEnd(g func(tiers.SessionID)) {
	if !f.dropEndEvents {
		f.Replicated.OnSessionEnd(g)
	}
}

// flawedLogs returns an option that gives the session table a flawedLog.
func flawedLogs(f flawedLog) func(*Config) {
	return func(c *Config) {
		c.sessionParts = func(s *sessions.Config) {
			f := f
			f.Replicated = s.Replicated
			s.Replicated = f
		}
	}
}

// forgetfulPeers reports a session as ended if the responding peer does not hold it.
type forgetfulPeers struct{ sessions.Peers }

func (f forgetfulPeers) Take(
	ctx context.Context, requests []sessions.Handover,
	answered func([]sessions.Taken), late func(int, sessions.Answer),
) {
	f.Peers.Take(ctx, requests, func(taken []sessions.Taken) {
		for _, t := range taken {
			for i, a := range t.Answers {
				t.Answers[i].Ended = !a.Held && !a.Logged
			}
		}
		answered(taken)
	}, late)
}

// flawedRegister injects bugs into the eventual tier's view of the session register.
type flawedRegister struct {
	eventual.Register
	neverExpire        bool // no session ever ends
	finalWithoutQuorum bool // expiry without a quorum is permanent
}

func (f flawedRegister) Life(id tiers.SessionID) eventual.Life {
	switch life := f.Register.Life(id); {
	case f.neverExpire && life == eventual.LifeEnded:
		return eventual.LifeLive
	case f.finalWithoutQuorum && !f.Register.Decides():
		return eventual.LifeUnknown
	default:
		return life
	}
}

func (f flawedRegister) Decides() bool { return f.finalWithoutQuorum || f.Register.Decides() }

func flawedRegisters(f flawedRegister) func(*Config) {
	return func(c *Config) {
		c.gossipParts = func(g *eventual.Config) {
			f := f
			f.Register = g.Register
			g.Register = f
		}
	}
}

// flawedRoutes corrupts the Stats that clients read.
type flawedRoutes struct {
	sessions.Router
	flaw func(*tiers.Stat)
}

func (f flawedRoutes) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := f.Router.Read(ctx, q)
	f.flaw(&v.Stat)
	return v, err
}

func flawedStats(flaw func(*tiers.Stat)) func(*Config) {
	return func(c *Config) {
		c.sessionParts = func(s *sessions.Config) { s.Router = flawedRoutes{s.Router, flaw} }
	}
}

// TestInjectedBugsAreDetectedBySessionFaultSuite injects known bugs and checks that
// TestSessionAndEphemeralsShareLifetime detects each of them.
func TestInjectedBugsAreDetectedBySessionFaultSuite(t *testing.T) {
	longtest.Require(t)
	bugs := []injectedSessionBug{
		{
			name: "heartbeats are not forwarded", tune: flawedLogs(flawedLog{dropHeartbeats: true}),
			faults: restartSchedule, steady: true, found: []string{"session expired early",
				"session lost", "registration missing"},
		},
		{
			name: "expiry leaves eventual znodes", tune: func(c *Config) {
				flawedLogs(flawedLog{dropEndEvents: true})(c)
				flawedRegisters(flawedRegister{neverExpire: true})(c)
			},
			faults: restartSchedule, found: []string{"orphaned znodes"},
		},
		{
			name: "unknown session counts as expired", faults: restartSchedule, steady: true, found: []string{"session expired early", "session lost"},
			tune: func(c *Config) {
				flawedLogs(flawedLog{unlisted: true})(c)
				parts := c.sessionParts
				c.sessionParts = func(s *sessions.Config) { parts(s); s.Peers = forgetfulPeers{s.Peers} }
			},
		},
		{
			name: "expiry without a quorum is permanent", tune: flawedRegisters(flawedRegister{finalWithoutQuorum: true}),
			faults: noQuorumSchedule, rounds: 2, found: []string{"live session lost a znode",
				"Stat decreased"},
		},
		{
			name: "registrations are not persisted", faults: restartSchedule, steady: true,
			tune:  func(c *Config) { c.gossipParts = func(g *eventual.Config) { g.Dir = "" } },
			found: []string{"live session lost a znode", "registration missing"},
		},
		{
			name: "mzxid ignores data changes", faults: restartSchedule, steady: true,
			tune:  flawedStats(func(s *tiers.Stat) { s.Mzxid = s.Czxid }),
			found: []string{"Stat reused"},
		},
		{
			name: "cversion ignores child changes", faults: restartSchedule,
			steady: true,
			tune:   flawedStats(func(s *tiers.Stat) { s.Cversion, s.Pzxid = 0, s.Czxid }),
			found:  []string{"Stat reused"},
		},
		{
			name:   "owners of registrations are not logged",
			tune:   flawedLogs(flawedLog{unlisted: true}),
			faults: partitionSchedule, found: []string{"session expired early", "orphaned znodes",
				"members differ"},
		},
	}
	for _, x := range selectInjectedBugs(bugs) {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			// Scheduling is nondeterministic, and a seed detects the rarest bug only 40% of the
			// time.
			for seed := uint64(2); seed <= 40; seed++ {
				violations, _ := sessionTrial{seed: seed, rounds: max(x.rounds, 1),
					faults: x.faults, steady: x.steady, tune: x.tune}.run(t)
				for _, line := range violations {
					for _, want := range x.found {
						if strings.HasPrefix(line, want) {
							return
						}
					}
				}
				t.Logf("seed %d reported only %.500q", seed, violations)
			}
			t.Error("no seed detected the injected bug")
		})
	}
}
