package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
)

func NewRecover() *cobra.Command {
	dir, output, dry, yes, allowOutdated := "", "", false, false, false
	var beforeIndex uint64
	var verbose bool
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR",
		Short: "Recover from one surviving member after permanent quorum loss",
		Long: `Rebuild a cluster from one surviving member after a majority of the voters and their
disks are permanently lost. The command also repairs a single-member cluster that cannot start
because files are corrupt or missing.

Stop all survivors and inspect each with --dry-run. Recover the one whose last log entry has the
highest term, using the highest index to break ties. It becomes a single-member cluster: start it with
all members in --join. The others, including other survivors, must join it with empty directories.
Never restart the lost members with their old directories, because their logs cannot be merged.
If the command is interrupted, repeat it on the same directory.

In a service with Role Auto, the command also accepts the directory of a previous voter, and shows
how old its data is. Data that is more than a minute older than the instance's last stop requires
--allow-outdated. Instances without a vote join the recovered one by themselves.

Writes that reached only the lost members are lost, and all sessions expire. Fencing tokens, zxids
and sequence numbers skip ahead to avoid reuse. See docs/backup.md for the exceptions.

If one log entry stops every member, first try more memory or a fixed binary, as
docs/troubleshooting.md describes. As a last resort, --before-index discards that entry and all later
ones, even if they were acknowledged. The entry must be in the log after the snapshot.

If you can still restore a quorum, do that instead, because it loses no data. A member with corrupt
files in a running cluster needs no recovery: restart it with an empty data directory.`,
		Example: `  strata recover --data-dir /var/lib/strata --dry-run
  strata recover --data-dir /var/lib/strata --yes`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return errors.New(
					"--data-dir is required: specify the data directory of the surviving member")
			}
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			if beforeIndex == 0 && cmd.Flags().Changed("before-index") {
				return errors.New("--before-index 0 is not in the log, which starts at 1: specify the first log entry to discard")
			}

			level := slog.LevelError
			if verbose {
				level = slog.LevelDebug
			}
			// This log is not queued, so its last line survives an out-of-memory kill.
			log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: level}))
			options := coord.RecoverOptions{
				DryRun: true, AllowOutdated: allowOutdated, BeforeIndex: beforeIndex, Logger: log,
			}
			r, _, err := coord.RecoverDir(dir, options)
			if err != nil {
				return err
			}
			if output == "text" {
				err = cli.WrapWriteError(printSurvivor(cmd.OutOrStdout(), &r))
			} else if dry || !yes {
				err = cli.PrintJSONLine(cmd.OutOrStdout(), survivorJSON(&r))
			}
			if err != nil {
				return err
			}
			switch {
			case dry:
				return nil
			case !yes && r.Outdated && !allowOutdated:
				return errors.New("recovery discards all writes that this outdated directory lacks: if no directory or backup is more recent, pass --allow-outdated and --yes to confirm")
			case !yes && r.Discarded > 0:
				return fmt.Errorf("recovery discards %s, including any acknowledged writes: if neither more memory nor a fixed binary helps, pass --yes to confirm", describeDiscarded(&r))
			case !yes:
				return errors.New("recovery discards writes that reached only the lost members: if the quorum cannot be restored, pass --yes to confirm")
			}

			options.DryRun = false
			done, zxid, err := coord.RecoverDir(dir, options)
			if err != nil {
				return err
			}
			if output == "json" {
				result := survivorJSON(&r)
				result["recovered_zxid"], result["kept"] = zxid.String(), done.Kept
				return cli.PrintJSONLine(cmd.OutOrStdout(), result)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "recovered: %s is now a single-member cluster, continuing from zxid %v\nstart it as before; all other members must join with empty data directories, and every member needs all their addresses in --join\nthe previous data is in %s: delete it after you have verified the cluster\n", r.Member,
				zxid, done.Kept)
			return err
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&dir, "data-dir", "",
		"data directory `DIR` of the surviving member, which must be stopped")
	f.BoolVar(&dry, "dry-run", false,
		"describe the member's data and what recovery would discard, without changing anything")
	f.BoolVar(&yes, "yes", false, "confirm the recovery, which can discard writes")
	f.BoolVar(&allowOutdated, "allow-outdated", false,
		"accept a previous voter's data that is more than a minute older than its last stop")
	f.Uint64Var(&beforeIndex, "before-index", 0,
		"discard log entry `N` and all later ones; the last resort if that entry stops every member")
	f.BoolVar(&verbose, "verbose", false,
		"log each entry's index before applying it, to find an entry that exhausts the memory")
	cli.OutputFlag(f, &output)
	return cmd
}

