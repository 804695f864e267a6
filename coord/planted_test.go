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

// plantedLife is a known bug, the faults that bring it out, and what must find it.
type plantedLife struct {
	name   string
	tune   func(*Config)
	faults func(*rand.Rand) nemesis.Schedule
	steady bool
	rounds int      // 0: one
	found  []string // the checks, one of which must find it: the beginnings of what they say
}

var plantedBugs = flag.Int("planted.bugs", 0,
	"how many bugs each of the tests TestPlanted... plants: the first of them; 0: all")

// somePlanted are the bugs that are to be planted.
func somePlanted[T any](bugs []T) []T {
	if *plantedBugs > 0 {
		return bugs[:min(*plantedBugs, len(bugs))]
	}
	return bugs
}

// flawedLog is the replicated tree with a bug.
type flawedLog struct {
	sessions.Replicated
	unlisted bool // owners of eventual znodes are not listed
	deaf     bool // heartbeats are not passed on
	endless  bool // nobody hears of the ends of sessions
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
	if !f.deaf {
		f.Replicated.Touch(id)
	}
}

func (f flawedLog) OnSessionEnd(g func(tiers.SessionID)) {
	if !f.endless {
		f.Replicated.OnSessionEnd(g)
	}
}

// flawedLogs gives the session table such a tree.
func flawedLogs(f flawedLog) func(*Config) {
	return func(c *Config) {
		c.sessionParts = func(s *sessions.Config) {
			f := f
			f.Replicated = s.Replicated
			s.Replicated = f
		}
	}
}

// forgetful members take a session that nobody who answers holds for an ended one.
type forgetful struct{ sessions.Peers }

func (f forgetful) Take(
	ctx context.Context, id tiers.SessionID, asOf tiers.Zxid, late func(sessions.Answer),
) map[string]sessions.Answer {
	answers := f.Peers.Take(ctx, id, asOf, late)
	for name, a := range answers {
		a.Ended = !a.Held && !a.Logged
		answers[name] = a
	}
	return answers
}

// flawedRegister is the register as the eventual tier sees it, with a bug.
type flawedRegister struct {
	eventual.Register
	immortal bool // no session ever ends
	hasty    bool // what is given up without a majority is given up for good
}

func (f flawedRegister) Life(id tiers.SessionID) eventual.Life {
	switch life := f.Register.Life(id); {
	case f.immortal && life == eventual.LifeEnded:
		return eventual.LifeLive
	case f.hasty && !f.Register.Decides():
		return eventual.LifeUnknown
	default:
		return life
	}
}

func (f flawedRegister) Decides() bool { return f.hasty || f.Register.Decides() }

func flawedRegisters(f flawedRegister) func(*Config) {
	return func(c *Config) {
		c.gossipParts = func(g *eventual.Config) {
			f := f
			f.Register = g.Register
			g.Register = f
		}
	}
}

// flawedRoutes are the trees as clients read them, with a bug.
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

// TestPlantedLives shows that the checks of TestOneLife bite.
func TestPlantedLives(t *testing.T) {
	longtest.Require(t)
	bugs := []plantedLife{
		{
			name: "heartbeats stay at the member", tune: flawedLogs(flawedLog{deaf: true}),
			faults: restarts, steady: true, found: []string{"early end", "a lost session", "a registration out of sight"},
		},
		{
			name: "a session's end takes only what is in the log", tune: func(c *Config) {
				flawedLogs(flawedLog{endless: true})(c)
				flawedRegisters(flawedRegister{immortal: true})(c)
			},
			faults: restarts, found: []string{"znodes without"},
		},
		{
			name: "nobody knows it, so it has ended", faults: restarts, steady: true, found: []string{"early end", "a lost session"},
			tune: func(c *Config) {
				flawedLogs(flawedLog{unlisted: true})(c)
				parts := c.sessionParts
				c.sessionParts = func(s *sessions.Config) { parts(s); s.Peers = forgetful{s.Peers} }
			},
		},
		{
			name: "without a majority it is gone for good", tune: flawedRegisters(flawedRegister{hasty: true}),
			faults: visits, rounds: 2, found: []string{"a session without", "a Stat falls"},
		},
		{
			name: "instances are kept in memory alone", faults: restarts, steady: true,
			tune:  func(c *Config) { c.gossipParts = func(g *eventual.Config) { g.Dir = "" } },
			found: []string{"a session without", "a registration out of sight"},
		},
		{
			name: "the mzxid does not rise with changes of data", faults: restarts, steady: true,
			tune:  flawedStats(func(s *tiers.Stat) { s.Mzxid = s.Czxid }),
			found: []string{"an old Stat"},
		},
		{
			name: "the cversion does not rise with changes of the list", faults: restarts,
			steady: true,
			tune:   flawedStats(func(s *tiers.Stat) { s.Cversion, s.Pzxid = 0, s.Czxid }),
			found:  []string{"an old Stat"},
		},
		{
			name:   "who owns instances is known to its member alone",
			tune:   flawedLogs(flawedLog{unlisted: true}),
			faults: cuts, found: []string{"early end", "znodes without", "members differ"},
		},
	}
	for _, x := range somePlanted(bugs) {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			// A seed finds the rarest of them two times in five, as goroutines take turns by
			// chance.
			for seed := uint64(2); seed <= 40; seed++ {
				wrong, _ := lifeTrial{seed: seed, rounds: max(x.rounds, 1), faults: x.faults, steady: x.steady, tune: x.tune}.run(t)
				for _, line := range wrong {
					for _, want := range x.found {
						if strings.HasPrefix(line, want) {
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
