package datacmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

func NewGet() *cobra.Command {
	c := &cli.ZnodeCommand{}
	return c.Register(&cobra.Command{
		Use:     "get PATH",
		Short:   "Print the value of a znode",
		Long:    "Print the exact value of a znode. On a terminal, control characters are escaped.",
		Example: "  strata get /config/limits\n  strata get /config/limits -o json",
		Args:    cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			value, stat, err := data.Get(ctx, t, args[0])
			if err != nil {
				return err
			}
			if c.Output == "json" {
				return cli.PrintJSONLine(cmd.OutOrStdout(), cli.NewZnodeRecord(args[0],
					&stat).WithValue(value))
			}
			_, err = cmd.OutOrStdout().Write(value)
			return cli.WrapWriteError(err)
		}),
	})
}

func NewSet() *cobra.Command {
	c := &cli.ZnodeCommand{}
	missing, version := false, tiers.AnyVersion
	cmd := c.Register(&cobra.Command{
		Use:   "set PATH VALUE",
		Short: "Set the value of a znode",
		Long: `Set the value of a znode, creating it and its parents if necessary. With --login,
only that user can access a new znode. Otherwise, new znodes inherit their parent's ACL.

VALUE is the literal value, not a file name. "-" reads up to 256 MiB from stdin verbatim, including
any trailing newline. Put "--" before a value that starts with a dash: strata set /a -- -1`,
		Example: `  strata set /config/limits 100
  strata set /config/features - < features.json
  strata set /config/limits 200 --if-version 3`,
		Args: cli.Args(2, 2),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			value, err := cli.ReadArg(args[1], cmd.InOrStdin())
			if err != nil {
				return err
			}
			var only []data.Condition
			switch {
			case missing && version != tiers.AnyVersion:
				return errors.New("--if-missing and --if-version are mutually exclusive")
			case missing:
				only = append(only, data.IfMissing())
			case version != tiers.AnyVersion:
				only = append(only, data.IfVersion(version))
			}
			stat, err := data.Put(ctx, cli.OwnedBy(t, args[0], c.Who), args[0], value, only...)
			if version != tiers.AnyVersion && errors.Is(err, tiers.ErrContract) {
				return fmt.Errorf("put %s: eventual routes do not support conditional writes: omit --if-version", args[0])
			}
			if err == nil && c.Output == "json" {
				return cli.PrintJSONLine(cmd.OutOrStdout(), cli.NewZnodeRecord(args[0], &stat))
			}
			return err
		}),
	})
	cmd.Flags().BoolVar(&missing, "if-missing", false,
		"create the znode, and fail if it already exists")
	cmd.Flags().Int32Var(&version, "if-version", version, "write only if the znode is at this `VERSION`, as shown by \"strata stat\"; -1 matches any version")
	cmd.SetFlagErrorFunc(cli.ValueFlagError)
	return cmd
}

func NewStat() *cobra.Command {
	c := &cli.ZnodeCommand{}
	return c.Register(&cobra.Command{
		Use:   "stat PATH",
		Short: "Show the metadata of a znode",
		Long: `Show the version, timestamps, size, number of children and owner of a znode, and whether it has
a TTL.`,
		Example: "  strata stat /config/limits",
		Args:    cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			stat, err := data.Stat(ctx, t, args[0])
			if err != nil {
				return err
			}
			v, err := t.Tier().Read(ctx, tiers.Query{Path: args[0], Want: tiers.WantACL})
			if err != nil {
				return err
			}
			r := cli.NewZnodeRecord(args[0], &stat)
			r.HasTTL = v.HasTTL
			return c.Print(cmd, r, statText(r))
		}),
	})
}

