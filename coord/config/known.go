package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Status describes the freshness and validity of a [Value].
type Status struct {
	Path string
	Err  error // the result of Value.Err
	// AsOf is the latest time at which the value was confirmed to match its znode; later changes
	// may be missing. It is zero if the znode has never been read.
	AsOf time.Time
	// Expired is true if the value has gone unconfirmed for longer than [WithMaxAge] allows.
	Expired bool
}

// StaleError indicates that a value may be out of date, because its znode cannot be read or no
// quorum has confirmed it recently.
type StaleError struct {
	Path  string
	Since time.Time // see Status.AsOf
	Err   error     // the read error, or nil if the member that serves the reads has lost quorum
}

func (e *StaleError) Error() string {
	text := e.Path + " may be stale: it has not been read yet"
	if !e.Since.IsZero() {
		text = fmt.Sprintf("%s may be stale: last confirmed at %s", e.Path,
			e.Since.UTC().Format(time.RFC3339))
	}
	if e.Err != nil {
		return text + ": " + e.Err.Error()
	}
	return text + ": the member has lost quorum or was removed from the cluster"
}

// Unwrap returns strata.ErrStale and, if there is one, the read error.
func (e *StaleError) Unwrap() []error {
	if e.Err == nil {
		return []error{tiers.ErrStale}
	}
	return []error{tiers.ErrStale, e.Err}
}

// known records the most recently read state of a znode and how fresh that state is.
type known struct {
	content
	stage stageState

	asOf   time.Time // see Status.AsOf
	begun  time.Time // when Bind was called
	failed error     // error of the most recent read
	due    bool      // a read is needed: the znode has changed or has never been read
}

// content is the state of a znode, as a Value has read it.
type content struct {
	tree treeID     // the tree that the zxid belongs to
	at   tiers.Zxid // the Mzxid of data; 0 if the znode has never existed
	data []byte     // the most recent document, whether valid or not
	// manifest is the znode's raw data if the document is stored in chunks; see package large.
	manifest []byte
	bad      error // a *DecodeError if data is invalid
	deleted  error // non-nil if the znode existed and was deleted
	kept     bool  // deleted is set, and the history shows no rollback; see resolveDeletion
	// rolledBack is the zxid of the rollback that reset the value, or 0 once there is new data. An
	// offline agent can still return the data from before it.
	rolledBack tiers.Zxid
}

// treeID identifies the znode store that a value was read from. Transaction IDs (zxids) from
// different stores cannot be compared.
type treeID struct {
	tier       string // empty for the replicated tree
	generation uint32
}

func treeOf(c tiers.Contract) treeID {
	if c.ReplicatedZxids {
		return treeID{generation: c.Generation}
	}
	return treeID{c.Tier, c.Generation}
}

// confirm records that a successful read showed the state of the znode at asOf.
func (k *known) confirm(asOf time.Time) {
	k.failed = nil
	if asOf.After(k.asOf) {
		k.asOf = asOf
	}
}

// isMissing reports whether the most recent read found no znode.
func (c *content) isMissing() bool { return c.at == 0 || c.deleted != nil }

// matches reports whether a read of the znode, with the result v and err, shows the known state.
func (k *known) matches(v *tiers.View, err error) bool {
	switch {
	case k.isMissing():
		return errors.Is(err, tiers.ErrNoNode)
	case err != nil:
		return false
	case v.Stat.Mzxid < k.at:
		// After a rollout, the Value remembers the zxid of the list of active rollouts rather than
		// that of its own znode. The zxids are then not comparable, so compare the data instead.
		return bytes.Equal(v.Data, k.data) || k.manifest != nil && bytes.Equal(v.Data, k.manifest)
	}
	return v.Stat.Mzxid == k.at
}

// age returns the time since the value was last confirmed, or since Bind if it never was.
func (k *known) age(now time.Time) time.Duration {
	if k.asOf.IsZero() {
		return now.Sub(k.begun)
	}
	return now.Sub(k.asOf)
}

// errorState identifies an error condition of a Value, so that each condition is signaled only
// once.
type errorState struct {
	kind string
	at   tiers.Zxid // the version that was deleted or is invalid
}

// errorState returns the reason why the value may differ from the znode's content, if there is one.
func (k *known) errorState(
	path string, now time.Time, staleAfter time.Duration,
) (errorState, error) {
	// A transient read failure does not by itself make the value stale, unless the znode is known
	// to have changed since the last successful read, or the route's staleness limit is exceeded.
	passing := retry.Transient(k.failed) && !errors.Is(k.failed, tiers.ErrStale) ||
		errors.Is(k.failed, context.DeadlineExceeded)
	switch {
	case k.failed != nil && (k.due || !passing), k.age(now) >= staleAfter:
		return errorState{kind: "stale"},
			&StaleError{Path: path, Since: k.asOf, Err: k.failed}
	case k.deleted != nil:
		return errorState{kind: "deleted", at: k.at}, k.deleted
	case k.bad != nil:
		return errorState{kind: "invalid", at: k.at}, k.bad
	}
	return errorState{}, nil
}

// left returns the time until the value's age reaches the next of the given age limits, or 0 if it
// has passed all of them.
func (k *known) left(now time.Time, ages ...time.Duration) (left time.Duration) {
	for _, age := range ages {
		if d := age - k.age(now); d > 0 && (left == 0 || d < left) {
			left = d
		}
	}
	return left
}
