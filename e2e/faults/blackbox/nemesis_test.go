//go:build foreign

package blackbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"

	"github.com/strata-coord/strata/internal/testkit/netns"
)

// nemesis injects one fault. Its primitives log each step to the schedule.
type nemesis struct {
	*round
	ctx    context.Context
	name   string
	rng    *rand.Rand
	voters []*node // as of the start of the round, shuffled; the leader is usually first
	err    error
}

func (p plannedFault) execute(ctx context.Context, r *round, voters []*node) error {
	x := &nemesis{round: r, ctx: ctx, name: p.name, rng: rand.New(rand.NewPCG(p.seed, 0))}
	if x.voters = shuffled(x.rng, voters); x.rng.IntN(2) == 0 {
		x.voters = slices.Concat(voters[:1], without(x.voters, voters[0]))
	}
	if sleep(ctx, p.start) {
		p.inject(x)
	}
	return errors.Join(x.err, ctx.Err())
}

func (x *nemesis) step(format string, args ...any) { x.logf(x.name+": "+format, args...) }
func (x *nemesis) wait(low, high float64)          { sleep(x.ctx, seconds(x.rng, low, high)) }
func (x *nemesis) coin() bool                      { return x.rng.IntN(2) == 0 }

// require fails the round if err is not nil.
func (x *nemesis) require(err error) {
	if err != nil {
		x.err = errors.Join(x.err, fmt.Errorf("%s: %w", x.name, err))
	}
}

func (x *nemesis) apply(verb string, action func(*node), nodes []*node) {
	x.step("%s %v", verb, nodes)
	for _, n := range nodes {
		action(n)
	}
}

func (x *nemesis) start(nodes ...*node) { x.apply("start", (*node).start, nodes) }

func (x *nemesis) kill(nodes ...*node) (restart func()) {
	x.apply("kill", (*node).kill, nodes)
	return func() { x.start(nodes...) }
}

func (x *nemesis) pause(nodes ...*node) (resume func()) {
	x.apply("pause", (*node).pause, nodes)
	return func() { x.apply("resume", (*node).resume, nodes) }
}

func (x *nemesis) shutdown(n *node) error {
	x.step("shut down %s", n)
	err := n.shutdown(x.ctx)
	x.step("shutdown of %s returned %v", n, err)
	return err
}

// wipe deletes the data of stopped nodes.
func (x *nemesis) wipe(nodes ...*node) {
	x.apply("wipe", func(n *node) { x.require(os.RemoveAll(n.dir)) }, nodes)
}

// swapAddrs exchanges the addresses of stopped nodes.
func (x *nemesis) swapAddrs(a, b *node) {
	x.require(x.network.SwapAddrs(a.host, b.host))
	x.step("move %s to %s and %s to %s", a, a.host.Addr(), b, b.host.Addr())
}

func (x *nemesis) failDNS(code int, nodes ...*node) (heal func()) {
	x.apply(fmt.Sprint("fail lookups with code ", code, " for"),
		func(n *node) { x.resolver.failures.Store(n, code) }, nodes)
	return func() { x.apply("resolve", func(n *node) { x.resolver.failures.Delete(n) }, nodes) }
}

func (x *nemesis) partition(a, b []*node) (heal func()) {
	return x.block(fmt.Sprint(a, " <-> ", b), slices.Concat(links(a, b), links(b, a)))
}

func (x *nemesis) block(description string, blocked []netns.Link) (heal func()) {
	x.require(x.network.Block(blocked))
	x.step("block %s", description)
	return func() {
		x.step("unblock %s", description)
		x.require(x.network.Unblock(blocked))
	}
}

func links(from, to []*node) (all []netns.Link) {
	for _, a := range from {
		for _, b := range to {
			all = append(all, netns.Link{From: a.host, To: b.host})
		}
	}
	return all
}
