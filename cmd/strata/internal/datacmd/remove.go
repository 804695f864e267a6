package datacmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// removeCommand implements "strata rm".
type removeCommand struct {
	cli.ZnodeCommand
	recursive, dryRun bool
	version           int32
	created           int64 // a zxid
}

func NewRemove() *cobra.Command {
	c := &removeCommand{}
	cmd := c.Register(&cobra.Command{
		Use:        "rm PATH",
		Short:      "Delete a znode",
		SuggestFor: []string{"delete", "del", "unset"},
		Long: `Delete a znode. With -r, delete its descendants first. A recursive delete is not
atomic, so other clients may see a partially deleted subtree. Every write checks the conditions,
so the command stops as soon as one fails. Conditions need a strong or readonly route.

The command never prompts. --dry-run prints the paths that it would try to delete, parents first. It
fails if part of the subtree cannot be listed, but does not check that each znode may be deleted.
It cannot be combined with a condition.`,
		Example: `  strata rm /config/limits
  strata rm -r /config/old --dry-run
  strata rm -r /config/old
  strata rm -r /tenants/acme --if-created-zxid 0x1f`,
		Args: cli.Args(1, 1),
		RunE: c.Run(c.remove),
	})
	cmd.Flags().BoolVarP(&c.recursive, "recursive", "r", false, "delete the znode's descendants too")
	cmd.Flags().BoolVar(&c.dryRun, "dry-run", false, "list the znodes instead of deleting them")
	cmd.Flags().Int32Var(&c.version, "if-version", tiers.AnyVersion, "delete only if the znode is at this `VERSION`, as shown by \"strata stat\"; -1 matches any version")
	cmd.Flags().Int64Var(&c.created, "if-created-zxid", 0, "delete only if the znode was created at this `ZXID`, as shown by \"strata stat\"")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "if-version")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "if-created-zxid")
	return cmd
}

func (c *removeCommand) remove(
	ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
) (err error) {
	path := args[0]
	opts := []data.Option{data.IfVersion(c.version)}
	if cmd.Flags().Changed("if-created-zxid") {
		opts = append(opts, data.IfCzxid(tiers.Zxid(c.created)))
	}
	if c.recursive {
		opts = append(opts, data.Recursive())
	}
	if c.recursive && tiers.ValidPath(path) {
		cli.NameCluster(cmd.ErrOrStderr(), c.Member, c.Cluster.Addresses())
	}
	if c.dryRun {
		err = c.preview(ctx, t, cmd, path)
	} else {
		err = data.Delete(ctx, t, path, opts...)
	}
	switch {
	case errors.Is(err, tiers.ErrNotEmpty) && !c.recursive:
		return fmt.Errorf("%w: use -r to delete its descendants too", err)
	case err == nil && !c.dryRun && c.Output == "json":
		return cli.PrintJSONLine(cmd.OutOrStdout(),
			&cli.ZnodeRecord{Event: data.Deleted.String(), Path: path})
	}
	return err
}

// preview prints the znodes that deleting root would remove.
func (c *removeCommand) preview(
	ctx context.Context, t data.Tree, cmd *cobra.Command, root string,
) error {
	visit := func(path string, names []string, err error) visitResult {
		if errors.Is(err, tiers.ErrNoAuth) { // deleting a leaf needs no permission to list it
			if stat, statErr := data.Stat(ctx, t, path); statErr == nil && stat.NumChildren == 0 {
				return visitResult{}
			}
		}
		if len(names) > 0 && !c.recursive {
			return visitResult{visitErr: &tiers.OpError{Op: "delete", Path: path, Err: tiers.ErrNotEmpty}}
		}
		return visitResult{children: names, visitErr: err}
	}
	paths, denied, err := walkTree(root, listBatchSize, listEach(ctx, t, visit))
	switch {
	case err != nil:
		return err
	case len(denied) > 0:
		return &tiers.OpError{Op: "list", Path: denied[0], Err: tiers.ErrNoAuth}
	}
	slices.SortFunc(paths, compareDepthFirst)
	defer fmt.Fprintf(cmd.ErrOrStderr(), "dry run: would delete %d znodes\n", len(paths))
	return c.Print(cmd, map[string]any{"path": root, "would_delete": paths},
		strings.Join(paths, "\n")+"\n")
}
