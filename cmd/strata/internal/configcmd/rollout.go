package configcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// stageFlags holds the flags that roll out a configuration release gradually, starting with canary
// hosts.
type stageFlags struct {
	stages, services, while []string

	stageDuration time.Duration // if 0, the release file's value or the default applies
	detach        bool
}

func (f *stageFlags) register(fs *pflag.FlagSet) {
	fs.StringArrayVar(&f.stages, "stage", nil, "add a rollout stage for `HOSTS`: a percentage (10%), names (web-1,web-2) or a label (zone=b); repeatable. All remaining hosts follow the last stage")
	fs.StringArrayVar(&f.services, "watch-service", nil,
		"roll back if instances of the service at `PATH` become unhealthy on a stage's hosts; repeatable")
	fs.StringArrayVar(&f.while, "while", nil, "roll back if an application in a stage reports a metric that violates `METRIC<LIMIT` or METRIC>LIMIT, such as errors<0.01; repeatable")
	cli.DurationVar(fs, &f.stageDuration, "for", 0,
		"`DURATION` for which each stage must stay healthy (default 5m0s)")
	fs.BoolVar(&f.detach, "detach", false,
		"start the rollout and exit without waiting for it to finish")
}

// rolloutOptions returns the rollout options of the release file, overridden by the flags.
func (f *stageFlags) rolloutOptions(file rollout.How) (h rollout.How, err error) {
	h = file
	if len(f.stages) > 0 {
		h.Stages = nil
	}
	for _, text := range f.stages {
		s, err := rollout.ParseStage(text)
		if err != nil {
			return h, fmt.Errorf("--stage: %w", err)
		}
		h.Stages = append(h.Stages, s)
	}
	if len(f.services) > 0 {
		h.Services = f.services
	}
	if len(f.while) > 0 {
		h.While = f.while
	}
	h.For = cmp.Or(f.stageDuration, h.For)
	if len(h.Stages) == 0 && (h.For != 0 || len(h.Services) > 0 || len(h.While) > 0 || f.detach) {
		return h, errors.New("--for, --watch-service, --while and --detach require --stage, and so do their keys in a release file: add a stage, or remove them to release to all hosts together")
	}
	return h, nil
}

// applyInStages prints the changes of a release, starts its rollout and follows it. If the same
// command has already started the rollout, it only follows it.
func (c *configCommand) applyInStages(
	ctx context.Context, cmd *cobra.Command, t data.Tree, r release.Release, how rollout.How,
	dry, detach bool,
) error {
	if r.Name == "" {
		return errors.New(`a staged release needs a name, so that repeating the command cannot deliver it after a rollback: pass --name, or set "name" in the release file`)
	}

	var p *release.Plan
	_, err := rollout.Find(ctx, t, r, how)
	repeated := err == nil
	if errors.Is(err, rollout.ErrNoRollout) {
		p, err = rollout.Prepare(ctx, t, r)
	} else if repeated && dry {
		omitVersions(&r) // Find has checked them, and the rollout itself may have added some
		p, err = release.Prepare(ctx, t, r)
	}

	unapplied := releaseRecord{Name: r.Name, Message: r.Message, Changes: []release.Changed{}}
	if p != nil && c.Output == "text" {
		err = printPlan(ctx, cmd.OutOrStdout(), p)
	} else if p != nil && dry {
		unapplied.Changes = p.Changed()
		err = cli.PrintJSONLine(cmd.OutOrStdout(), unapplied)
	}
	if err == nil && !dry && !repeated {
		_, err = rollout.Begin(ctx, t, r, how)
	}

	if errors.Is(err, release.ErrNothing) {
		return c.Print(cmd, unapplied, "no changes\n")
	}
	rolledBack := errors.Is(err, rollout.ErrState)
	if _, ok := errors.AsType[*release.ChangedError](err); ok || rolledBack ||
		errors.Is(err, tiers.ErrBadValue) || errors.Is(err, rollout.ErrBusy) {
		return cli.Fail(cmd, cli.ExitRefused, err)
	}
	if err != nil || dry {
		return err
	}
	return c.followRollout(ctx, cmd, t, r.Name, detach)
}

// followRollout prints each step of a staged release until it finishes or is paused.
func (c *configCommand) followRollout(
	ctx context.Context, cmd *cobra.Command, t data.Tree, name string, detach bool,
) error {
	var last rollout.Step // track the last printed step, because the log drops old entries
	for r, err := range rollout.Follow(ctx, t, name) {
		if err != nil {
			return err
		}
		if c.Output == "text" {
			for _, last = range r.Log[slices.Index(r.Log, last)+1:] {
				if err := cli.PrintText(cmd.OutOrStdout(), stepLine(&last)); err != nil {
					return err
				}
			}
		}
		if !r.State.Ended() && r.State != rollout.Paused && !detach {
			continue
		}
		if c.Output == "json" {
			if err := cli.PrintJSONLine(cmd.OutOrStdout(), r); err != nil {
				return err
			}
		}
		switch {
		case r.State == rollout.Released || detach:
			return nil
		case r.State == rollout.Paused:
			cli.PrintError(cmd.ErrOrStderr(),
				fmt.Errorf("release %s is paused: run \"strata config release resume %s\" to continue, or \"strata config release rollback %s\"", name, name, name))
		}
		return cli.ExitRefused
	}
	return fmt.Errorf("stopped following the rollout, which continues in the cluster: repeat the command, or see \"strata config release status %s\"",
		name)
}

