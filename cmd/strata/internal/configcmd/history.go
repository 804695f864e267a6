package configcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

// configCommand holds the connection and flags of a "strata config" subcommand.
type configCommand struct{ cli.ZnodeCommand }

// authorIdentities returns the identities that the history records for a write. New znodes belong
// to the user given by --login.
func (c *configCommand) authorIdentities() []tiers.Identity {
	return append([]tiers.Identity{cli.LocalUser()}, c.Who...)
}

// parseVersion parses a version number from the command line.
func parseVersion(arg string) (int64, error) {
	n, err := strconv.ParseInt(arg, 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("invalid version %q: want a number from \"strata config log\"", arg)
	}
	return n, nil
}

// checkPath validates a znode's path from the command line.
func checkPath(path string) error {
	if fault := pathcheck.Fault(path); fault != "" {
		return fmt.Errorf("invalid path %q: %s: want an absolute path like /config/limits", path, fault)
	}
	return nil
}

func newConfigSet() *cobra.Command {
	c, message := &configCommand{}, ""
	cmd := c.Register(&cobra.Command{
		Use:   "set PATH VALUE",
		Short: "Set a value, with a message for its history",
		Long: `Set a value, creating the znode and its parents if necessary.

VALUE is the literal value, "-" to read stdin, or @FILE to read a file. Put "--" before a value that
starts with a dash: strata config set /config/offset -- -1`,
		Example: `  strata config set /config/limits 'max: 100' -m "raise for the sale"
  strata config set /config/app @app.yaml
  generate | strata config set /config/upstreams -`,
		Args: cli.Args(2, 2),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			if err := checkPath(args[0]); err != nil {
				return err
			}
			value, err := cli.ReadArgOrFile(args[1], cmd.InOrStdin())
			if err != nil {
				return err
			}
			stat, err := config.Put(ctx, t, args[0], value, message, c.authorIdentities()...)
			if err != nil || c.Output == "text" {
				return err
			}
			return cli.PrintJSONLine(cmd.OutOrStdout(), confighttp.Written{
				Path: args[0], Version: confighttp.NumberOf(ctx, t, args[0], &stat),
			})
		}),
	})
	messageFlag(cmd, &message)
	cmd.SetFlagErrorFunc(cli.ValueFlagError)
	return cmd
}

func messageFlag(cmd *cobra.Command, to *string) {
	cmd.Flags().StringVarP(to, "message", "m", "", "`MESSAGE` to record in the version history; empty records none")
}

func newConfigGet() *cobra.Command {
	c, version := &configCommand{}, int64(-1)
	cmd := c.Register(&cobra.Command{
		Use:     "get PATH",
		Short:   "Print a value, or an earlier version of it",
		Long:    "Print the exact bytes of the current value, or of an earlier version.",
		Example: "  strata config get /config/limits --version 3",
		Args:    cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			if version < 0 {
				value, stat, err := data.Get(ctx, t, args[0])
				if err != nil {
					return err
				}
				if c.Output == "json" {
					return cli.PrintJSONLine(cmd.OutOrStdout(),
						cli.NewZnodeRecord(args[0], &stat).WithValue(value))
				}
				return cli.PrintText(cmd.OutOrStdout(), string(value))
			}
			value, r, err := config.At(ctx, t, args[0], version)
			switch {
			case err != nil:
				return err
			case c.Output == "json":
				return cli.PrintJSONLine(cmd.OutOrStdout(), confighttp.ValueOf(args[0], &r, value))
			case r.Deleted:
				return fmt.Errorf("%s was deleted in version %d", args[0], version)
			}
			return cli.PrintText(cmd.OutOrStdout(), string(value))
		}),
	})
	cmd.Flags().Int64Var(&version, "version", version, "print the version with this `NUMBER` from \"strata config log\"; -1 is the current version")
	return cmd
}

func newConfigLog() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:        "log PATH",
		Short:      "Show the change history of a value",
		SuggestFor: []string{"history", "versions"},
		Long: `List the versions of a value, newest first, with their time, author and message. The
history includes changes made by ZooKeeper clients, and remains available after the znode is
deleted.`,
		Example: "  strata config log /config/limits",
		Args:    cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			list, err := config.Log(ctx, t, args[0])
			if err != nil {
				return err
			}
			return c.Print(cmd, confighttp.LogOf(args[0], list), logText(list))
		}),
	})
}

