package datacmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

func newGrant() *cobra.Command {
	c := &aclCommand{recursive: true}
	return c.Register(&cobra.Command{
		Use:   "grant ENTRY PATH...",
		Short: "Add an entry to the ACLs of subtrees",
		Long: `Add ENTRY to the ACL of each PATH and of its descendants, and keep their other entries. A missing
PATH is created with its parent's ACL first. See "strata acl set --help" for the form of ENTRY.

If PATH is a container, or a TTL znode that has had children, the cluster no longer deletes it while
its ACL differs from its parent's. Other TTL znodes and ephemeral znodes take the grant with them
when they expire, so name their parent instead.

This requires admin permission. The change is not atomic, and can be repeated.`,
		Example: "  strata acl grant x509:CN=web:cdrw /locks/web /services/web /config/web",
		Args:    cli.Args(2, 1+maxGrantPaths),
		RunE:    c.Run(c.grant),
	})
}

// maxGrantPaths is the maximum number of paths in one "strata acl grant" or "strata acl revoke".
const maxGrantPaths = 1000

func (c *aclCommand) grant(
	ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
) error {
	entries, err := parseACL(args[:1])
	if err != nil {
		return err
	}

	// Validate all paths before the first change, because the changes are not atomic.
	paths, tier, total := args[1:], t.Tier(), 0
	for _, path := range paths {
		if !tiers.ValidPath(path) {
			return fmt.Errorf("invalid path %q: %s", path, pathcheck.Advice(path, "/config"))
		}
	}

	for _, root := range paths {
		created, err := createMissing(ctx, t, root)
		if err != nil {
			deleteUnused(ctx, tier, created)
			return err
		}

		changed, denied, err := c.walk(ctx, tier, root, func(paths []string) []error {
			_, errs := editACLs(ctx, tier, paths, func(acl []tiers.ACL) []tiers.ACL {
				return mergeACL(acl, entries)
			})
			return errs
		})
		total += changed
		if err == nil && len(denied) > 0 {
			err = &tiers.OpError{Op: "set ACL", Path: denied[0], Err: tiers.ErrNoAuth}
		}
		c.reportSkipped(cmd, denied)
		c.skipped = nil
		if errors.Is(err, tiers.ErrInvalidACL) {
			err = explainInvalidACL(err)
		}
		if err != nil {
			deleteUnused(ctx, tier, created)
			return fmt.Errorf("%d changed, %d denied: %w", total, len(denied), err)
		}
	}

	if c.Output != "json" {
		return nil
	}
	return cli.PrintJSONLine(cmd.OutOrStdout(), aclChanges{paths, total})
}

// aclChanges is the JSON output of a grant or a revocation.
type aclChanges struct {
	Paths   []string `json:"paths"`
	Changed int      `json:"changed"`
}

// createMissing creates path and its missing ancestors. It returns those that it has created, from
// the top down, even if it fails.
func createMissing(ctx context.Context, t data.Tree, path string) (created []string, err error) {
	switch _, err = data.Stat(ctx, t, path); {
	case errors.Is(err, tiers.ErrNoAuth): // admin permission suffices, even without read permission
		return nil, nil
	case !errors.Is(err, tiers.ErrNoNode) || path == "/":
		return nil, err
	}
	if created, err = createMissing(ctx, t, tiers.ParentPath(path)); err != nil {
		return created, err
	}
	switch _, err = data.Put(ctx, t, path, nil, data.IfMissing()); {
	case err == nil:
		return append(created, path), nil
	case errors.Is(err, tiers.ErrNodeExists):
		return created, nil
	}
	return created, err
}

// deleteUnused rolls back createMissing. It stops at a znode that another client has started to
// use, or that the caller may not delete.
func deleteUnused(ctx context.Context, t tiers.Tier, created []string) {
	for _, path := range slices.Backward(created) {
		op := tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
		if t.Contract(path).Conditional {
			op.Version = 0
		}
		if _, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			return
		}
	}
}

// editACLs replaces the ACL of each znode with the result of edit, unless that is nil. It returns
// the number of changed znodes, and an error for each path. On a route with conditional writes, it
// does not overwrite a concurrent change.
func editACLs(
	ctx context.Context, t tiers.Tier, paths []string, edit func([]tiers.ACL) []tiers.ACL,
) (changed int, errs []error) {
	errOf := make(map[string]error, len(paths))
	for pending := paths; len(pending) > 0; {
		var ops []tiers.Op
		for i, r := range readAll(ctx, t, tiers.Query{Want: tiers.WantACL, Fresh: true}, pending) {
			op := tiers.Op{Kind: tiers.OpSetACL, Path: pending[i], Version: tiers.AnyVersion}
			errOf[op.Path] = r.Err
			if r.Err != nil {
				continue
			}
			if len(r.View.ACL) == 0 {
				r.View.ACL = tiers.OpenACL // an empty ACL allows everything
			}
			if t.Contract(op.Path).Conditional {
				op.Version = r.View.Stat.Aversion
			}
			if op.ACL = edit(r.View.ACL); op.ACL != nil {
				ops = append(ops, op)
			}
		}

		pending = nil
		for i, err := range batch.Write(ctx, t, ops) {
			errOf[ops[i].Path] = err
			if err == nil {
				changed++
			} else if errors.Is(err, tiers.ErrBadVersion) {
				pending = append(pending, ops[i].Path)
			}
		}
	}

	for _, path := range paths {
		errs = append(errs, errOf[path])
	}
	return changed, errs
}

// mergeACL returns acl with the permissions of entries added.
func mergeACL(acl, entries []tiers.ACL) []tiers.ACL {
	acl = slices.Clone(acl)
	for _, e := range entries {
		if i := slices.IndexFunc(acl, func(x tiers.ACL) bool { return x.Who == e.Who }); i >= 0 {
			acl[i].Perms |= e.Perms
		} else {
			acl = append(acl, e)
		}
	}
	return acl
}
