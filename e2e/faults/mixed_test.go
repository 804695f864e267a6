//go:build foreign

package faults

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

var (
	faultTime = flag.Duration("faults.time", 25*time.Second,
		"duration of TestMixedFaults for each cluster size")
	faultSeed = flag.Uint64("faults.seed", 1,
		"seed of the first cluster of TestMixedFaults; 0 picks a random seed")
)

// TestMixedFaults checks that clusters of three and five members recover from rounds of random
// faults under load, with a valid client history.
func TestMixedFaults(t *testing.T) {
	seed := *faultSeed
	if seed == 0 {
		seed = rand.Uint64N(1_000_000) + 1
	}
	for i, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " members"),
			func(t *testing.T) { testMixedFaults(t, size, seed+uint64(i)) })
	}
}

// testMixedFaults runs rounds of faults with load on all members. After each round, the cluster
// must recover on its own and the history must be valid.
func testMixedFaults(t *testing.T, size int, seed uint64) {
	t.Logf("seed %d", seed)
	disks := newDisks(t, size, 96)
	c := newCluster(t, size, func(i int) string { return disks[i].dir }, "--disk-reserve",
		fmt.Sprint(mixedReserve))
	x := &nemesis{c: c, disks: disks, rand: rand.New(rand.NewPCG(seed, 0)),
		counts: make(map[string]int)}
	x.l = &load{c: x.c, rec: history.New()}
	var clients []*client
	for i := range 2 * size {
		k := &client{l: x.l, name: fmt.Sprint("c", i),
			rand:    rand.New(rand.NewPCG(seed, uint64(i+1))),
			session: zkclient.Session{Timeout: sessionTimeout}}
		clients = append(clients, k)
		defer k.leave()
	}
	var worst time.Duration
	for begin := time.Now(); time.Since(begin) < *faultTime; {
		if err := withTimeout(t, x.l.prepareRound); err != nil {
			t.Fatalf("seed %d: round %d: prepare: %v", seed, x.l.round, err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		for _, k := range clients {
			work.Go(func() { k.run(ctx) })
		}
		x.injectRound(ctx)
		healed := time.Now()
		x.c.ready()
		worst = max(worst, time.Since(healed))
		pause(ctx, 500*time.Millisecond)
		stop()
		work.Wait()
		if err := withTimeout(t, x.l.check); err != nil {
			t.Fatalf("seed %d: round %d: %v", seed, x.l.round, err)
		}
	}
	t.Logf("seed %d, %d members: %d rounds, %d calls, %d with a known outcome; slowest recovery %v; faults: %v",
		seed, size, x.l.round, x.l.ops.Load(), x.l.answered.Load(), worst.Round(time.Millisecond),
		x.counts)
	if x.l.answered.Load() == 0 {
		t.Error("no call had a known outcome, want at least one")
	}
}

func withTimeout(t *testing.T, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	return f(ctx)
}

// nemesis injects faults into a cluster.
type nemesis struct {
	c      *cluster
	disks  []*ballast // by member index
	l      *load
	rand   *rand.Rand
	counts map[string]int
}

// fault is a reversible fault of one member.
type fault struct {
	name string
	do   func(x *nemesis, m *member) error
	undo func(x *nemesis, m *member) error
}

var faultKinds = []fault{
	{"kill", onMember(killMember), restart},
	{"terminate", onMember(terminateMember), restart},
	{"pause", onMember(pauseMember), onMember(resumeMember)},
	{"isolate", isolate(true), isolate(false)},
	{"drop packets to one", dropToOne(true), dropToOne(false)},
	{"drop packets to all", dropToAll(true), dropToAll(false)},
	{"partition from one", partitionFromOne(true), partitionFromOne(false)},
	{"full disk", fill(0), freeDisk},
	{"nearly full disk", fill(mixedReserve / 2), freeDisk},
	{"descriptor limit", limitDescriptors, restoreDescriptors},
}

const mixedReserve = 8 << 20 // --disk-reserve

func onMember(f func(*member) error) func(*nemesis, *member) error {
	return func(_ *nemesis, m *member) error { return f(m) }
}

func isolate(on bool) func(*nemesis, *member) error {
	return func(_ *nemesis, m *member) error { return m.net.cut(m.i, on) }
}

func dropToOne(on bool) func(*nemesis, *member) error {
	return func(x *nemesis, m *member) error { return m.net.blackhole(m.i, x.next(m), on) }
}

// fill returns a fault that fills the disk until left bytes are free.
func fill(left int) func(*nemesis, *member) error {
	return func(x *nemesis, m *member) error {
		x.disks[m.i].left = left
		return x.disks[m.i].fill()
	}
}

func freeDisk(x *nemesis, m *member) error { return x.disks[m.i].drop() }

func restart(_ *nemesis, m *member) error { return m.Start() }

func (x *nemesis) next(m *member) int { return (m.i + 1) % len(x.c.members) }

func dropToAll(on bool) func(*nemesis, *member) error {
	return func(x *nemesis, m *member) (err error) {
		for _, o := range x.c.without(m) {
			err = errors.Join(err, m.net.blackhole(m.i, o.i, on))
		}
		return err
	}
}

func partitionFromOne(on bool) func(*nemesis, *member) error {
	return func(x *nemesis, m *member) error {
		other := (m.i + len(x.c.members) - 1) % len(x.c.members)
		return errors.Join(m.net.blackhole(m.i, other, on), m.net.blackhole(other, m.i, on))
	}
}

// injectRound runs one round of one to three faults on different members, which may overlap.
// Occasionally it kills all members instead.
func (x *nemesis) injectRound(ctx context.Context) {
	pause(ctx, time.Duration(x.rand.Int64N(int64(500*time.Millisecond))))
	if x.rand.IntN(8) == 0 {
		x.counts["kill all"]++
		x.l.rec.Note("all members are killed")
		for _, m := range x.c.members {
			m.signal(syscall.SIGKILL)
		}
		for _, m := range x.c.members {
			<-m.Exited()
			x.report(m, "restart", m.Start())
		}
		pause(ctx, time.Second)
		return
	}
	var victims []*member
	for _, i := range x.rand.Perm(len(x.c.members)) {
		victims = append(victims, x.c.members[i])
	}
	if x.rand.IntN(2) == 0 {
		for i, m := range victims {
			if s, err := m.Status(); err == nil && s.RaftState == "leader" {
				victims[0], victims[i] = victims[i], victims[0]
				break
			}
		}
	}
	var done sync.WaitGroup
	for _, m := range victims[:1+x.rand.IntN(min(3, len(victims)))] {
		f := faultKinds[x.rand.IntN(len(faultKinds))]
		before, length := time.Duration(x.rand.Int64N(int64(1500*time.Millisecond))), time.Duration(x.rand.Int64N(int64(3500*time.Millisecond)))
		x.counts[f.name]++
		done.Go(func() {
			pause(ctx, before)
			x.report(m, f.name, f.do(x, m))
			pause(ctx, length)
			x.report(m, "end of "+f.name, f.undo(x, m))
		})
	}
	done.Wait()
}

func (x *nemesis) report(m *member, event string, err error) {
	x.l.rec.Note("%s: %s", m.Name, event)
	if err != nil {
		x.c.t.Errorf("%s: %s: %v", m.Name, event, err)
	}
}
