package config

import (
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Status tells how far a value can be trusted.
type Status struct {
	Path string
	Err  error // as Value.Err
	// AsOf is the latest time of which the program knows what the znode held. What has changed
	// later may be missing: while Err is a StaleError, the value may be old since then. Zero: the
	// znode has never been read.
	AsOf time.Time
	// Expired: AsOf is longer ago than WithMaxAge allows.
	Expired bool
}

// StaleError says that a value may be old: its znode can't be read, or no majority confirms what
// is read.
type StaleError struct {
	Path  string
	Since time.Time // see Status.AsOf
	Err   error     // why; nil: the member that is asked has lost the majority
}

func (e *StaleError) Error() string {
	text := e.Path + " may be old: it has not been read yet"
	if !e.Since.IsZero() {
		text = fmt.Sprintf("%s may be old: nothing is known of it since %s", e.Path,
			e.Since.UTC().Format(time.RFC3339))
	}
	if e.Err != nil {
		return text + ": " + e.Err.Error()
	}
	return text + ": its member has lost the majority, or was removed"
}

// Unwrap makes the error a tiers.ErrStale, besides its reason.
func (e *StaleError) Unwrap() []error {
	if e.Err == nil {
		return []error{tiers.ErrStale}
	}
	return []error{tiers.ErrStale, e.Err}
}

// known is what a program knows of a znode, and of when.
type known struct {
	tree treeID     // the tree that the zxid belongs to
	at   tiers.Zxid // the Mzxid of data; 0: the znode has not existed yet
	data []byte     // what was decoded last, good or bad
	// manifest is what the znode has in the place of data, if that is a large value
	manifest []byte
	bad      error // a *DecodeError when data is not good
	gone     error // the znode has existed, and is deleted
	stage    stageState

	asOf   time.Time // see Status.AsOf
	begun  time.Time // when it was first asked for
	failed error     // of the last read
	due    bool      // it has not been read since it changed, or at all
}

// treeID identifies a tree. Zxids are comparable only within one tree.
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

// confirm notes an answer that shows the znode as it was at that time.
func (k *known) confirm(asOf time.Time) {
	k.failed = nil
	if asOf.After(k.asOf) {
		k.asOf = asOf
	}
}

// age is how old the value may be.
func (k *known) age(now time.Time) time.Duration {
	if k.asOf.IsZero() {
		return now.Sub(k.begun)
	}
	return now.Sub(k.asOf)
}

// trouble tells problems apart: what was announced once is not announced again.
type trouble struct {
	what string
	at   tiers.Zxid // of a change that is the problem
}

// trouble is why the value may not be what the znode holds.
func (k *known) trouble(path string, now time.Time, doubt time.Duration) (trouble, error) {
	// A read that fails for a moment says nothing, unless it was to fetch a change.
	passing := errors.Is(k.failed, tiers.ErrUnavailable) ||
		errors.Is(k.failed, tiers.ErrUnknownOutcome)
	switch {
	case k.failed != nil && (k.due || !passing), k.age(now) >= doubt:
		return trouble{what: "old"},
			&StaleError{Path: path, Since: k.asOf, Err: k.failed}
	case k.gone != nil:
		return trouble{what: "gone", at: k.at}, k.gone
	case k.bad != nil:
		return trouble{what: "bad", at: k.at}, k.bad
	}
	return trouble{}, nil
}

// left is the time until the value becomes older than one of these ages; 0: it is older than all.
func (k *known) left(now time.Time, ages ...time.Duration) (left time.Duration) {
	for _, age := range ages {
		if d := age - k.age(now); d > 0 && (left == 0 || d < left) {
			left = d
		}
	}
	return left
}
