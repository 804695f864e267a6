package lock

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

var (
	// ErrNoCounter indicates that the znode's data is not an integer in the counter's format,
	// usually because the path is used for something else.
	ErrNoCounter = ctxerr.NewResult("znode data is not a valid counter")
	// ErrOverflow indicates that the sum would overflow the counter. The counter is unchanged.
	ErrOverflow = ctxerr.NewResult("the counter would overflow")
)

// Counter is a shared integer that clients increment atomically. Its initial value is 0.
//
// A Counter keeps no local state and is safe for concurrent use. It is stored in a persistent znode
// as a decimal number, like kazoo's Counter. With [CuratorNames] it is stored as a 32-bit
// big-endian integer, like Curator's SharedCount.
type Counter struct{ queue queue }

// NewCounter returns the counter at path. It does not contact the cluster.
func NewCounter(node Node, path string, opts ...Option) *Counter {
	return &Counter{queue{node: node, path: path, options: newOptions(opts), recipe: "a counter"}}
}

// Get returns the counter's value, using a linearizable read. It fails with [ErrNoCounter] if the
// znode holds other data, or with the error of the read.
func (c *Counter) Get(ctx context.Context) (int64, error) {
	s, err := c.queue.session(ctx)
	var n int64
	if err == nil {
		n, _, err = c.read(ctx, steps.Consistent(s.Tier()), nil)
	}
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return 0, fmt.Errorf("counter %s: %w", c.queue.path, err)
	}
	return n, nil
}