func NewWatch() *cobra.Command {
	c := &cli.ZnodeCommand{}
	recursive, after := false, ""
	var cursor tiers.Zxid
	cmd := c.Register(&cobra.Command{
		Use:        "watch PATH",
		Short:      "Watch a znode and its children for changes",
		SuggestFor: []string{"follow", "tail"},
		Long: `Print a znode and its children, and then every change, until SIGTERM or SIGINT. With
-r, include all descendants. The znode need not exist yet. Each event is one line:

  present PATH VALUE   the znode exists or has changed; multi-line values are quoted
  deleted PATH         the znode was deleted
  complete PATH        the initial state has been printed, and later lines are changes

A large value is printed as "(SIZE bytes, not shown)": read it with "strata get". Znodes that you
may not read are skipped, and their number is reported on stderr.

Events arrive in groups. With -o json, the last event of each has "last": true. If it also has
"zxid", the events so far describe exactly the subtree at that zxid. That requires -r, and a subtree
within one strong or readonly route.

If changes arrive faster than they are consumed, intermediate states are skipped, but the latest
state is always delivered. The watch survives elections and fails over to another member. If members
reject its credentials, for example after a revocation, it warns on stderr and keeps retrying.

With -r and --after, print every commit after that zxid from the route's change log instead, and
skip none. Its changes are followed by the line "commit ZXID", from which a later command can
continue. With -o json, each commit is one object with the old and new states. The first cursor is
the "zxid" of a watch. The command fails if the log no longer has all commits after the cursor.`,
		Example: `  strata watch /services/api
  strata watch -r /config -o json | while read -r event; do ...; done
  strata watch -r /sched/jobs --after 0x1f`,
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			c.Cluster.Warnings = cmd.ErrOrStderr()
			if !cmd.Flags().Changed("after") {
				return nil
			}
			if !recursive {
				return errors.New("--after requires -r, because it reports all descendants")
			}
			if cursor, err = api.ParseZxid(after); err != nil {
				return fmt.Errorf("--after: %w", err)
			}
			return nil
		},
		Args: cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			var opts []data.Option
			if recursive {
				opts = append(opts, data.Recursive())
			}
			_, err := data.Stat(ctx, t, args[0])
			if retry.Transient(err) {
				cli.PrintError(cmd.ErrOrStderr(), fmt.Errorf("waiting for the cluster: %w", err))
			}
			if after != "" {
				return printChanges(ctx, t, cmd, args[0], cursor, c.Output)
			}
			for event, err := range data.Watch(ctx, t, args[0], opts...) {
				if err == nil {
					err = printEvent(cmd.OutOrStdout(), &event, c.Output)
					cli.ReportHidden(cmd, event.Hidden)
				}
				if err != nil {
					return err
				}
			}
			return nil
		}),
	})
	cmd.Flags().BoolVarP(&recursive, "recursive", "r", false, "also watch all descendants of the znode")
	cmd.Flags().StringVar(&after, "after", "", "print every commit after this `zxid`, from the route's change log")
	return cmd
}

func printEvent(w io.Writer, e *data.Event, format string) error {
	if format == "text" {
		return cli.PrintText(w, eventText(e))
	}
	return cli.PrintJSONLine(w, cli.NewEventRecord(e))
}

// hasValue reports whether e includes its znode's value. The event of a large value has only its
// size.
func hasValue(e *data.Event) bool { return len(e.Value) == int(e.Stat.DataLength) }

// statText formats a znode's metadata with one property per line.
func statText(r *cli.ZnodeRecord) string {
	text := fmt.Sprintf("path      %s\nversion   %d, modified %s, zxid %s\ncreated   %s, zxid %s\n"+
		"size      %s\nchildren  %d, last changed by zxid %s\n",
		r.Path, r.Version, r.Changed.Format(time.RFC3339), r.ChangedZxid,
		r.Created.Format(time.RFC3339), r.CreatedZxid, cli.FormatSize(int64(r.Size)), r.NumChildren,
		r.ChildrenZxid)
	if r.Owner != "" {
		text += fmt.Sprintf("ephemeral owned by session %s\n", r.Owner)
	}
	if r.HasTTL {
		text += "expires   has a TTL, which each write restarts\n"
	}
	return text
}

// notShown ends the text that replaces a large value in an event's line.
const notShown = " bytes, not shown)"

// eventText formats an event as one line. A value is quoted as in Go if it has unprintable
// characters or a leading quote, or resembles the text that replaces a large value.
func eventText(e *data.Event) string {
	if e.Kind != data.Present {
		return e.Kind.String() + " " + e.Path + "\n"
	}
	if !hasValue(e) {
		return fmt.Sprintf("%s %s (%d%s\n", e.Kind, e.Path, e.Stat.DataLength, notShown)
	}
	value := string(e.Value)
	plain := func(r rune) bool { return unicode.IsPrint(r) && r != utf8.RuneError }
	if strings.HasPrefix(value, `"`) || strings.HasSuffix(value, notShown) ||
		slices.ContainsFunc([]rune(value), func(r rune) bool { return !plain(r) }) {
		value = strconv.Quote(value)
	}
	return strings.TrimSuffix(e.Kind.String()+" "+e.Path+" "+value, " ") + "\n"
}
