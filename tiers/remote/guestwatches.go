package remote

import (
	"fmt"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// watch is one watch of an agent, as the member's tiers know it.
type watch struct {
	guest  *guest
	number uint64
	once   bool // it has one event
	live   bool // the agent knows that it is armed; guarded by guest.mu
}

// Notify sends the event on, if somebody at the agent may read the znode.
func (w *watch) Notify(ev tiers.Event) {
	if w.once {
		w.guest.forget(w.number)
	}
	if w.guest.rights.mayOmit(ev.ACL) {
		w.guest.link.fail(errTooManyDigests)
		return
	}
	list, ok := w.guest.rights.shown(ev.ACL)
	if !ok {
		return
	}
	w.guest.link.send(message{
		kind: kindEvent, bytes: 100 + len(ev.Path) + len(ev.Data), body: func() []any {
			return []any{&event{
				Watches: []uint64{w.number}, Type: int32(ev.Type), Path: ev.Path,
				Zxid: int64(ev.Zxid), ACL: aclOf(list), Data: ev.Data,
			}}
		},
	})
}

// arm enters the watch of a request; nil if there is none. Errors: errFrame if its number is taken;
// tiers.ErrUnavailable if there are too many.
func (g *guest) arm(s *watchSpec) (*watch, error) {
	if s.Number == 0 {
		return nil, nil
	}
	if err := g.account.watch(1); err != nil {
		return nil, err
	}
	scope := tiers.Scope(s.Scope)
	w := &watch{
		guest: g, number: s.Number, once: scope == tiers.ScopeData || scope == tiers.ScopeChildren,
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, taken := g.watches[w.number]; taken {
		_ = g.account.watch(-1)
		return nil, fmt.Errorf("%w: watch %d is there already", errFrame, w.number)
	}
	if g.watches == nil {
		return w, g.account.watch(-1)
	}
	g.watches[w.number] = w
	return w, nil
}

// forget takes a watch out; nil: there is none of that number.
func (g *guest) forget(number uint64) *watch {
	g.mu.Lock()
	w := g.watches[number]
	delete(g.watches, number)
	if w != nil && w.live {
		g.live--
	}
	g.mu.Unlock()
	if w != nil {
		_ = g.account.watch(-1) // fewer are never refused
	}
	return w
}

func (w *watch) spec(s *watchSpec) *tiers.WatchSpec {
	return &tiers.WatchSpec{
		Watcher: w, Scope: tiers.Scope(s.Scope), Rearm: s.Rearm, Since: tiers.Zxid(s.Since),
		ExpectMissing: s.ExpectMissing,
	}
}

// armed ends arm, when the request is answered. w may be nil.
func (g *guest) armed(w *watch, s *watchSpec, ok bool) {
	switch {
	case w == nil:
	case !ok:
		g.drop(s.Number)
	default:
		g.mu.Lock()
		over := g.watches == nil
		if g.watches[w.number] == w { // else it has fired already
			w.live = true
			g.live++
		}
		g.mu.Unlock()
		if over { // the connection has ended meanwhile
			g.tier.Unwatch(w, "", tiers.ScopeAny)
		}
		g.drop(s.Replaces)
	}
}

// drop removes a watch, if there is one of that number.
func (g *guest) drop(number uint64) {
	if w := g.forget(number); w != nil {
		g.tier.Unwatch(w, "", tiers.ScopeAny)
	}
}

func (g *guest) addWatch(f frame) error {
	var q query
	if err := wire.Unmarshal(f.body, &q); err != nil {
		return err
	}
	w, err := g.arm(&q.Watch)
	switch {
	case err != nil:
		return g.refuse(f.call, err)
	case w == nil:
		return errFrame
	}
	_, _, err = g.rights.callers(q.Caller)
	if err == nil {
		err = g.tier.AddWatch(q.Path, tiers.Scope(q.Watch.Scope), w)
	}
	g.armed(w, &q.Watch, err == nil)
	g.fail(f.call, err)
	return nil
}
