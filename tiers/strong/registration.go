package strong

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// registration makes this member known to the tree, which gives it a number for ever. Until then
// nothing can be sent.
type registration struct {
	*engine
	tree        *tree.Tree
	admission   *admission
	incarnation uint32 // the number of this start

	number atomic.Uint32 // of this member; 0 until it is registered
	done   chan struct{} // closed when number is set
	once   sync.Once     // of done
}

func newRegistration(e *engine, t *tree.Tree, incarnation uint32, a *admission) *registration {
	return &registration{
		engine: e, tree: t, admission: a, incarnation: incarnation, done: make(chan struct{}),
	}
}

// introduction is how a member asks for its number, or whether it is the one of its name.
type memberIdentity struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Identity [16]byte
}

// origin names this start of this member; its Member is 0 until it is registered.
func (r *registration) origin() tree.Origin {
	return tree.Origin{Member: r.number.Load(), Incarnation: r.incarnation}
}

// registered notes the number that the tree has given to this member. true: it is news.
func (r *registration) registered(n uint32) (first bool) {
	r.once.Do(func() {
		r.number.Store(n)
		close(r.done)
		first = true
	})
	return first
}

// run asks the leader for the number until it is there, or ctx ends.
func (r *registration) run(ctx context.Context) {
	body, err := wire.Marshal(&memberIdentity{Name: r.cfg.Name, Identity: r.cfg.Identity})
	if err != nil {
		r.log.Error("could not encode the registration", "err", err)
		return
	}
	for {
		moved := r.lead.changed()
		select {
		case <-ctx.Done():
			return
		case <-r.done:
			return
		default:
		}
		var err error
		switch leader := r.epoch().leader; {
		case r.leaderTerm() != 0:
			err = r.commit(
				&tree.Entry{
					Register: &tree.Registration{Name: r.cfg.Name, Identity: r.cfg.Identity},
				},
			)
		case leader != "" && leader != r.cfg.Name:
			callCtx, cancel := context.WithTimeout(ctx, r.cfg.Patience)
			_, err = r.peers.Get(leader).Call(callCtx, methodRegister, body)
			cancel()
		}
		if err != nil {
			r.log.Debug("not registered yet", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-r.done:
		case <-moved:
		case <-time.After(2 * r.cfg.Heartbeat):
		}
	}
}

// seekAdmission asks the members that send something whether this member is meant.
func (r *registration) seekAdmission(ctx context.Context) {
	body, err := wire.Marshal(&memberIdentity{Name: r.cfg.Name, Identity: r.cfg.Identity})
	if err != nil {
		r.log.Error("could not encode who this member is", "err", err)
		return
	}
	for !r.admission.open.Load() {
		var who string
		select {
		case <-ctx.Done():
			return
		case who = <-r.admission.lastSender:
		}
		callCtx, cancel := context.WithTimeout(ctx, r.cfg.Patience)
		err := r.requestAdmission(callCtx, who, body)
		cancel()
		if err == nil {
			r.admission.open.Store(true)
			return
		}
		r.log.Info("takes no part in the cluster yet", "asked", who, "answer", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(r.cfg.Heartbeat / 2):
		}
	}
}

// requestAdmission has the leader verify this member's identity, and records the join index.
func (r *registration) requestAdmission(ctx context.Context, leader string, identity []byte) error {
	if _, err := r.peers.Get(leader).Call(ctx, methodVerifyIdentity, identity); err != nil {
		return err
	}
	status, err := r.statusOf(ctx, leader)
	if err != nil {
		return err
	}
	return r.guard.setJoinIndex(status.Applied)
}

// handle registers another member. Leaders only. It returns when that is in this member's tree.
func (r *registration) handle(body []byte) error {
	var who memberIdentity
	if err := wire.Unmarshal(body, &who); err != nil {
		return fmt.Errorf("malformed registration: %w", err)
	}
	return r.commit(
		&tree.Entry{Register: &tree.Registration{Name: who.Name, Identity: who.Identity}},
	)
}

// handleVouch answers whether a member is the one of its name. Leaders only: they have applied all
// registrations.
func (r *registration) handleVerifyIdentity(body []byte) error {
	var who memberIdentity
	if err := wire.Unmarshal(body, &who); err != nil {
		return fmt.Errorf("malformed question about a member: %w", err)
	}
	if r.leaderTerm() == 0 {
		return errNoLeader
	}
	known := false
	for n, m := range r.tree.Members() {
		switch {
		case m.Name != who.Name || m.Rank == RankRemoved:
		case m.Identity != who.Identity:
			return fmt.Errorf(
				"member %q has another data directory, number %d: it must be taken out first",
				who.Name, n,
			)
		default:
			known = true
		}
	}
	if !known {
		return fmt.Errorf("member %q is not known with that data directory yet", who.Name)
	}
	return nil
}

// Rank is what a reconfiguration has decided about a member; it is replicated.
type Rank = tree.Rank

const (
	RankOwn     = tree.RankOwn     // nothing: the member is what it asks to be
	RankReplica = tree.RankReplica // it has no vote, whatever it asks for
	RankRemoved = tree.RankRemoved // it is not to be taken in again
)