func newConfigDiff() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:   "diff PATH [N [M]]",
		Short: "Compare two versions of a value",
		Long: `Show the changes from version N to version M. M defaults to the current version, and
N to the one before it. Text is shown as a unified diff, and binary data as a summary.`,
		Example: "  strata config diff /config/limits 3 5",
		Args:    cli.Args(1, 3),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			d, err := diffVersions(ctx, t, args)
			if err != nil {
				return err
			}
			return c.Print(cmd, d, d.Diff)
		}),
	})
}

// diffVersions compares the versions in args, which are PATH [N [M]].
func diffVersions(
	ctx context.Context, t data.Tree, args []string,
) (d confighttp.Difference, err error) {
	d.Path = args[0]
	list, err := config.Log(ctx, t, d.Path)
	if err != nil {
		return d, err
	}
	d.To = list[0].Number
	switch {
	case len(args) > 1:
		d.From, err = parseVersion(args[1])
	case len(list) > 1:
		d.From = list[1].Number
	default:
		err = fmt.Errorf("%s has no previous version to compare with", d.Path)
	}
	if err == nil && len(args) > 2 {
		d.To, err = parseVersion(args[2])
	}
	if err != nil {
		return d, err
	}
	from, _, err := config.At(ctx, t, d.Path, d.From)
	if err != nil {
		return d, fmt.Errorf("version %d: %w", d.From, err)
	}
	to, _, err := config.At(ctx, t, d.Path, d.To)
	if err != nil {
		return d, fmt.Errorf("version %d: %w", d.To, err)
	}
	d.Diff = config.Diff(fmt.Sprintf("%s version %d", d.Path, d.From),
		fmt.Sprintf("%s version %d", d.Path, d.To), from, to)
	return d, nil
}

func newConfigShow() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:     "show PATH [N]",
		Short:   "Show the change made by one version",
		Long:    "Show the author, time, message and diff of version N, by default the latest.",
		Example: "  strata config show /config/limits",
		Args:    cli.Args(1, 2),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			s, err := showVersion(ctx, t, args)
			if err != nil {
				return err
			}
			return c.Print(cmd, s, s.text)
		}),
	})
}

// shownVersion is the output of "strata config show": a version's metadata and its diff.
type shownVersion struct {
	Path string `json:"path"`
	confighttp.Version
	Diff string `json:"diff"`

	text string
}

func showVersion(ctx context.Context, t data.Tree, args []string) (s shownVersion, err error) {
	list, err := config.Log(ctx, t, args[0])
	if err != nil {
		return s, err
	}
	i := 0
	if len(args) > 1 {
		n, err := parseVersion(args[1])
		if err != nil {
			return s, err
		}
		i = slices.IndexFunc(list, func(r tiers.Revision) bool { return r.Number == n })
		if i < 0 {
			return s, fmt.Errorf("version %d of %s: %w", n, args[0], tiers.ErrNoRevision)
		}
	}
	s = shownVersion{Path: args[0], Version: confighttp.VersionOf(&list[i])}
	to, _, err := config.At(ctx, t, args[0], list[i].Number)
	if err != nil {
		return s, err
	}
	name, from := "nothing", []byte(nil)
	if i+1 < len(list) {
		name = fmt.Sprintf("version %d", list[i+1].Number)
		if from, _, err = config.At(ctx, t, args[0], list[i+1].Number); err != nil {
			return s, err
		}
	}
	s.Diff = config.Diff(name, fmt.Sprintf("version %d", list[i].Number), from, to)
	s.text = revisionText(args[0], &list[i]) + s.Diff
	return s, nil
}

func newConfigRollback() *cobra.Command {
	c, message := &configCommand{}, ""
	cmd := c.Register(&cobra.Command{
		Use:        "rollback PATH N",
		Short:      "Roll back a value to an earlier version",
		SuggestFor: []string{"revert", "undo", "restore"},
		Long: `Restore the value of version N. The rollback is recorded as a new version, so the
history is preserved. A deleted znode is recreated.`,
		Example: `  strata config rollback /config/limits 3 -m "the sale is over"`,
		Args:    cli.Args(2, 2),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			n, err := parseVersion(args[1])
			if err != nil {
				return err
			}
			made, err := config.Rollback(ctx, t, args[0], n, message, c.authorIdentities()...)
			if errors.Is(err, tiers.ErrUnknownOutcome) {
				err = fmt.Errorf(
					"%w: run \"strata config log\" to check whether the rollback was applied", err)
			}
			if err != nil {
				return err
			}
			return c.Print(cmd, confighttp.Written{Path: args[0], Version: made},
				fmt.Sprintf("created version %d of %s with the value of version %d\n", made, args[0], n))
		}),
	})
	messageFlag(cmd, &message)
	return cmd
}
