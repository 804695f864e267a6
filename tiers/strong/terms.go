package strong

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/internal/tree"
)

// terms starts the terms in which this member leads, and tells of each change of leader.
type terms struct {
	*engine
	tree         *tree.Tree
	members      *members
	changed      func()                  // is told of each change of leader
	lost         func()                  // is told when this member does not lead any more
	firstLevel   atomic.Uint32           // see BeginAt
	firstHistory atomic.Pointer[History] // likewise
}

// watch wakes what waits for a leader, until ctx ends.
func (ts *terms) watch(ctx context.Context) {
	ch := make(chan raft.Observation, 64)
	obs := raft.NewObserver(ch, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	ts.raft.RegisterObserver(obs)
	defer ts.raft.DeregisterObserver(obs)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ch:
			ts.lead.broadcast()
			ts.changed()
		}
	}
}

// run starts each term that this member wins, until ctx ends.
func (ts *terms) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case is := <-ts.lead.gained:
			if is {
				ts.start(ctx)
			} else {
				ts.lost()
			}
			ts.lead.broadcast()
			ts.changed()
		}
	}
}

// start commits the term-start command. Only then are reads of this term served: all that earlier
// leaders committed is below it. The first leader of all also draws the cluster's key, and sets its
// level.
func (ts *terms) start(ctx context.Context) {
	for ctx.Err() == nil && ts.raft.State() == raft.Leader {
		e := &tree.Entry{TermStart: &tree.TermStart{Member: ts.cfg.Name}}
		if len(ts.tree.Key()) == 0 {
			e.Key = make([]byte, 32)
			rand.Read(e.Key)
			if e.Level = Level(ts.firstLevel.Load()); e.Level > tree.FirstLevel {
				e.History = ts.firstHistory.Load()
			}
		}
		err := ts.commit(e)
		if err == nil {
			ts.log.Info("leads", "term", ts.lead.startedTerm.Load(), "zxid", ts.tree.Zxid())
			ts.work.Go(func() { ts.members.retryRecommit(ctx) })
			return
		}
		if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) ||
			errors.Is(err, raft.ErrRaftShutdown) {
			return
		}
		ts.log.Warn("could not start the term; trying again", "err", err)
		select {
		case <-ctx.Done():
		case <-time.After(ts.cfg.Heartbeat):
		}
	}
}
