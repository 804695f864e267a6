package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

func newGet() *cobra.Command {
	c := &znodeCommand{}
	return c.register(&cobra.Command{
		Use:     "get PATH",
		Short:   "Print the value of a znode",
		Long:    "Print the exact value of a znode. On a terminal, control characters are escaped.",
		Example: "  strata get /config/limits\n  strata get /config/limits -o json",
		Args:    arguments(1, 1),
		RunE: c.run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			value, stat, err := data.Get(ctx, t, args[0])
			if err != nil {
				return err
			}
			if c.output == "json" {
				return printLine(cmd.OutOrStdout(), recordOf(args[0], &stat).with(value))
			}
			_, err = cmd.OutOrStdout().Write(value)
			return written(err)
		}),
	})
}

func newSet() *cobra.Command {
	c := &znodeCommand{}
	missing, version := false, tiers.AnyVersion
	cmd := c.register(&cobra.Command{
		Use:   "set PATH VALUE",
		Short: "Set the value of a znode",
		Long: `Set the value of a znode. The znode and its parents are created if they are missing. With --login,
only that user can access a new znode. New parents are open to everyone.

VALUE is the value itself, not the name of a file. - reads it from stdin, byte by byte: also a line
end, which echo adds and printf does not. It may have 256 MiB. A value that begins with a dash goes behind two of them:
strata set /a -- -1`,
		Example: `  strata set /config/limits 100
  strata set /config/features - < features.json
  strata set /config/limits 200 --if-version 3`,
		Args: arguments(2, 2),
		RunE: c.run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			value, err := valueOf(args[1], cmd.InOrStdin())
			if err != nil {
				return err
			}
			var only []data.Condition
			switch {
			case missing && version != tiers.AnyVersion:
				return errors.New("--if-missing and --if-version: say one of them")
			case missing:
				only = append(only, data.IfMissing())
			case version != tiers.AnyVersion:
				only = append(only, data.IfVersion(version))
			}
			stat, err := data.Put(ctx, ownedBy(t, args[0], c.who), args[0], value, only...)
			if version != tiers.AnyVersion && errors.Is(err, tiers.ErrContract) {
				return fmt.Errorf("put %s: members don't compare versions there, as its route is "+
					"eventual: leave out --if-version", args[0])
			}
			if err == nil && c.output == "json" {
				return printLine(cmd.OutOrStdout(), recordOf(args[0], &stat))
			}
			return err
		}),
	})
	cmd.Flags().BoolVar(&missing, "if-missing", false, "only create the znode: fail if it exists")
	cmd.Flags().Int32Var(&version, "if-version", version, "only replace this `VERSION` of the "+
		"value, which get -o json and stat show; -1: any")
	cmd.SetFlagErrorFunc(valueFlagError)
	return cmd
}

func valueOf(arg string, stdin io.Reader) ([]byte, error) {
	if arg != "-" {
		return []byte(arg), nil
	}
	return readValue(stdin)
}

func newList() *cobra.Command {
	c := &znodeCommand{}
	return c.register(&cobra.Command{
		Use:     "ls PATH",
		Short:   "List the znodes below a znode",
		Long:    "Print the names of the znodes one level below a znode, one a line, sorted.",
		Example: "  strata ls /services/api",
		Args:    arguments(1, 1),
		RunE: c.run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			names, err := data.Children(ctx, t, args[0])
			if err != nil {
				return err
			}
			if c.output == "json" {
				return printLine(cmd.OutOrStdout(), struct {
					Path     string   `json:"path"`
					Children []string `json:"children"`
				}{args[0], append([]string{}, names...)})
			}
			var lines strings.Builder
			for _, name := range names {
				lines.WriteString(name + "\n")
			}
			return printText(cmd.OutOrStdout(), lines.String())
		}),
	})
}

