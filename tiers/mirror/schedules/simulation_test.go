package schedules

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// flaw is a known bug that TestPlanted plants to show that the checks find it. The zero value is
// none.
type flaw uint8

const (
	flawLate  flaw = iota + 1 // a feed resumes one change too late
	flawYoung                 // an age starts when the answer comes
	flawHalf                  // a member shows a txn in halves
	flawOrder                 // a member of the gossip tier takes another one's position for its own
	flawDeaf                  // a watcher is not told of each change
)

// world is one schedule: some members, the relays and agents that they feed, and what happens to
// them. It belongs to one goroutine, but for complain.
type world struct {
	*rand.Rand
	flaw    flaw
	gossip  bool
	dir     string // for disks
	truth   *truth
	members []*member
	places  []*place
	faults  []fault // those that this schedule has
	wires   *wires  // nil: places ask each other directly
	log     *slog.Logger
	work    sync.WaitGroup
	begun   time.Time
	trace   uint64 // sums up all that was shown

	mu    sync.Mutex
	wrong []string // guarded by mu
	story []string // what has happened; nil: nobody wants to know. Guarded by mu
}

// newWorld makes the world of a seed: always the same one.
func newWorld(seed uint64, f flaw, dir string, telling bool) *world {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 5)), flaw: f, dir: dir, begun: time.Now()}
	if telling {
		w.story = []string{}
	}
	w.log = slog.New(complaints{w})
	w.gossip = seed%3 == 0
	w.truth = newTruth(rand.New(rand.NewPCG(seed, 6)), w.gossip)
	if seed%128 == 100 && !w.gossip {
		w.truth.many = 1050 + w.IntN(300)
	}
	for _, x := range faults {
		if w.IntN(3) > 0 {
			w.faults = append(w.faults, x)
		}
	}
	for range 30 {
		w.truth.commit()
	}
	for i := range 2 + w.IntN(2) {
		w.members = append(w.members, newMember(w, uint64(i)))
	}
	if seed%8 == 3 {
		w.wires = newWires(w, seed)
		for _, m := range w.members {
			w.wires.serve(m)
		}
	}
	for i := range 3 + w.IntN(3) {
		l := &line{
			w: w, seed: seed<<8 + uint64(i)<<4, parent: w.parent(i),
			open: make(map[*stream]struct{}), lasts: w.IntN(2) * 40,
		}
		p := &place{w: w, name: fmt.Sprint("place ", i), up: l, keeps: []int{0}}
		switch w.IntN(8) {
		case 0:
			p.keeps = []int{1}
		case 1:
			p.keeps = []int{1, 0}
		}
		if seed%4 == 1 && w.IntN(2) == 0 {
			p.dir = filepath.Join(dir, fmt.Sprint(i))
		}
		w.places = append(w.places, p)
		if w.wires != nil {
			w.wires.serve(p)
			w.wires.connect(l, i)
		}
		p.start()
		<-time.After(time.Duration(w.Int64N(int64(time.Millisecond)))) // not all tick together
	}
	return w
}

// parent chooses who may feed a place: a member, or a place before it.
func (w *world) parent(place int) tiers.Feeder {
	if n := w.IntN(len(w.members) + place); n < place {
		return w.places[n]
	}
	return w.members[w.IntN(len(w.members))]
}

// run has all happen, and ends everything.
func (w *world) run() {
	for step := 0; step < 60 && !w.failed(); step++ {
		gap := 50 * time.Millisecond
		if w.IntN(10) == 0 {
			gap = 1500 * time.Millisecond
		}
		w.pass(time.Duration(w.Int64N(int64(gap))))
		for range w.IntN(4) {
			w.truth.commit()
		}
		if len(w.faults) > 0 && w.IntN(3) == 0 {
			x := w.faults[w.IntN(len(w.faults))]
			w.tell("%s%s", x.name, x.do(w))
			synctest.Wait()
		}
		w.learn()
	}
	w.heal()
	for i := len(w.places) - 1; i >= 0; i-- {
		w.places[i].stop()
	}
	if w.wires != nil {
		w.wires.close()
	}
	for _, m := range w.members {
		m.close()
	}
	w.work.Wait()
}

// pass lets some time pass, and looks at all places; at many znodes not each time.
func (w *world) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
	if w.truth.many > 0 && d < time.Second/4 && w.IntN(4) > 0 {
		return
	}
	for _, p := range w.places {
		p.look()
	}
}

func (w *world) learn() {
	for _, m := range w.members {
		m.learn()
	}
}

// heal ends all faults, and holds that all places then come to show the truth.
func (w *world) heal() {
	w.tell("all is well")
	for _, m := range w.members {
		clear(m.lags)
	}
	for _, p := range w.places {
		p.up.mu.Lock()
		p.up.delay, p.up.lasts, p.up.cut = time.Millisecond, 0, false
		p.up.mu.Unlock()
		if p.up.lose(); p.mirror == nil {
			p.start()
		}
		synctest.Wait()
	}
	const patience = 30 * time.Second
	for end := time.Now().Add(patience); !w.failed(); {
		w.learn()
		w.pass(300 * time.Millisecond)
		behind := ""
		for _, p := range w.places {
			if !p.current() {
				behind += " " + p.name
			}
		}
		if behind == "" {
			return
		}
		if time.Now().After(end) {
			w.complain("a lost change: %v after the last fault, behind are%s", patience, behind)
		}
	}
}

func (w *world) failed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.wrong) > 0
}

// complain notes that something is wrong.
func (w *world) complain(format string, args ...any) {
	w.tell("WRONG: "+format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wrong = append(w.wrong, fmt.Sprintf(format, args...))
}

// tell notes what happens, if somebody wants to know.
func (w *world) tell(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.story != nil {
		w.story = append(w.story,
			fmt.Sprintf("%10v  %s", time.Since(w.begun), fmt.Sprintf(format, args...)))
	}
}

// note takes something that was shown into the trace.
func (w *world) note(x uint64) { w.trace = (w.trace ^ x) * 1099511628211 }

// complaints takes what mirrors warn of for faults: a copy that was damaged, for example.
type complaints struct{ w *world }

func (c complaints) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }

func (c complaints) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(a slog.Attr) bool {
		text += fmt.Sprint("; ", a)
		return true
	})
	c.w.complain("a warning: %s", text)
	return nil
}

func (c complaints) WithAttrs([]slog.Attr) slog.Handler { return c }
func (c complaints) WithGroup(string) slog.Handler      { return c }