// Add atomically adds delta, exactly once, and returns the new value. It retries during leader
// elections and loss of quorum until ctx is done. If a response is lost, Add checks whether the
// write was applied before it retries.
//
// An error that wraps strata.ErrUnknownOutcome means that ctx or the session ended before that
// check completed: delta was added either once or not at all. After any other error, such as
// [ErrOverflow] or [ErrNoCounter], the counter is unchanged.
func (c *Counter) Add(ctx context.Context, delta int64) (sum int64, err error) {
	notAdded := func(err error) bool { // after an unknown outcome, a retry could add delta twice
		return retry.Recoverable(err) && !errors.Is(err, tiers.ErrUnknownOutcome)
	}
	err = retry.Do(ctx, notAdded, func() error {
		s, err := c.queue.session(ctx)
		if err == nil {
			sum, err = c.add(ctx, s, delta)
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("add to counter %s: %w", c.queue.path, ctxerr.Add(ctx, err))
	}
	return sum, nil
}

// add performs the addition within one session. A retryable error means that nothing was added.
func (c *Counter) add(ctx context.Context, s *session.Session, delta int64) (int64, error) {
	t := steps.Consistent(s.Tier())
	if k := t.Contract(c.queue.path); !k.Multi || !k.Conditional {
		return 0, &tiers.ContractError{Tier: k.Tier, Path: c.queue.path, What: "a counter",
			Hint: routeHint}
	}
	conflicts := retry.Attempts{Backoff: retry.ConflictBackoff()}
	for {
		n, stat, err := c.read(ctx, t, nil)
		if errors.Is(err, tiers.ErrNoNode) {
			if err := c.create(ctx, t); err != nil {
				return 0, err
			}
			continue
		} else if err != nil {
			return 0, err
		}
		sum := n + delta
		if (delta > 0) != (sum > n) && delta != 0 {
			return 0, ErrOverflow
		}
		data, err := c.encode(sum)
		if err != nil {
			return 0, err
		}
		err = c.write(ctx, s, data, &stat)
		if !errors.Is(err, tiers.ErrBadVersion) && !errors.Is(err, tiers.ErrNoNode) {
			return sum, err
		}
		// Another client has updated or deleted the counter.
		if err := conflicts.Wait(ctx, retry.ErrConflict); err != nil {
			return 0, err
		}
	}
}

// write sets the counter's data if its znode still matches stat. The same transaction creates an
// ephemeral marker below the counter. If the response is lost, the marker shows whether the write
// was applied, regardless of later writes. The marker is then deleted in the background.
func (c *Counter) write(
	ctx context.Context, s *session.Session, data []byte, stat *tiers.Stat,
) error {
	marker := c.queue.path + "/" + newID()
	ops := []tiers.Op{
		{Kind: tiers.OpSetData, Path: c.queue.path, Data: data, Version: stat.Version},
		steps.Create(marker, []byte{}, tiers.Ephemeral),
	}
	// A recreated counter can reach the same version, but has another Czxid.
	sameZnode := []tiers.Op{{Kind: tiers.OpCheckCzxid, Path: c.queue.path, AsOf: stat.Czxid}}
	_, err := steps.PreferChecks(sameZnode, func(checks []tiers.Op) (tiers.Receipt, error) {
		return steps.Do(ctx, s.Tier(), tiers.Txn{Session: s.ID(), Ops: slices.Concat(ops, checks)})
	})
	if errors.Is(err, tiers.ErrUnknownOutcome) {
		err = c.resolveOutcome(ctx, s, marker, err)
	}
	if err == nil || errors.Is(err, tiers.ErrUnknownOutcome) {
		steps.Discard(s, marker)
	}
	return err
}

// resolveOutcome determines whether a write with a lost response was applied, by looking for the
// marker znode that the same transaction creates. It returns nil if so, and tiers.ErrUnavailable if
// the write will never be applied. The lookup is ordered after the write within the session. It is
// rejected if the session has ended, which would also have deleted the marker.
func (c *Counter) resolveOutcome(
	ctx context.Context, s *session.Session, marker string, unknown error,
) error {
	var attempts retry.Attempts
	attempts.Record(ctx, unknown)
	for {
		err := steps.ApplyInSession(ctx, s.Tier(), s.ID(), steps.Check(marker))
		switch {
		case err == nil:
			return nil
		case errors.Is(err, tiers.ErrNoNode):
			return retry.NoEffect(ctx, unknown)
		case !retry.Transient(err):
			return unknownOutcomeError(unknown, err)
		}
		if err := attempts.Wait(ctx, err); err != nil {
			return err
		}
	}
}

// unknownOutcomeError returns the error for a write whose outcome could not be determined.
func unknownOutcomeError(unknown, cause error) error {
	result := &tiers.UnknownOutcomeError{Cause: cause}
	if known, ok := errors.AsType[*tiers.UnknownOutcomeError](unknown); ok {
		result.Write = known.Write
	}
	return result
}

// create creates the counter's znode with empty data, as kazoo does.
func (c *Counter) create(ctx context.Context, t tiers.Tier) error {
	err := steps.EnsureShared(ctx, t, c.queue.path, []byte{})
	if errors.Is(err, tiers.ErrUnknownOutcome) {
		// nothing was added, so a retry is safe
		return fmt.Errorf("create the counter's znode: %w", retry.NoEffect(ctx, err))
	}
	return err
}

// read returns the counter's value and metadata, or tiers.ErrNoNode if the znode is missing.
func (c *Counter) read(
	ctx context.Context, t tiers.Tier, watch *tiers.WatchSpec,
) (int64, tiers.Stat, error) {
	view, err := t.Read(ctx, tiers.Query{Path: c.queue.path, Want: tiers.WantData, Watch: watch})
	if err != nil {
		return 0, tiers.Stat{}, err
	}
	n, err := decodeCount(view.Data, c.queue.curator)
	return n, view.Stat, err
}

// Watch yields the counter's current value and then each new value, until ctx is done. A slow
// consumer skips to the latest value and does not block writers. Watch keeps waiting during leader
// elections and loss of quorum. Any other error is yielded and ends the iteration.
func (c *Counter) Watch(ctx context.Context) iter.Seq2[int64, error] {
	return observe(ctx, &c.queue, func(a, b int64) bool { return a == b },
		func(t tiers.Tier, wake notify.Signal) (int64, error) {
			spec := &tiers.WatchSpec{Watcher: wake, Scope: tiers.ScopeData}
			for {
				t.Unwatch(wake, "", tiers.ScopeAny)
				n, _, err := c.read(ctx, t, spec)
				if !errors.Is(err, tiers.ErrNoNode) {
					return n, err
				}
				_, err = t.Read(ctx, tiers.Query{Path: c.queue.path,
					Want: tiers.WantStat, Watch: spec})
				if errors.Is(err, tiers.ErrNoNode) {
					return 0, nil
				} else if err != nil {
					return 0, err
				}
				// The counter was created between the two reads, so read it again.
			}
		})
}

func (c *Counter) encode(n int64) ([]byte, error) {
	if !c.queue.curator {
		return strconv.AppendInt(nil, n, 10), nil
	}
	if n < math.MinInt32 || n > math.MaxInt32 {
		return nil, ErrOverflow
	}
	return binary.BigEndian.AppendUint32(nil, uint32(int32(n))), nil
}

// decodeCount parses the data of a counter's znode. Empty data means zero.
func decodeCount(data []byte, curator bool) (int64, error) {
	if len(data) == 0 {
		return 0, nil
	}
	if curator {
		if len(data) != 4 {
			return 0, fmt.Errorf("%w: %d bytes", ErrNoCounter, len(data))
		}
		return int64(int32(binary.BigEndian.Uint32(data))), nil
	}
	n, err := strconv.ParseInt(string(data), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %.40q", ErrNoCounter, data)
	}
	return n, nil
}