// stepsText formats the log of a staged release.
func stepsText(r *rollout.Record) string {
	text := "\n"
	for i := range r.Log {
		text += stepLine(&r.Log[i])
	}
	return text
}

func stepLine(s *rollout.Step) string {
	return s.Time.Local().Format(time.DateTime) + "  " + oneLine(s.What) + "\n"
}

// rolloutState is the JSON output for a staged release and its hosts.
type rolloutState struct {
	rollout.Record
	Hosts []rollout.Host `json:"hosts"`
}

// showRollout prints the progress of a staged release and its hosts.
func (c *configCommand) showRollout(
	ctx context.Context, t data.Tree, w io.Writer, r *rollout.Record,
) error {
	hosts, err := rollout.Hosts(ctx, t, r.Name)
	if err != nil {
		return err
	}
	if c.Output == "json" {
		return cli.PrintJSONLine(w, rolloutState{*r, hosts})
	}
	return cli.PrintText(w, rolloutText(r, hosts))
}

// maxHosts limits how many hosts that still have the previous version are listed in text output.
// JSON output lists all of them.
const maxHosts = 20

func rolloutText(r *rollout.Record, hosts []rollout.Host) string {
	var text strings.Builder
	text.WriteString(r.Name + "  " + string(r.State))
	if r.Message != "" {
		text.WriteString("  " + oneLine(r.Message))
	}
	var stages []string
	for i, s := range r.Stages {
		name := s.String()
		if i == r.Stage && !r.State.Ended() {
			name = "[" + name + "]"
		}
		stages = append(stages, name)
	}
	fmt.Fprintf(&text, "\n  %s, then all hosts; each stage lasts %v", strings.Join(stages, ", "),
		r.For)
	if len(r.While) > 0 {
		text.WriteString(", while " + strings.Join(r.While, ", "))
	}
	text.WriteString("\n")
	for _, x := range r.Changes {
		text.WriteString("  " + x.Path + "\n")
	}
	text.WriteString(hostsText(r, hosts))
	return text.String() + stepsText(r)
}

// hostsText formats a table of hosts. Those that received the new version come first.
func hostsText(r *rollout.Record, hosts []rollout.Host) string {
	if len(hosts) == 0 {
		return ""
	}
	var text strings.Builder
	t := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
	fmt.Fprintln(t, "\nHOST\tVERSION")
	var outdated []string
	for i := range hosts {
		if version := versionAt(&hosts[i], r.State); version != previousVersion {
			fmt.Fprintf(t, "%s\t%s\n", oneLine(hosts[i].Name), version)
		} else {
			outdated = append(outdated, hosts[i].Name)
		}
	}
	for _, name := range outdated[:min(maxHosts, len(outdated))] {
		fmt.Fprintf(t, "%s\t%s\n", oneLine(name), previousVersion)
	}
	_ = t.Flush() // writing to a strings.Builder cannot fail
	if n := max(r.Fleet-len(hosts), 0) + max(len(outdated)-maxHosts, 0); n > 0 {
		fmt.Fprintf(&text, "and %d more hosts\n", n)
	}
	return text.String()
}

const previousVersion = "previous"

// versionAt describes whether a host has the new or the previous version, given the rollout's
// state.
func versionAt(h *rollout.Host, s rollout.State) string {
	switch {
	case h.Left && h.Wrong == "":
		return "none (planned exit)"
	case s == rollout.Released, h.New && h.Wrong == "" && s != rollout.Back:
		return "new"
	case h.Back:
		return "previous (rolled back)"
	case h.New && s == rollout.Back:
		return "new (rollback not confirmed; the host may be unreachable)"
	case h.Wrong != "":
		return "new (unhealthy): " + oneLine(h.Wrong)
	}
	return previousVersion
}

// rolloutOf returns the staged release named in args. Without args, it returns the most recent
// release if that one is staged. ok is false if there is none.
func rolloutOf(
	ctx context.Context, t data.Tree, args []string,
) (r rollout.Record, ok bool, err error) {
	if len(args) > 0 {
		r, err = rollout.Get(ctx, t, args[0])
		if errors.Is(err, rollout.ErrNoRollout) {
			return r, false, nil
		}
		return r, err == nil && r.State != rollout.Released, err
	}
	all, err := rollout.List(ctx, t)
	if err != nil || len(all) == 0 || all[0].State == rollout.Released {
		return r, false, err
	}
	releases, err := release.Log(ctx, t)
	if err != nil {
		return r, false, err
	}
	r = all[0]
	later := len(releases) == 0 || r.Begun().After(releases[0].Time)
	return r, !r.State.Ended() || later, nil
}

