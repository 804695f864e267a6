package schedules

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// injectedBug is a bug that TestInjectedBugsAreDetected injects to validate the checks. The zero
// value is no bug.
type injectedBug uint8

const (
	bugResumeLate      injectedBug = iota + 1 // a feed resumes one change too late
	bugUnderstateAge                          // staleness is measured from the arrival of a batch
	bugPartialTxn                             // a member applies a transaction in two steps
	bugForeignPosition                        // a gossip member accepts another member's position
	bugDropEvent                              // a watcher misses some events
)

// simulation is one schedule: members, the relays and agents that they feed, and faults. Only failf
// may be called outside the schedule goroutine.
type simulation struct {
	*rand.Rand
	injectedBug injectedBug
	gossip      bool
	dir         string // for disks
	model       *model
	members     []*member
	nodes       []*cacheNode
	faults      []fault  // faults enabled in this schedule
	network     *network // if nil, nodes call each other directly
	log         *slog.Logger
	work        sync.WaitGroup
	begun       time.Time
	trace       uint64 // hash of all observed states

	mu         sync.Mutex
	violations []string // guarded by mu
	eventLog   []string // nil unless verbose; guarded by mu
}

// newSimulation builds a simulation deterministically from seed.
func newSimulation(seed uint64, f injectedBug, dir string, verbose bool) *simulation {
	w := &simulation{Rand: rand.New(rand.NewPCG(seed, 5)), injectedBug: f, dir: dir, begun: time.Now()}
	if verbose {
		w.eventLog = []string{}
	}
	w.log = slog.New(warningHandler{w})
	w.gossip = seed%3 == 0
	w.model = newModel(rand.New(rand.NewPCG(seed, 6)), w.gossip)
	if seed%128 == 100 && !w.gossip {
		w.model.largeDirSize = 1050 + w.IntN(300)
	}
	for _, x := range faults {
		if w.IntN(3) > 0 {
			w.faults = append(w.faults, x)
		}
	}
	for range 30 {
		w.model.commit()
	}
	for i := range 2 + w.IntN(2) {
		w.members = append(w.members, newMember(w, uint64(i)))
	}
	if seed%8 == 3 {
		w.network = newNetwork(w, seed)
		for _, m := range w.members {
			w.network.serve(m)
		}
	}
	for i := range 3 + w.IntN(3) {
		l := &uplink{
			w: w, seed: seed<<8 + uint64(i)<<4, parent: w.parent(i),
			open: make(map[*stream]struct{}), meanLifetime: w.IntN(2) * 40,
		}
		p := &cacheNode{w: w, name: fmt.Sprint("node ", i), up: l, keeps: []int{0}}
		switch w.IntN(8) {
		case 0:
			p.keeps = []int{1}
		case 1:
			p.keeps = []int{1, 0}
		}
		if seed%4 == 1 && w.IntN(2) == 0 {
			p.dir = filepath.Join(dir, fmt.Sprint(i))
		}
		w.nodes = append(w.nodes, p)
		if w.network != nil {
			w.network.serve(p)
			w.network.connect(l, i)
		}
		p.start()
		<-time.After(time.Duration(w.Int64N(int64(time.Millisecond)))) // stagger the nodes' timers
	}
	return w
}

// parent chooses a source for the node at index: a member or an earlier node.
func (w *simulation) parent(index int) tiers.Feeder {
	if n := w.IntN(len(w.members) + index); n < index {
		return w.nodes[n]
	}
	return w.members[w.IntN(len(w.members))]
}

// run executes the schedule and shuts everything down.
func (w *simulation) run() {
	for step := 0; step < 60 && !w.failed(); step++ {
		gap := 50 * time.Millisecond
		if w.IntN(10) == 0 {
			gap = 1500 * time.Millisecond
		}
		w.advance(time.Duration(w.Int64N(int64(gap))))
		for range w.IntN(4) {
			w.model.commit()
		}
		if len(w.faults) > 0 && w.IntN(3) == 0 {
			x := w.faults[w.IntN(len(w.faults))]
			w.tracef("%s%s", x.name, x.do(w))
			synctest.Wait()
		}
		w.catchUp()
	}
	w.heal()
	for _, n := range slices.Backward(w.nodes) {
		n.stop()
	}
	if w.network != nil {
		w.network.close()
	}
	for _, m := range w.members {
		m.close()
	}
	w.work.Wait()
}

// advance advances time and checks all nodes. With a large tree, it skips some checks.
func (w *simulation) advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
	if w.model.largeDirSize > 0 && d < time.Second/4 && w.IntN(4) > 0 {
		return
	}
	for _, p := range w.nodes {
		p.checkAll()
	}
}

func (w *simulation) catchUp() {
	for _, m := range w.members {
		m.catchUp()
	}
}

// heal removes all faults and verifies that every node converges to the model.
func (w *simulation) heal() {
	w.tracef("all faults removed")
	for _, m := range w.members {
		clear(m.lags)
	}
	for _, p := range w.nodes {
		p.up.mu.Lock()
		p.up.delay, p.up.meanLifetime, p.up.disconnected = time.Millisecond, 0, false
		p.up.mu.Unlock()
		if p.up.breakStreams(); p.mirror == nil {
			p.start()
		}
		synctest.Wait()
	}
	const timeout = 30 * time.Second
	for end := time.Now().Add(timeout); !w.failed(); {
		w.catchUp()
		w.advance(300 * time.Millisecond)
		behind := ""
		for _, p := range w.nodes {
			if !p.current() {
				behind += " " + p.name
			}
		}
		if behind == "" {
			return
		}
		if time.Now().After(end) {
			w.failf("lost change: %v after the last fault, these nodes still lag:%s", timeout, behind)
		}
	}
}

func (w *simulation) failed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.violations) > 0
}

// failf records a violation.
func (w *simulation) failf(format string, args ...any) {
	w.tracef("VIOLATION: "+format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.violations = append(w.violations, fmt.Sprintf(format, args...))
}

// tracef appends to the event log, if it is enabled.
func (w *simulation) tracef(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.eventLog != nil {
		w.eventLog = append(w.eventLog,
			fmt.Sprintf("%10v  %s", time.Since(w.begun), fmt.Sprintf(format, args...)))
	}
}

// note adds an observed state to the trace hash.
func (w *simulation) note(x uint64) { w.trace = (w.trace ^ x) * 1099511628211 }

// warningHandler records every logged warning, such as a corrupt cache, as a violation.
type warningHandler struct{ w *simulation }

func (c warningHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }

func (c warningHandler) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(a slog.Attr) bool {
		text += fmt.Sprint("; ", a)
		return true
	})
	c.w.failf("warning: %s", text)
	return nil
}

func (c warningHandler) WithAttrs([]slog.Attr) slog.Handler { return c }
func (c warningHandler) WithGroup(string) slog.Handler      { return c }
