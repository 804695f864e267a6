package remote

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// refuge is a relay that feeds a client from its memory while no member can be reached.
type refuge struct {
	leave context.CancelFunc
	over  chan struct{} // closed when it feeds nobody any more
}

var errKnowsNothing = fmt.Errorf("%w: it has not reached a member yet", tiers.ErrUnavailable)

// flee begins to be fed by one of the relays that were just found without a member, if that does
// not happen already. To be called by Client.run, as rejoin.
func (y *way) flee() {
	if len(y.cutOff) == 0 || y.c.cfg.DialRelay == nil {
		return
	}
	if y.refuge != nil {
		select {
		case <-y.refuge.over:
		default:
			return
		}
	}
	ctx, leave := context.WithCancel(y.c.ctx)
	r := &refuge{leave: leave, over: make(chan struct{})}
	relays := slices.Clone(y.cutOff)
	rand.Shuffle(len(relays), func(i, j int) { relays[i], relays[j] = relays[j], relays[i] })
	y.refuge = r
	go func() { // rejoin waits for it
		defer close(r.over)
		defer leave()
		for _, addr := range relays {
			y.shelter(ctx, addr)
		}
	}()
}

// rejoin leaves the relay that flee has found: there is a member again, or the client is closed.
func (y *way) rejoin() {
	if y.refuge != nil {
		y.refuge.leave()
		<-y.refuge.over
	}
}

// shelter is fed by the relay at addr until that ends, or ctx.
func (y *way) shelter(ctx context.Context, addr string) {
	c := y.c
	d := y.dial(ctx, addr, c.cfg.DialRelay)
	if d.err != nil {
		c.log.Debug("a relay without a member does not feed this agent", "relay", addr, "err", d.err)
		return
	}
	err := y.believe(d.welcome)
	if err == nil {
		c.log.Warn("no member can be reached: a relay answers from its memory", "relay", addr)
		err = y.follow(ctx, &d)
	}
	c.log.Debug("a relay without a member feeds this agent no more", "relay", addr, "err", err)
	d.link.fail(err)
	d.link.wait()
}

// believe takes over what a relay says of its cluster, if nobody else has said it before. Error: it
// says something else than members did.
func (y *way) believe(w *welcome) error {
	c := y.c
	paths, known := pathsOf(w.Paths), c.routes.known()
	if len(paths) == 0 {
		return errKnowsNothing
	}
	if len(known) > 0 && !sameTrees(known, paths) {
		return errRoutes
	}
	if err := c.pin.accept(w.Cluster, nil); err != nil {
		return err
	}
	if c.where.meet(w.Cluster); len(known) == 0 {
		c.routes.take(paths)
	}
	return nil
}
