// Package changelog reads the change log of a route from any tier, for data.Changes and the HTTP
// API. The log itself is part of the replicated tree.
package changelog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// A waiting Reader also reads without a watch event. That advances its cursor past the commits of
// other paths, and finds what causes no event: a change that ACLs hide from the watch, or a restart
// of the log. The interval doubles while the path is idle, so that many readers cost little.
const minIdleInterval, maxIdleInterval = time.Second, 4 * time.Second

// Reader pages through the commits at and below one path. Its cursor alone decides what it reads
// next, so a lost or repeated watch event can only change when it does. It is not safe for
// concurrent use.
type Reader struct {
	tier  tiers.Tier
	path  string
	after tiers.Zxid

	started    bool          // a read has succeeded
	generation uint32        // the tiers.Contract.Generation of the first read
	more       bool          // the last read has not reached the end of the log
	wake       notify.Signal // nil until the watch is set
	idle       time.Duration // the interval of the last Wait, or 0 after a commit
}

// NewReader returns a Reader for the commits after the given zxid. With tiers.NoCursor, it starts
// at its first read. The caller must call Close.
func NewReader(t tiers.Tier, path string, after tiers.Zxid) *Reader {
	return &Reader{tier: tiers.Uncached(t), path: path, after: after}
}

// Close removes the watch.
func (r *Reader) Close() {
	if r.wake != nil {
		r.tier.Unwatch(r.wake, "", tiers.ScopeAny)
	}
}

// Read returns the next page, which may be empty, and advances the cursor to its end. After an
// error, the cursor is unchanged.
//
// The first read is as recent as any other on the route. Later ones need no quorum, because the
// log of every member is a prefix of the same sequence.
func (r *Reader) Read(ctx context.Context) (*tiers.LogPage, error) {
	q := tiers.Query{Path: r.path, Want: tiers.WantChanges, Revision: int64(r.after), Prefix: r.started}
	v, err := r.tier.Read(ctx, q)
	if err != nil && ctx.Err() == nil && !errors.Is(err, tiers.ErrUnavailable) {
		// A lagging member may not have reached the cursor, the start of the log or a new ACL.
		q.Fresh, q.Prefix = true, false
		v, err = r.tier.Read(ctx, q)
	}

	contract := r.tier.Contract(r.path)
	switch {
	case errors.Is(err, tiers.ErrBadArguments), err == nil && v.Changes == nil:
		// Callers validate the path and the cursor, so the tier does not know the query.
		return nil, &tiers.ContractError{
			Tier: contract.Tier, Path: r.path, What: "reading a change log",
			Hint: `upgrade all members to this release, and run "strata upgrade"`,
		}
	case err != nil:
		return nil, err
	case r.started && contract.Generation != r.generation:
		return nil, fmt.Errorf("%w: the agent has switched to a new cluster: read the current state again, and continue from its zxid",
			tiers.ErrCompacted)
	}
	r.started, r.generation = true, contract.Generation
	r.after, r.more = v.Changes.After, v.Changes.After < v.Zxid
	if len(v.Changes.Commits) > 0 {
		r.idle = 0
	}
	return v.Changes, nil
}

// More reports whether the last Read has stopped before the end of the log.
func (r *Reader) More() bool { return r.more }

// Wait blocks until the next Read may return a commit or advance the cursor. It fails if ctx is
// done or it cannot set the watch, and with tiers.ErrClosed once stop is closed. stop may be nil.
func (r *Reader) Wait(ctx context.Context, stop <-chan struct{}) error {
	if r.more {
		return nil
	}
	if r.wake == nil {
		return r.watch()
	}

	r.idle = min(max(2*r.idle, minIdleInterval), maxIdleInterval)
	timer := time.NewTimer(r.idle)
	defer timer.Stop()
	select {
	case <-r.wake:
	case <-timer.C:
	case <-stop:
		return tiers.ErrClosed
	case <-ctx.Done():
		return ctxerr.Of(ctx)
	}
	return nil
}

// watch sets the watch. That misses the commits since the last read, so the caller must read again
// before it waits.
func (r *Reader) watch() error {
	wake := notify.NewSignal()
	if err := r.tier.AddWatch(r.path, tiers.ScopeRecursive, wake); err != nil {
		return err
	}
	r.wake = wake
	return nil
}
