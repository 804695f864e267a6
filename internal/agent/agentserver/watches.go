package agentserver

import (
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// agentWatch is the tiers.Watcher for one watch of an agent.
type agentWatch struct {
	conn   *agentConn
	number uint64
	once   bool // the watch fires only once
	loose  bool // see protocol.WatchSpec.Loose
	live   bool // the agent was sent a confirmation; guarded by agentConn.mu
}

// Notify forwards the event if the agent or one of its clients may read the znode.
func (w *agentWatch) Notify(ev tiers.Event) {
	if w.once {
		w.conn.unregisterWatch(w.number)
	}
	if w.conn.auth.mayOmit(ev.ACL) {
		w.conn.link.Fail(errTooManyDigests)
		return
	}
	list, ok := w.conn.auth.visibleACL(ev.ACL)
	if !ok {
		return
	}
	w.conn.feeds.eventSent.Store(true)
	w.conn.link.Send(protocol.Message{
		Kind: protocol.KindEvent, Size: 100 + len(ev.Path) + len(ev.Data), Body: func() []any {
			return []any{&protocol.Event{
				Watches: []uint64{w.number}, Type: int32(ev.Type), Path: ev.Path,
				Zxid: int64(ev.Zxid), ACL: protocol.EncodeACL(list), Data: ev.Data,
				Seq: uint64(ev.Seq), Head: int64(ev.Head),
			}}
		},
	})
}

var _ watch.Forwarder = (*agentWatch)(nil)

// RejectReplay disconnects the agent, which then treats a persistent watch as after any failover. A
// one-shot watch starts from the state that its read returned, so its event reports a real change.
// The events of a snapshot have no order, but a failover would not restore that either.
func (w *agentWatch) RejectReplay(cause error) bool {
	if w.once || w.loose && errors.Is(cause, watch.ErrSnapshot) {
		return false
	}
	w.conn.link.Fail(cause)
	return true
}

// registerWatch records the watch of a request, or returns nil if it has none. It returns
// protocol.ErrFrame if the number is in use, and tiers.ErrUnavailable if the quota is exhausted.
func (ac *agentConn) registerWatch(s *protocol.WatchSpec) (*agentWatch, error) {
	if s.Number == 0 {
		return nil, nil
	}
	if err := ac.quota.addWatches(1); err != nil {
		return nil, err
	}
	w := &agentWatch{
		conn: ac, number: s.Number, loose: s.Loose, once: watch.OneShot(tiers.Scope(s.Scope)),
	}
	ac.mu.Lock()
	defer ac.mu.Unlock()
	if _, taken := ac.watches[w.number]; taken {
		_ = ac.quota.addWatches(-1)
		return nil, fmt.Errorf("%w: the agent registered two watches with the same ID %d", protocol.ErrFrame, w.number)
	}
	if ac.watches == nil {
		return w, ac.quota.addWatches(-1)
	}
	ac.watches[w.number] = w
	return w, nil
}

// unregisterWatch deletes and returns the watch with that number, or returns nil.
func (ac *agentConn) unregisterWatch(number uint64) *agentWatch {
	ac.mu.Lock()
	w := ac.watches[number]
	delete(ac.watches, number)
	if w != nil && w.live {
		ac.live--
	}
	ac.mu.Unlock()
	if w != nil {
		_ = ac.quota.addWatches(-1) // a decrease cannot fail
	}
	return w
}

func (w *agentWatch) spec(s *protocol.WatchSpec) *tiers.WatchSpec {
	return &tiers.WatchSpec{
		Watcher: w, Scope: tiers.Scope(s.Scope), Rearm: s.Rearm, Since: tiers.Zxid(s.Since),
		ExpectMissing: s.ExpectMissing,
	}
}

// confirmWatch marks a registered watch as active if the tier has set it, and removes it otherwise.
// w may be nil.
func (ac *agentConn) confirmWatch(w *agentWatch, ok bool) {
	switch {
	case w == nil:
	case !ok:
		ac.removeWatch(w.number)
	default:
		ac.mu.Lock()
		registered := ac.watches[w.number] == w
		if registered {
			w.live = true
			ac.live++
		}
		ac.mu.Unlock()
		if !registered { // it has fired, or was removed before the tier set it
			ac.tier.Unwatch(w, "", tiers.ScopeAny)
		}
	}
}

// removeWatch removes the watch with that number, if any, from the connection and the tier.
func (ac *agentConn) removeWatch(number uint64) {
	if w := ac.unregisterWatch(number); w != nil {
		ac.tier.Unwatch(w, "", tiers.ScopeAny)
	}
}

func (ac *agentConn) addWatch(f protocol.Frame) error {
	var q protocol.Query
	if err := wire.Unmarshal(f.Body, &q); err != nil {
		return err
	}
	w, err := ac.registerWatch(&q.Watch)
	switch {
	case err != nil:
		return ac.reject(f.Number, err)
	case w == nil:
		return protocol.ErrFrame
	}
	_, _, err = ac.auth.callers(q.Caller)
	if err == nil {
		err = ac.tier.AddWatch(q.Path, tiers.Scope(q.Watch.Scope), w)
	}
	ac.confirmWatch(w, err == nil)
	ac.respondError(f.Number, err)
	return nil
}
