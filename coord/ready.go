package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers/strong"
)

// Ready returns when the member belongs to a cluster, has caught up, and can open sessions; at an
// agent, when a member serves it. Errors: ctx's, with what is awaited.
func (n *Node) Ready(ctx context.Context) error { return n.part.ready(ctx) }

// ReadyErr says why the node is not ready now; nil if it is. A member that was ready and cannot
// reach a majority is ready: its eventual and readonly routes are served.
func (n *Node) ReadyErr() error { return n.part.readyErr() }

// DiscoveryErr says why eventual routes are not served now; nil if they are. A member that starts
// without a majority is not ready, and serves them from its disk after about two seconds: old and
// new clients, and what they write.
func (n *Node) DiscoveryErr() error {
	if m := n.member(); m != nil {
		return m.discoveryErr()
	}
	return n.part.readyErr()
}

// Alone tells that no majority is in reach with which this member could catch up; at an agent, that
// this is so at the member that serves it, or did so last. Other than in read-only mode, a member
// may have found none since its start; then it shows nothing of strong routes.
func (n *Node) Alone() bool { return n.part.alone() }

// ReadOnly tells that the member has been without a majority for about two seconds, longer than an
// election takes: strong routes can't be written, and are shown to readers that ask for it
// (tiers.Query.Local) as they were.
func (n *Node) ReadOnly() bool { return of(n, (*member).readOnly) }

// ReadOnlyChanged is closed at the next change of ReadOnly.
func (n *Node) ReadOnlyChanged() <-chan struct{} { return of(n, (*member).readOnlyChanged) }

// completeEvery is the interval at which ready checks whether the other members' records are there.
const completeEvery = 20 * time.Millisecond

// standstill is how long the state machine may be at an entry while the member is ready.
const standstill = 5 * time.Second

func (m *member) ready(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(m.agreement.Valid(),
		func() { cancel(context.Cause(m.agreement.Valid())) })()
	err := m.strong.Wait(ctx)
	if why := context.Cause(m.agreement.Valid()); why != nil {
		return why
	}
	for err == nil && !m.eventual.Complete() {
		select {
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-time.After(completeEvery):
		}
	}
	if err == nil {
		return nil
	}
	if why := m.readyErr(); why != nil {
		err = fmt.Errorf("%w: %w", why, err)
	}
	return fmt.Errorf("coord: member %s is not ready: %w", m.cfg.Name, err)
}

func (m *member) readyErr() error {
	_, _, registered := m.strong.Number()
	conflict := m.affiliation.JoinConflict()
	switch awaited := m.bootstrapper.MissingVoters(); {
	case m.removal.Err() != nil:
		return m.removal.Err()
	case m.agreement.Err() != nil:
		return m.agreement.Err()
	case registered:
	case conflict != nil:
		return conflict
	case len(m.strong.Servers()) == 0 && awaited > 0:
		return m.unjoined(fmt.Sprintf("waiting for %d more of %d voters to form the cluster",
			awaited, m.cfg.BootstrapExpect))
	case len(m.strong.Servers()) == 0:
		if reason := m.bootstrapper.BlockedBy(); reason != "" && (m.cfg.BootstrapExpect > 1 ||
			len(m.cfg.Join) == 0) {
			return m.unjoined("waiting to be taken into a cluster; " + reason)
		}
		return m.unjoined("waiting to be taken into a cluster; " +
			"a new one is formed by members that all have the same bootstrap-expect")
	default:
		if leader, _ := m.strong.Leader(); leader == "" {
			return m.unjoined("waiting for a leader: a majority of the voters must reach " +
				"each other")
		}
		return errors.New("waiting to be registered by the leader")
	}
	var disk *strong.DiskError
	if errors.As(m.strong.DiskErr(), &disk) && disk.Hangs > 0 {
		return disk // what clients write here is not answered
	}
	if entry, since := strong.ApplyingAt(m.strong); since > standstill {
		return fmt.Errorf("the state machine does not get beyond entry %d of the log, for %v: "+
			"what clients write here is not answered", entry, since.Round(time.Second))
	}
	if _, known := m.strong.Freshness(); !known {
		return errors.New("catching up with the cluster")
	}
	if !m.eventual.Complete() {
		return errors.New("fetching the znodes of eventual routes from the other members")
	}
	return nil
}

func (m *member) discoveryErr() error {
	err := m.readyErr()
	var disk *strong.DiskError
	if err == nil || m.removal.Err() != nil || m.agreement.Err() != nil ||
		errors.As(err, &disk) {
		return err
	}
	r := m.replicated()
	_, _, known := r.Number()
	eventual := slices.ContainsFunc(m.settings().Routes,
		func(r Route) bool { return r.Tier == TierEventual })
	if known && len(r.Key()) > 0 && r.ReadOnly() && eventual {
		return nil
	}
	return err
}

// unjoined returns what is awaited, with the reasons why members can't be joined.
func (m *member) unjoined(awaited string) error {
	return errors.New(strings.Join(append([]string{awaited}, m.greeter.Notices.List(false)...),
		"; "))
}

func (m *member) alone() bool                      { return m.replicated().ReadOnly() }
func (m *member) readOnly() bool                   { return m.strong.ReadOnly() }
func (m *member) readOnlyChanged() <-chan struct{} { return m.strong.ReadOnlyChanged() }
