package lease

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// The model tests run the state machines against a cluster whose true state is known, on seeded
// random schedules, and check three properties after every step:
//
//   - Safety: no holder is reported safe at a time when the cluster may have expired its session.
//   - Missing information never extends a lease.
//   - Liveness: a holder whose heartbeat was confirmed is not reported unsafe without cause.

const (
	modelSession tiers.SessionID = 1
	modelTimeout                 = 9 * time.Second
)

// sessionState is the session's state in the replicated tree at one zxid.
type sessionState struct {
	locks int
	ended bool
}

// clusterModel is the true state of a cluster with one session, and the knowledge of that session's
// client.
type clusterModel struct {
	t     *testing.T
	rng   *rand.Rand
	seed  uint64
	trace []string

	now     time.Time
	log     []sessionState // indexed by zxid
	timeout time.Duration  // the timeout in the log
	expiry  time.Time      // the earliest time at which the cluster may expire the session

	held int        // locks that the client has acquired and not released
	seen tiers.Zxid // the last zxid that the client has seen
}

// step is an event that a schedule can contain.
type step struct {
	name   string
	weight int
	run    func()
}

// runModel runs the model that start returns, on many schedules. Each schedule has its own mix of
// steps, so that some contain long outages and others none.
func runModel(t *testing.T, start func(*clusterModel) (steps []step, check func())) {
	for seed := range longtest.PickQuick[uint64](1500, 4000) {
		w := &clusterModel{
			t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0),
			log: make([]sessionState, 2), timeout: modelTimeout,
		}
		w.renew()
		steps, check := start(w)
		var mix []step
		for _, s := range append(steps,
			step{"wait", 4, func() { w.now = w.now.Add(w.upTo(modelTimeout / 3)) }},
			step{"expire", 1, w.expire},
			step{"unrelated write", 1, func() { w.commit(0) }},
		) {
			for range s.weight * w.rng.IntN(4) {
				mix = append(mix, s)
			}
		}
		for i := 0; i < 120 && len(mix) > 0; i++ {
			s := mix[w.rng.IntN(len(mix))]
			w.now, w.trace = w.now.Add(time.Millisecond), append(w.trace, s.name)
			s.run()
			check()
		}
	}
}

func (w *clusterModel) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("seed %d: %s\nafter: %s", w.seed, fmt.Sprintf(format, args...),
		strings.Join(w.trace, ", "))
}

func (w *clusterModel) upTo(d time.Duration) time.Duration {
	return time.Duration(w.rng.Int64N(int64(d)))
}
func (w *clusterModel) oneIn(n int) bool    { return w.rng.IntN(n) == 0 }
func (w *clusterModel) zxid() tiers.Zxid    { return tiers.Zxid(len(w.log) - 1) }
func (w *clusterModel) state() sessionState { return w.log[w.zxid()] }

// renew delivers a heartbeat to a quorum, and reports whether it was confirmed.
func (w *clusterModel) renew() bool {
	if !w.state().ended {
		w.expiry = w.now.Add(w.timeout)
	}
	return !w.state().ended
}

// commit appends an entry that adds n locks, and reports whether the session is alive.
func (w *clusterModel) commit(n int) bool {
	s := w.state()
	if !s.ended {
		s.locks += n
	}
	w.log = append(w.log, s)
	return !s.ended
}

// expire ends the session if it has timed out. The client is not notified.
func (w *clusterModel) expire() {
	if w.oneIn(8) {
		w.now = later(w.now, w.expiry)
	}
	if !w.now.Before(w.expiry) {
		w.log = append(w.log, sessionState{ended: true})
	}
}

// unlock makes the client release a lock.
func (w *clusterModel) unlock() {
	if w.held > 0 && w.state().locks > 0 {
		w.commit(-1)
		w.held, w.seen = w.held-1, w.zxid()
	}
}

// visitOtherServer lets the client use a server with a quorum that is not part of the model.
func (w *clusterModel) visitOtherServer() {
	if !w.renew() {
		return
	}
	if w.oneIn(2) {
		w.unlock()
	} else if w.commit(1) {
		w.held, w.seen = w.held+1, w.zxid()
	}
}

// checkSafe fails if a lock holder may rely on its session for longer than the cluster guarantees.
func (w *clusterModel) checkSafe(name string, until time.Time) {
	w.t.Helper()
	if until.IsZero() {
		w.fail("%s is zero, but the client holds a lock", name)
	} else if until.After(w.expiry) {
		w.fail("%s is %v after the earliest expiry", name, until.Sub(w.expiry))
	}
}
