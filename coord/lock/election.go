package lock

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// ErrNoLeader is returned by [Election.Leader] when the election has no leader.
var ErrNoLeader = ctxerr.NewResult("election has no leader")

// Election elects one leader among its candidates and lets any client observe the result.
// Candidates become leader in the order in which they started to campaign.
//
// An Election keeps no local state; each call to Campaign is a separate candidate. It is stored
// like a [Mutex] whose contender znodes carry the candidates' data. It is compatible with kazoo's
// Election by default, with Curator's LeaderSelector under [CuratorNames], and with Curator's
// LeaderLatch under [LatchNames].
type Election struct{ queue queue }

// NewElection returns the election at path. It does not contact the cluster. The [Identifier]
// option is ignored, because the data passed to Campaign identifies the candidate.
func NewElection(node Node, path string, opts ...Option) *Election {
	return &Election{newMutexQueue(node, path, newOptions(opts), "an election")}
}

// Campaign blocks until the caller is the leader. Cancellation and retries work as in
// [Mutex.Acquire]. Observers of the election see the given data for as long as the caller leads.
// To campaign again after each loss, use [Election.Run].
func (e *Election) Campaign(ctx context.Context, data []byte) (*Leadership, error) {
	q := e.queue
	q.identifier = append([]byte{}, data...) // copy, because the tier retains the slice
	held, err := q.acquire(ctx, (*contender).wait)
	if err != nil {
		return nil, fmt.Errorf("campaign: %w", err)
	}
	return &Leadership{Held: held}, nil
}

// Leadership represents a won election. The caller must call Resign, even if Context is already
// done. Its methods are safe for concurrent use.
type Leadership struct {
	*Held
}

// Resign gives up the leadership. It is equivalent to [Held.Release].
func (l *Leadership) Resign(ctx context.Context) error { return l.Release(ctx) }

// SetData replaces the leader's data that observers see. It retries transient errors until ctx is
// done or the leadership ends. In the latter case the error wraps a [*LostError] or [ErrReleased].
// If ctx is done first, the data may or may not have been set.
func (l *Leadership) SetData(ctx context.Context, data []byte) error {
	return l.claim.writing.do(ctx, func(ctx context.Context) error {
		if err := l.claim.setData(ctx, append([]byte{}, data...)); err != nil {
			return fmt.Errorf("set the leader's data: %w", err)
		}
		return nil
	})
}

// Leader describes the current leader of an election. The zero value means that there is no leader.
type Leader struct {
	Path    string // path of the leader's znode
	Data    []byte
	Token   int64
	Session tiers.SessionID
}

// None reports whether l represents the absence of a leader.
func (l Leader) None() bool { return l.Path == "" }

func (l Leader) same(m Leader) bool {
	return l.Path == m.Path && l.Token == m.Token && slices.Equal(l.Data, m.Data)
}

// Leader returns the current leader, or [ErrNoLeader] if there is none. The read is linearizable,
// but the leadership may change before the call returns, and the winning candidate may not yet know
// that it has won.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	s, err := e.queue.session(ctx)
	var first *head
	if err == nil {
		first, err = readHead(ctx, steps.Consistent(s.Tier()), e.queue.path, nil)
	}
	if err == nil && first == nil {
		err = ErrNoLeader
	}
	if err != nil {
		return Leader{}, fmt.Errorf("election %s: %w", e.queue.path, err)
	}
	return first.leader(), nil
}

// Observe yields the current leader (the zero Leader if there is none) and then each change of the
// leader or its data, until ctx is done. A slow consumer may skip intermediate leaders, but never
// sees their tokens decrease. Observe keeps waiting during Raft elections and loss of quorum. Any
// other error is yielded and ends the iteration.
//
// Only changes to the leader wake an observer; other candidates that join or withdraw do not.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Leader, error] {
	return observe(ctx, &e.queue, Leader.same,
		func(t tiers.Tier, wake notify.Signal) (Leader, error) {
			first, err := readHead(ctx, t, e.queue.path, wake)
			return first.leader(), err
		})
}

// head is the znode of the first contender in a queue.
type head struct {
	path string
	data []byte
	stat tiers.Stat
}

// leader describes h as the leader of an election. A nil h is the absence of a leader.
func (h *head) leader() Leader {
	if h == nil {
		return Leader{}
	}
	return Leader{Path: h.path, Data: h.data, Token: int64(h.stat.Czxid), Session: h.stat.EphemeralOwner}
}

// readHead returns the first contender in the queue at dir, or nil if the queue is empty. If wake is
// not nil, it sets a watch that signals wake when the result may have changed.
func readHead(ctx context.Context, t tiers.Tier, dir string, wake notify.Signal) (*head, error) {
	watch := func(scope tiers.Scope) *tiers.WatchSpec {
		if wake == nil {
			return nil
		}
		t.Unwatch(wake, "", tiers.ScopeAny)
		return &tiers.WatchSpec{Watcher: wake, Scope: scope}
	}
	for {
		view, err := t.Read(ctx, queueQuery(dir))
		if err != nil && !errors.Is(err, tiers.ErrNoNode) {
			return nil, err
		}
		missing := err != nil
		name := lowest(view.Children)
		if name == "" && wake == nil {
			return nil, nil
		}
		switch {
		case name != "":
			path := dir + "/" + name
			// New candidates always queue behind the current leader, so only the leader's znode
			// needs a watch.
			view, err = t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData,
				Watch: watch(tiers.ScopeData)})
			if err == nil {
				return &head{path, slices.Clone(view.Data), view.Stat}, nil
			}
		case missing:
			if _, err = t.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantStat,
				Watch: watch(tiers.ScopeData)}); errors.Is(err, tiers.ErrNoNode) {
				return nil, nil
			}
		default:
			view, err = t.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantChildren,
				Watch: watch(tiers.ScopeChildren)})
			if err == nil && lowest(view.Children) == "" {
				return nil, nil
			}
		}
		if err != nil && !errors.Is(err, tiers.ErrNoNode) {
			return nil, err
		}
		// The queue changed between the two reads, so start over.
	}
}

// lowest returns the contender with the lowest sequence number. It returns "" if there is none, or
// if that contender belongs to a read-write lock, because all exclusive ones are then waiting.
func lowest(children []string) string {
	name, mode := locknames.First(children)
	if mode != locknames.Exclusive {
		return ""
	}
	return name
}