// unreleased lists the gradual (--stage) releases that are unfinished or were rolled back, and
// whose values have therefore not been written to their target znodes.
func unreleased(ctx context.Context, t data.Tree) ([]releaseRecord, error) {
	all, err := rollout.List(ctx, t)
	records := []releaseRecord{}
	for i := range all {
		r := &all[i]
		if r.State == rollout.Released {
			continue
		}
		x := releaseRecord{Name: r.Name, Message: r.Message, Time: new(r.Begun()), Why: r.Why}
		for _, c := range r.Changes {
			x.Changes = append(x.Changes, release.Changed{Path: c.Path, Before: c.Base,
				After:   c.Base,
				Deleted: c.Deleted})
		}
		records = append(records, x)
	}
	return records, err
}

// newReleaseStep returns a subcommand that applies the given state change, such as a pause, to a
// staged release.
func newReleaseStep(use, short, long string,
	do func(ctx context.Context, t rollout.Tree, name, who string) (rollout.Record, error),
) *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use: use + " NAME", Short: short, Long: long, Args: cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			r, err := do(ctx, t, args[0], cli.LocalUser().ID)
			switch {
			case errors.Is(err, rollout.ErrNoRollout):
				return cli.Fail(cmd, cli.ExitNotFound, err)
			case errors.Is(err, rollout.ErrState):
				return cli.Fail(cmd, cli.ExitRefused, err)
			case err != nil:
				return err
			}
			return c.Print(cmd, r, r.Name+" is "+string(r.State)+"\n")
		}),
	})
}

func newReleasePause() *cobra.Command {
	return newReleaseStep("pause", "Pause a staged release",
		"Pause a staged release. Hosts that have the new values keep them, and no further hosts receive them.",
		rollout.Pause)
}

func newReleaseResume() *cobra.Command {
	return newReleaseStep("resume", "Resume a paused release",
		"Resume a paused release, restarting its current stage.",
		rollout.Resume)
}

func newReleaseLeave() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:   "leave [HOST]",
		Short: "Declare that a host's processes are about to exit as planned",
		Long: `Declare that the processes that now run on HOST are about to exit as planned, as in a deployment
or a scale-down. Staged releases then continue without them, instead of rolling back. HOST is this
host by default: $STRATA_HOST, or else the machine's name.

Run the command while the processes are still running, with their credentials or as a super user.
It waits some seconds for their next heartbeats, so that it does not conceal a crash. Do not run it
from a hook that also follows failures, such as ExecStop in systemd or preStop with a liveness probe.`,
		Example: "  strata config release leave && systemctl restart strata-agent",
		Args:    cli.Args(0, 1),
		RunE:    c.Run(c.leave),
	})
}

func (c *configCommand) leave(
	ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
) error {
	host := config.HostOf(t).Name
	if len(args) > 0 {
		host = args[0]
	}
	end := cli.BeginWait(ctx, "the next heartbeats of the processes on "+oneLine(host))
	names, err := rollout.Leave(ctx, t, host)
	end()
	switch {
	case err != nil:
		return err
	case c.Output == "json":
		return cli.PrintJSONLine(cmd.OutOrStdout(), struct {
			Host     string   `json:"host"`
			Releases []string `json:"releases"`
		}{host, append([]string{}, names...)})
	case len(names) == 0:
		return cli.PrintText(cmd.OutOrStdout(),
			"no running process on "+oneLine(host)+" takes part in a staged release\n")
	}
	return cli.PrintText(cmd.OutOrStdout(),
		oneLine(host+" has left the staged releases: "+strings.Join(names, ", "))+"\n")
}

// withdraw rolls back an unfinished staged release. done is false if name is not such a release, in
// which case the caller performs an ordinary rollback.
func (c *configCommand) withdraw(
	ctx context.Context, cmd *cobra.Command, t data.Tree, name string, dry bool,
) (done bool, err error) {
	r, err := rollout.Get(ctx, t, name)
	switch {
	case errors.Is(err, rollout.ErrNoRollout):
		return false, nil
	case err != nil:
		return true, err
	case dry && !r.State.Ended():
		return true, c.Print(cmd, r,
			name+" would be rolled back on the hosts that have received it\n")
	case r.State == rollout.Released:
		return false, nil
	}
	r, err = rollout.Withdraw(ctx, t, name, cli.LocalUser().ID, "")
	switch {
	case errors.Is(err, rollout.ErrState) && r.State == rollout.Released: // it finished meanwhile
		return false, nil
	case errors.Is(err, rollout.ErrState):
		return true, cli.Fail(cmd, cli.ExitRefused, err)
	case err != nil:
		return true, err
	}
	return true, c.Print(cmd, r, "rolled back staged release "+name+"\n")
}