func newStat() *cobra.Command {
	c := &znodeCommand{}
	return c.register(&cobra.Command{
		Use:     "stat PATH",
		Short:   "Show the metadata of a znode",
		Long:    "Tell version, times, size, number of children and owner of a znode.",
		Example: "  strata stat /config/limits",
		Args:    arguments(1, 1),
		RunE: c.run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			stat, err := data.Stat(ctx, t, args[0])
			if err != nil {
				return err
			}
			if c.output == "json" {
				return printLine(cmd.OutOrStdout(), recordOf(args[0], &stat))
			}
			return printText(cmd.OutOrStdout(), statText(args[0], &stat))
		}),
	})
}

func newRemove() *cobra.Command {
	c := &znodeCommand{}
	recursive := false
	cmd := c.register(&cobra.Command{
		Use:        "rm PATH",
		Short:      "Delete a znode",
		SuggestFor: []string{"delete", "del", "unset"},
		Long: `Delete a znode, with -r after all that is below it. Others may see a part of that deleted
meanwhile.`,
		Example: "  strata rm /config/limits\n  strata rm -r /config/old",
		Args:    arguments(1, 1),
		RunE: c.run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			var opts []data.Option
			if recursive {
				opts = append(opts, data.Recursive())
			}
			err := data.Delete(ctx, t, args[0], opts...)
			switch {
			case errors.Is(err, tiers.ErrNotEmpty) && !recursive:
				return fmt.Errorf("%w: delete them as well with -r", err)
			case err == nil && c.output == "json":
				return printLine(cmd.OutOrStdout(),
					&record{Event: data.Deleted.String(), Path: args[0]})
			}
			return err
		}),
	})
	cmd.Flags().BoolVarP(&recursive, "recursive", "r", false, "first delete all that is below it")
	return cmd
}

func newWatch() *cobra.Command {
	c := &znodeCommand{}
	recursive := false
	cmd := c.register(&cobra.Command{
		Use:        "watch PATH",
		Short:      "Print a znode and its children, and then every change",
		SuggestFor: []string{"follow", "tail"},
		Long: `Print a znode and its children, and then every change, until SIGTERM or SIGINT. With -r, all
that is below it. The znode need not exist yet. Each event is a line:

  present PATH VALUE   the znode is there, or has changed. A value of several lines is quoted
  deleted PATH
  complete PATH        once: what follows are changes

Znodes that you may not read are skipped, and their number is reported on stderr.

If changes come faster than they are read, steps in between are left out, never the last state. It
goes on through elections, and finds another member when its own is gone. If members reject its
credentials, for example after a revocation, it warns on stderr and keeps retrying.`,
		Example: `  strata watch /services/api
  strata watch -r /config -o json | while read -r event; do ...; done`,
		PreRun: func(cmd *cobra.Command, _ []string) { c.cluster.warnings = cmd.ErrOrStderr() },
		Args:   arguments(1, 1),
		RunE: c.run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			var opts []data.Option
			if recursive {
				opts = append(opts, data.Recursive())
			}
			_, err := data.Stat(ctx, t, args[0])
			if errors.Is(err, tiers.ErrUnavailable) || errors.Is(err, tiers.ErrStale) {
				complain(cmd.ErrOrStderr(), fmt.Errorf("waiting: %w", err))
			}
			for event, err := range data.Watch(ctx, t, args[0], opts...) {
				if err == nil {
					err = printEvent(cmd.OutOrStdout(), &event, c.output)
					reportHidden(cmd, event.Hidden)
				}
				if err != nil {
					return err
				}
			}
			return nil
		}),
	})
	cmd.Flags().BoolVarP(&recursive, "recursive", "r", false, "all that is below it")
	return cmd
}

func printEvent(w io.Writer, e *data.Event, format string) error {
	if format == "text" {
		return printText(w, eventText(e))
	}
	r := &record{Path: e.Path}
	if e.Kind == data.Present {
		r = recordOf(e.Path, &e.Stat).with(e.Value)
	}
	r.Event, r.Hidden = e.Kind.String(), e.Hidden
	return printLine(w, r)
}
