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
	dir, output, dry, yes := "", "", false, false
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR",
		Short: "Recover from one surviving member after permanent quorum loss",
		Long: `Continue from one survivor when the majority of the voters, with their disks, is lost for ever. Or
continue the only member of a cluster when it does not start because files are damaged or missing.

First look at each survivor with --dry-run while it is stopped. Recover the one whose last entry
has the highest term, and among those the highest index. It becomes a cluster of one with its
data; start it as before. All other members, also the other survivors, join it with empty
directories. Never start the lost members again with their old directories: what they had decided
without this one can't be merged.

Writes that only the lost members had are lost. All sessions end. Fencing tokens, zxids and
sequence numbers continue far enough ahead that none is given twice.

If you can still bring back a majority, do that instead: then nothing is lost. If other members
run, a member with damaged files needs no recovery: start it with an empty directory, and they
fill it.`,
		Example: `  strata recover --data-dir /var/lib/strata --dry-run
  strata recover --data-dir /var/lib/strata --yes`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return errors.New("--data-dir is missing: say where the survivor keeps its data")
			}
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(),
				&slog.HandlerOptions{Level: slog.LevelError}))
			r, _, err := coord.Recover(dir, true, log)
			if err != nil {
				return err
			}
			if output == "text" {
				err = cli.WrapWriteError(printRemains(cmd.OutOrStdout(), &r))
			} else if dry || !yes {
				err = cli.PrintJSONLine(cmd.OutOrStdout(), remainsJSON(&r))
			}
			if err != nil {
				return err
			}
			switch {
			case dry:
				return nil
			case !yes:
				return errors.New("this gives up what the lost members had decided: if no " +
					"majority can ever be brought back, say --yes to do it")
			}
			done, zxid, err := coord.Recover(dir, false, log)
			if err != nil {
				return err
			}
			if output == "json" {
				result := remainsJSON(&r)
				result["recovered_zxid"], result["kept"] = zxid.String(), done.Kept
				return cli.PrintJSONLine(cmd.OutOrStdout(), result)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "recovered: %s is a cluster of its own now; "+
				"its tree goes on from zxid %v\n"+
				"start it as before; all others join it with empty directories\n"+
				"what was there before is in %s: remove it when all is well\n", r.Member,
				zxid, done.Kept)
			return err
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&dir, "data-dir", "", "the `DIR` of the survivor, which must not run")
	f.BoolVar(&dry, "dry-run", false, "only tell what is there, and what would be lost")
	f.BoolVar(&yes, "yes", false, "do it")
	cli.OutputFlag(f, &output)
	return cmd
}

func printRemains(w io.Writer, r *coord.Remains) error {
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
	fmt.Fprintf(&b, "last entry term %d, index %d (compare survivors by these, in this order)\n",
		r.LogTerm, r.Index)
	fmt.Fprintf(&b, "term       %d\nzxid       %v\nchanged    %s\n"+
		"holds      %d znodes, of them %d ephemeral; %d sessions\n", r.Term, r.Zxid, changed,
		r.Tree.Znodes, r.Tree.Ephemerals, r.Tree.Sessions)
	if r.Unread > 0 {
		fmt.Fprintf(&b, "unread     %d entries that this version does not know: use the version "+
			"that ran here\n", r.Unread)
	}
	for _, d := range r.Damage {
		fmt.Fprintf(&b, "damage     %s\n", d)
	}
	dropped := "nobody"
	if len(others) > 0 {
		dropped = strings.Join(others, ", ")
	}
	fmt.Fprintf(&b, "recovery   drops %s; ends %d sessions and deletes their %d ephemerals\n",
		dropped, r.Tree.Sessions, r.Tree.Ephemerals)
	fmt.Fprintf(&b, "lost       whatever the others had decided after index %d, which this member "+
		"never heard of; it can't tell how much\n", r.Index)
	_, err := io.WriteString(w, b.String())
	return err
}

// remainsJSON returns the fields that "strata recover -o json" prints.
func remainsJSON(r *coord.Remains) map[string]any {
	members := []string{}
	for _, m := range r.Members {
		members = append(members, m.Name)
	}
	return map[string]any{
		"member": r.Member, "members": members, "last_term": r.LogTerm, "last_index": r.Index,
		"term": r.Term, "zxid": r.Zxid.String(), "znodes": r.Tree.Znodes,
		"ephemerals": r.Tree.Ephemerals, "sessions": r.Tree.Sessions, "unread": r.Unread,
		"damage": append([]string{}, r.Damage...),
	}
}
