package strong

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/format/membernum"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/wire"
)

// registration obtains this member's permanent member number from the replicated tree. The member
// cannot forward transactions until it has a number.
type registration struct {
	*engine
	tree        *tree.Tree
	admission   *admission
	incarnation uint32 // identifies this start of the member

	number atomic.Uint32 // member number; 0 until the member is registered
	done   chan struct{} // closed when number is set
	once   sync.Once     // guards closing done

	assigning chan struct{} // capacity 1; held by assignNumber, which predicts the next number
}

func newRegistration(e *engine, t *tree.Tree, incarnation uint32, a *admission) *registration {
	return &registration{
		engine: e, tree: t, admission: a, incarnation: incarnation, done: make(chan struct{}),
		assigning: make(chan struct{}, 1),
	}
}

// memberIdentity is the request with which a member registers or has its identity verified by the
// leader.
type memberIdentity struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Identity [16]byte
}

// origin returns this member's number and incarnation. The number is 0 until the member is
// registered.
func (r *registration) origin() tree.Origin {
	return tree.Origin{Member: r.number.Load(), Incarnation: r.incarnation}
}

// registered records the member number that the tree has assigned, and reports whether this is the
// first call.
func (r *registration) registered(n uint32) (first bool) {
	r.once.Do(func() {
		r.number.Store(n)
		close(r.done)
		first = true
	})
	return first
}

// run asks the leader to register this member, and retries until it is registered or ctx is
// canceled.
func (r *registration) run(ctx context.Context) {
	body, err := wire.Marshal(&memberIdentity{Name: r.cfg.Name, Identity: r.cfg.Identity})
	if err != nil {
		r.log.Error("failed to encode this member's request to register with the cluster", "err", err)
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
			err = r.assignNumber(r.cfg.Name, r.cfg.Identity)
		case leader != "" && leader != r.cfg.Name:
			callCtx, cancel := context.WithTimeout(ctx, r.cfg.Patience)
			_, err = r.peers.Get(leader).Call(callCtx, methodRegister, body)
			cancel()
		}
		if err != nil {
			r.log.Debug("failed to register this member with the cluster; retrying", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-r.done:
		case <-moved:
		case <-time.After(2 * r.cfg.Heartbeat):
		}
	}
}

// seekAdmission runs on a member with an empty data directory until it may take part in Raft (see
// admission). Whenever another member, normally the leader, sends it a Raft RPC, it asks that
// member to verify its identity.
func (r *registration) seekAdmission(ctx context.Context) {
	body, err := wire.Marshal(&memberIdentity{Name: r.cfg.Name, Identity: r.cfg.Identity})
	if err != nil {
		r.log.Error("could not encode this member's identity", "err", err)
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
		r.log.Info("waiting to be admitted to the cluster", "asked", who, "answer", err)
		if retry.Sleep(ctx, r.cfg.Heartbeat/2) != nil {
			return
		}
	}
}

// requestAdmission has the leader verify this member's identity, and records the log index that
// this member must reach before it may campaign.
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

// handle registers another member and returns once the registration is applied locally. It succeeds
// only on the leader.
func (r *registration) handle(body []byte) error {
	var who memberIdentity
	if err := wire.Unmarshal(body, &who); err != nil {
		return fmt.Errorf("malformed registration: %w", err)
	}
	return r.assignNumber(who.Name, who.Identity)
}

// assignNumber commits a member's registration on the leader. The tree gives a new member the next
// number, so assignNumber first registers a nameless placeholder for each number that must be
// skipped; see package membernum.
func (r *registration) assignNumber(name string, identity [16]byte) error {
	r.assigning <- struct{}{}
	defer func() { <-r.assigning }()
	for range numbersToSkip(r.tree, name, identity) {
		placeholder := new(tree.Registration)
		rand.Read(placeholder.Identity[:])
		if err := r.commit(&tree.Entry{Register: placeholder}); err != nil {
			return err
		}
	}
	return r.commit(&tree.Entry{Register: &tree.Registration{Name: name, Identity: identity}})
}

// numbersToSkip returns how many of the next member numbers conflict with those of members that
// have not been removed. It returns 0 if the member already has a number, or if no slot is free.
func numbersToSkip(t *tree.Tree, name string, identity [16]byte) uint32 {
	var inUse []uint32
	for n, m := range t.Members() {
		if m.Name == name && m.Identity == identity {
			return 0
		}
		if m.Name != "" && m.Rank != RankRemoved {
			inUse = append(inUse, n)
		}
	}
	next := t.LastMember() + 1
	for skip := range uint32(membernum.Slots) {
		conflicts := func(n uint32) bool { return membernum.Conflict(n, next+skip) }
		if !slices.ContainsFunc(inUse, conflicts) {
			return skip
		}
	}
	return 0
}

// handleVerifyIdentity returns nil if the requesting member's data directory is the one registered
// under its name. Only the leader can decide this, because only the leader is known to have applied
// all registrations.
func (r *registration) handleVerifyIdentity(body []byte) error {
	var who memberIdentity
	if err := wire.Unmarshal(body, &who); err != nil {
		return fmt.Errorf("malformed identity verification request: %w", err)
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
				"member %q exists with a different data directory (number %d); remove it first",
				who.Name, n,
			)
		default:
			known = true
		}
	}
	if !known {
		return fmt.Errorf("member %q is not yet registered with this data directory", who.Name)
	}
	return nil
}

// Rank is a replicated override of a member's role, set by a reconfiguration.
type Rank = tree.Rank

const (
	RankOwn     = tree.RankOwn     // no override: the member has the role that it requests
	RankReplica = tree.RankReplica // the member is a non-voter, whatever role it requests
	RankRemoved = tree.RankRemoved // the member was removed and may not rejoin
)
