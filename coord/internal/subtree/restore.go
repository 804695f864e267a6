package subtree

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

const (
	// systemPath is never restored: it describes the running cluster.
	systemPath = "/zookeeper"

	// Only one transaction is in flight, and these limits keep it from delaying other clients.
	maxBatchZnodes = 128
	maxBatchBytes  = 96 << 10

	// maxAttempts limits how often a znode that other clients keep changing is compared.
	maxAttempts = 5

	historyNote = "restored from a backup"
)

// Cluster gives a restore access to the member that runs it.
type Cluster struct {
	Tier     tiers.Tier // the member's tier, with a super user as the caller
	Strong   *strong.Tier
	Eventual *eventual.Tier
	// Zxid returns the last zxid that the member has applied.
	Zxid func() tiers.Zxid
	// IsEventual reports whether path is on an eventual route.
	IsEventual func(path string) bool
	// CheckRoutes returns an error if a path is changing its tier, or has changed it since
	// IsEventual was created. It precedes every write, because the comparison depends on the tier,
	// and because Eventual accepts writes that a move has paused.
	CheckRoutes func() error
	// Validate returns the error with which Tier would reject the data of op.
	Validate func(op *tiers.Op) error
}

// CheckPrefix returns tiers.ErrBadArguments unless prefix is a path that can be restored. It
// rejects a trailing slash, so that "/config/$UNSET" cannot overwrite all of /config.
func CheckPrefix(prefix string) error {
	switch {
	case !tiers.ValidPath(prefix):
		return fmt.Errorf("%w: %s", tiers.ErrBadArguments, pathcheck.Advice(prefix, "/app/config"))
	case tiers.AtOrBelow(prefix, systemPath):
		return fmt.Errorf("%w: %s describes the running cluster, so only a full restore replaces it",
			tiers.ErrBadArguments, systemPath)
	}
	return nil
}

// restorer holds the state of one call to Restore.
type restorer struct {
	Cluster
	archive *Archive
	options api.SubtreeOptions
	report  *reporter

	batch      []*change // changes to the replicated tree that have not been submitted
	batchBytes int
}

// Restore restores the subtree in a, which must be finished. The member's tree must be up to date.
// Znodes that the cluster rejects are listed in the result, and do not stop the restore.
func Restore(
	ctx context.Context, c Cluster, a *Archive, options api.SubtreeOptions,
) (api.SubtreeReport, error) {
	r := &restorer{Cluster: c, archive: a, options: options, report: newReporter(a, options)}
	for i := range a.entries {
		if err := r.visit(ctx, &a.entries[i]); err != nil {
			return r.report.result(), err
		}
	}
	err := r.flush(ctx)
	return r.report.result(), err
}

// visit restores one znode, or adds it to the batch.
func (r *restorer) visit(ctx context.Context, e *entry) error {
	if err := ctxerr.Of(ctx); err != nil {
		return err
	}
	c, err := r.compare(ctx, e)
	switch {
	case err != nil:
		return err
	case r.options.DryRun || !c.writes():
		r.finish(c)
		return nil
	case c.store != replicatedStore || c.large != nil:
		if err := r.flush(ctx); err != nil { // the batch may have its parent
			return err
		}
		return r.restoreAlone(ctx, e)
	}
	if len(r.batch) == maxBatchZnodes || r.batchBytes+c.size() > maxBatchBytes {
		if err := r.flush(ctx); err != nil {
			return err
		}
	}
	r.batch, r.batchBytes = append(r.batch, c), r.batchBytes+c.size()
	return nil
}

// flush submits the batch. If one of its znodes is the cause of a failure, it restores them singly.
func (r *restorer) flush(ctx context.Context) error {
	batch := r.batch
	r.batch, r.batchBytes = nil, 0
	if len(batch) == 0 {
		return nil
	}
	var ops []tiers.Op
	for _, c := range batch {
		ops = append(ops, r.ops(c)...)
	}
	failure := r.submit(ctx, ops...)
	if failure != nil && !isConflict(failure) && rejection(failure) == "" &&
		!errors.Is(failure, tiers.ErrQuotaExceeded) {
		return failure
	}
	for _, c := range batch {
		if failure == nil {
			r.finish(c)
		} else if err := r.restoreAlone(ctx, c.entry); err != nil {
			return err
		}
	}
	return nil
}

func (r *restorer) restoreAlone(ctx context.Context, e *entry) error {
	c, err := r.converge(ctx, e)
	if err == nil {
		r.finish(c)
	}
	return err
}

// converge compares and writes one znode until no other client interferes, and returns the result.
func (r *restorer) converge(ctx context.Context, e *entry) (c *change, err error) {
	for range maxAttempts {
		if c, err = r.compare(ctx, e); err != nil || !c.writes() {
			return c, err
		}
		switch err := r.write(ctx, c); {
		case err == nil:
			return c, nil
		case rejection(err) != "":
			return r.abandon(ctx, c, rejection(err))
		case !isConflict(err):
			return nil, err
		}
	}
	return r.abandon(ctx, c, "other clients keep changing it or its parent")
}

// abandon turns c into a failure, and applies what remains of it.
func (r *restorer) abandon(ctx context.Context, c *change, reason string) (*change, error) {
	if !c.fail(reason).writes() {
		return c, nil
	}
	if err := r.write(ctx, c); err != nil && !isConflict(err) {
		return nil, err
	}
	return c, nil
}

func (r *restorer) isMissing(path string) bool {
	return r.storeOf(path) == replicatedStore && r.readReplicated(path) == nil
}

func (r *restorer) finish(c *change) {
	c.entry.blocked = c.blocks()
	r.report.add(c)
}

func (r *restorer) submit(ctx context.Context, ops ...tiers.Op) error {
	if err := r.CheckRoutes(); err != nil {
		return err
	}
	_, err := tiers.Do(ctx, r.Tier, tiers.Txn{Ops: ops, Note: historyNote})
	return err
}

// isConflict reports whether a write has failed because the cluster changed after the comparison.
func isConflict(err error) bool {
	conflicts := []error{tiers.ErrNodeExists, tiers.ErrNoNode, tiers.ErrBadVersion, tiers.ErrEphemeral}
	return !errors.Is(err, tiers.ErrUnknownOutcome) &&
		slices.ContainsFunc(conflicts, func(conflict error) bool { return errors.Is(err, conflict) })
}

// rejection describes an error that concerns only one znode, and returns "" for any other. It omits
// the message of a validation error, which can quote the value.
func rejection(err error) string {
	invalid, isInvalid := errors.AsType[*tiers.ValueError](err)
	unsupported, isUnsupported := errors.AsType[*tiers.ContractError](err)
	switch {
	case errors.Is(err, tiers.ErrUnknownOutcome):
		return ""
	case isInvalid && invalid.Rule != "":
		return "its value violates the validation rule for " + clip(invalid.Rule)
	case isInvalid:
		return "the application's validator rejects its value"
	case isUnsupported:
		return fmt.Sprintf("%s is not supported here: %s", unsupported.What, unsupported.Hint)
	case errors.Is(err, errChunksMissing):
		return errChunksMissing.Error()
	case errors.Is(err, errStoreReplaced):
		return errStoreReplaced.Error()
	case errors.Is(err, tiers.ErrTooLarge):
		return "it exceeds the size limit of its route"
	case errors.Is(err, tiers.ErrInvalidACL):
		return "its ACL is invalid"
	case errors.Is(err, tiers.ErrBadArguments):
		return "its path is invalid"
	case errors.Is(err, tiers.ErrNoAuth):
		return "its tier denies the write"
	}
	return ""
}
