package history

import (
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Options configures the checks performed by [Recorder.Check].
type Options struct {
	// UniqueData declares that no two transactions write the same non-empty data. Data that is
	// found in two places then proves that a write was applied twice.
	UniqueData bool
	// Final is the whole tree at the end of the test, and FinalZxid is its zxid. If Final is not
	// nil, it is checked like a read of every znode.
	Final     map[string]Znode
	FinalZxid tiers.Zxid
	// ExpiryBound is how long a session may outlive its timeout, counted from its last heartbeat.
	// Zero means no limit. Tests whose faults delay session expiry need a larger value.
	ExpiryBound time.Duration
	// SearchTime limits the linearizability search for each znode, in real time. A search that
	// times out is reported as a violation. The default is 20s.
	SearchTime time.Duration
}

// Znode is the state of one znode in Options.Final.
type Znode struct {
	Data []byte
	Stat tiers.Stat
}

// history is a snapshot of a Recorder, with the indexes that the checks need.
type history struct {
	options  Options
	end      stamp
	ops      []*Op
	events   []*receivedEvent
	arms     []*arm
	grants   []*grant
	notes    []note
	sessions map[tiers.SessionID]*sessionLog

	facts         map[string][]fact // known changes by path, in zxid order
	indeterminate map[string][]*Op  // transactions with unknown outcomes, by path
	// ephemeral holds the paths of znodes that can be deleted without a client's transaction.
	ephemeral map[string]bool
	newest    tiers.Zxid                     // the highest zxid of any known change
	named     map[string]bool                // paths that recorded transactions name
	alive     map[tiers.SessionID]tiers.Zxid // zxid of each session's last successful transaction
}

// Check verifies the recorded history. It returns a *[Violation] for the first inconsistency found,
// or nil. Calls that have not completed are treated as having an unknown outcome.
func (r *Recorder) Check(options Options) error {
	if options.SearchTime == 0 {
		options.SearchTime = 20 * time.Second
	}
	r.mu.Lock()
	h := &history{
		options:       options,
		end:           r.now(),
		ops:           slices.Clone(r.ops),
		events:        slices.Clone(r.events),
		grants:        slices.Clone(r.grants),
		notes:         slices.Clone(r.notes),
		sessions:      maps.Clone(r.sessions),
		arms:          slices.Clone(r.arms),
		facts:         make(map[string][]fact),
		indeterminate: make(map[string][]*Op),
		ephemeral:     make(map[string]bool),
		named:         make(map[string]bool),
		alive:         make(map[tiers.SessionID]tiers.Zxid),
	}
	defer r.mu.Unlock()
	sortByCall(h.ops)
	for _, check := range []func() error{
		h.checkLocks, h.checkCommitOrder, h.checkSessions, h.checkWatches, h.checkExpiry,
		h.checkLinearizable,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// Cut discards all recorded calls, events and lock grants, but keeps the sessions. It bounds memory
// use in long runs. What follows is a separate history, whose transactions must use different
// znodes. No call may be in flight.
func (r *Recorder) Cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.arms {
		// Stop matching this watcher's events to watches: a later event may come from a watch that
		// is being discarded.
		a.observer.lasting = true
	}
	r.ops, r.events, r.arms, r.grants, r.notes = nil, nil, nil, nil, nil
	for id, s := range r.sessions {
		if len(s.ended) > 0 || s.closed {
			delete(r.sessions, id)
		}
	}
}