func printSurvivor(w io.Writer, r *coord.Remains) error {
	var others []string
	var b strings.Builder
	fmt.Fprintf(&b, "member     %s\n", r.Member)
	for _, m := range r.Members {
		fmt.Fprintf(&b, "           %s %s at %s\n", m.Role, m.Name, m.Address)
		if m.Name != r.Member {
			others = append(others, m.Name)
		}
	}

	changed := "never"
	if !r.Changed.IsZero() {
		changed = r.Changed.Format(time.RFC3339)
	}
	fmt.Fprintf(&b, "last entry term %d, index %d ", r.LogTerm, r.Index)
	if r.Discarded > 0 {
		fmt.Fprintf(&b, "(the last one that is kept)\ndiscards   %s\n", describeDiscarded(r))
	} else {
		b.WriteString("(compare survivors by these, in this order)\n")
	}
	fmt.Fprintf(&b, "term       %d\nzxid       %v\nchanged    %s\n"+
		"holds      %d znodes (%d ephemeral); %d sessions\n", r.Term, r.Zxid, changed,
		r.Tree.Znodes, r.Tree.Ephemerals, r.Tree.Sessions)

	if r.PreviousVoter {
		fmt.Fprintf(&b, "age        %s\n", describeAge(r, time.Now()))
	}
	if r.Unread > 0 {
		fmt.Fprintf(&b, "unread     %d log entries that this version cannot decode: use the version that wrote them\n", r.Unread)
	}
	for _, d := range r.Damage {
		fmt.Fprintf(&b, "damage     %s\n", d)
	}

	dropped := "no members"
	if len(others) > 0 {
		dropped = strings.Join(others, ", ")
	}
	fmt.Fprintf(&b,
		"recovery   removes %s; expires %d sessions and deletes their %d ephemeral znodes\n",
		dropped, r.Tree.Sessions, r.Tree.Ephemerals)
	fmt.Fprintf(&b, "lost       any writes committed after index %d; this member cannot determine how many\n", r.Index)

	_, err := io.WriteString(w, b.String())
	return err
}

// describeDiscarded returns the number and the indexes of the entries that --before-index discards.
func describeDiscarded(r *coord.Remains) string {
	if r.Discarded == 1 {
		return fmt.Sprintf("1 log entry (index %d)", r.Index+1)
	}
	return fmt.Sprintf("%d log entries (indexes %d to %d)", r.Discarded, r.Index+1, r.Index+r.Discarded)
}

// describeAge says how old the data of a previous voter is.
func describeAge(r *coord.Remains, now time.Time) string {
	before := func(t time.Time) time.Duration { return max(t.Sub(r.AsOf), 0).Round(time.Second) }
	text := fmt.Sprintf("no longer a voter; its data is from %s, %v ago",
		r.AsOf.Format(time.RFC3339), before(now))
	if r.Stopped.IsZero() {
		text += ", and its last stop is unknown"
	} else {
		text += fmt.Sprintf(", and %v older than its last stop", before(r.Stopped))
	}
	if r.Outdated {
		text += ": recovery requires --allow-outdated"
	}
	return text
}

// survivorJSON returns the fields that "strata recover -o json" prints.
func survivorJSON(r *coord.Remains) map[string]any {
	members := []string{}
	for _, m := range r.Members {
		members = append(members, m.Name)
	}
	fields := map[string]any{
		"member": r.Member, "members": members, "last_term": r.LogTerm, "last_index": r.Index,
		"term": r.Term, "zxid": r.Zxid.String(), "znodes": r.Tree.Znodes,
		"ephemerals": r.Tree.Ephemerals, "sessions": r.Tree.Sessions, "unread": r.Unread,
		"damage": append([]string{}, r.Damage...), "previous_voter": r.PreviousVoter,
		"outdated": r.Outdated, "discarded": r.Discarded,
	}
	if r.PreviousVoter {
		fields["as_of"] = r.AsOf
	}
	if !r.Stopped.IsZero() {
		fields["stopped"] = r.Stopped
	}
	return fields
}
