package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/resolver"
)

// statusTimeout bounds the status requests. Even a stalled member responds within a second.
const statusTimeout = 5 * time.Second

// statusCommand holds the flags of "strata status".
type statusCommand struct {
	admin        cli.AdminClient
	output       string
	alive, debug bool
}

func NewStatus() *cobra.Command {
	c := &statusCommand{}
	cmd := &cobra.Command{
		Use:        "status",
		Short:      "Show member and cluster status",
		SuggestFor: []string{"health", "ready", "info", "debug"},
		Long: `Show the status of a member and its cluster: readiness, the leader, how many more
voters may fail, replication lag, free disk space, fsync latency, certificate expiry, sessions and
znodes. A stalled member still responds within a second, and reports the operation that is blocked.
Warnings name what is open to clients without credentials, and how to close it. They also name
unfinished work, such as a restore, a move of znodes, or a certificate that failed to reload.

The status also shows the round trips to the other members. If one takes 10 ms or more, it advises
readonly routes for local reads. Warnings and advice do not affect the exit code.

--debug adds process diagnostics: goroutines, contended mutexes and their likely holders, disk and
memory usage, and recent log messages.

The exit code is 0 if the member serves clients and has a quorum, 3 if it does not, and 1 if it is
unreachable. With --alive, the exit code is 0 whenever the process responds. Use that for container
health checks, which should not restart a member that is waiting for its peers.`,
		Args: cli.Args(0, 0),
		RunE: c.run,
	}
	c.admin.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &c.output)
	cmd.Flags().BoolVar(&c.alive, "alive", false, "check only that the process responds")
	cmd.Flags().BoolVar(&c.debug, "debug", false,
		"include goroutines, contended mutexes, memory usage and recent log messages")
	return cmd
}

func (c *statusCommand) run(cmd *cobra.Command, _ []string) error {
	if err := cli.CheckOutput(c.output); err != nil {
		return err
	}
	ctx, cancel := resolver.WithTimeout(cmd.Context(), statusTimeout)
	defer cancel()
	err := c.queryAndPrint(ctx, cmd.OutOrStdout())
	if errors.Is(err, context.DeadlineExceeded) && cmd.Context().Err() == nil {
		return fmt.Errorf("the process accepts connections but did not respond within %v: it may be suspended (resume it with kill -CONT) or starved of CPU: %w", statusTimeout, err)
	}
	return err
}

func (c *statusCommand) queryAndPrint(ctx context.Context, out io.Writer) error {
	if c.alive {
		c.admin.PinMember()
		body, err := c.admin.Do(ctx, http.MethodGet, "/healthz", nil, nil, nil)
		if err != nil {
			return err
		}
		return body.Close()
	}
	var s struct {
		Status   admin.Status         `json:"status"`
		Members  []admin.MemberStatus `json:"members"`
		Debug    *admin.Debug         `json:"debug,omitempty"`
		Security *admin.Security      `json:"security,omitempty"`
	}
	err := c.admin.Get(ctx, "/v1/status", &s.Status)
	if err != nil {
		return err
	}
	if c.debug {
		s.Debug = new(admin.Debug)
		if err := c.admin.Get(ctx, "/v1/debug", s.Debug); err != nil {
			return err
		}
	}
	// Skip the member list for agents, which have none, and for stalled members, which would block.
	if (s.Status.Role != admin.RoleAgent || s.Status.Instance != "") && s.Status.AsOf == nil {
		s.Members, err = c.admin.Members(ctx)
	}
	if err != nil && s.Status.Ready && len(s.Status.Hangs) == 0 {
		return err
	}
	if len(s.Status.Hangs) == 0 {
		s.Security = c.querySecurity(ctx)
	}
	if s.Security != nil && c.output != "json" {
		s.Status.Warnings = append(s.Status.Warnings, s.Security.Warnings...)
	}
	switch {
	case c.output == "json":
		err = cli.PrintJSON(out, s)
	case s.Status.Instance != "":
		err = printInstanceStatus(out, &s.Status, s.Members)
	case s.Status.Role == admin.RoleAgent:
		err = printAgentStatus(out, &s.Status)
	case s.Status.AsOf != nil:
		err = printStatus(out, &s.Status)
	default:
		err = errors.Join(printStatus(out, &s.Status), printMembers(out, s.Members))
	}
	if s.Debug != nil && c.output != "json" {
		err = errors.Join(err, cli.PrintText(out, debugText(s.Debug)))
	}
	if _, healthy := serviceState(&s.Status); err == nil && !healthy {
		return cli.ExitUnhealthy
	}
	return err
}

// querySecurity returns the security warnings. It returns nil if they are unavailable, because the
// status is useful without them.
func (c *statusCommand) querySecurity(ctx context.Context) *admin.Security {
	var s admin.Security
	if c.admin.Get(ctx, "/v1/security", &s) != nil {
		return nil
	}
	return &s
}

// debugText formats the output of --debug.
func debugText(d *admin.Debug) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nmemory    %s in use, %s obtained from the OS\n",
		cli.FormatBytes(int64(d.Memory.Heap)), cli.FormatBytes(int64(d.Memory.Taken)))
	if x := d.Disk; x != nil {
		fmt.Fprintf(&b, "disk      %s: %s free, %d fsyncs, mean %.2f ms, max %.2f ms\n", x.Dir,
			cli.FormatBytes(int64(x.Free)), x.Fsyncs, time.Duration(x.MeanMS).Seconds()*1000,
			time.Duration(x.MaxMS).Seconds()*1000)
	}
	if d.Picture == nil {
		return b.String()
	}
	fmt.Fprintf(&b, "\nCONTENDED MUTEXES\n")
	for i := range d.Locks {
		fmt.Fprintf(&b, "* %s\n", d.Locks[i].String())
	}
	if len(d.Locks) == 0 {
		b.WriteString("none\n")
	}
	fmt.Fprintf(&b, "\n%d GOROUTINES\n", d.Goroutines)
	for _, g := range d.Groups {
		fmt.Fprintf(&b, "%5d  [%s] %s\n", g.Count, g.State, strings.Join(g.Stack, " < "))
	}
	b.WriteString("\nRECENT LOG MESSAGES\n")
	for _, line := range d.Log {
		b.WriteString(line + "\n")
	}
	return b.String()
}

// serviceState describes which requests a member can serve, and reports whether it is healthy. A
// ready member stays ready without a quorum, because it still serves the routes that need none.
func serviceState(s *admin.Status) (text string, healthy bool) {
	switch {
	case !s.Ready:
		return "not ready: " + s.Reason, false
	case len(s.Hangs) > 0:
		return "stalled: client requests may be delayed", false
	case s.Leader != "" && !s.ReadOnly, s.Role == admin.RoleAgent:
		return "clients are served", true
	// Only an instance with Role Auto is ready in these two states, through its agent connection.
	case s.Quarantined():
		return "degraded: this instance's member is quarantined", false
	case s.Lagging:
		return "degraded: this instance's member is lagging", false
	}
	served := map[string][]string{}
	for _, r := range s.Routes {
		served[r.Tier] = append(served[r.Tier], r.Prefix)
	}
	text = "no majority: " + strings.Join(served[coord.TierStrong], ", ") + " unavailable"
	if paths := served[coord.TierReadonly]; len(paths) > 0 {
		text += "; " + strings.Join(paths, ", ") + " read-only"
	}
	if paths := served[coord.TierEventual]; len(paths) > 0 {
		text += "; " + strings.Join(paths, ", ") + " available"
	}
	return text, false
}

func printStatus(w io.Writer, s *admin.Status) error {
	ready, _ := serviceState(s)
	leader := cmp.Or(s.Leader, "none")
	routes, since := make([]string, 0, len(s.Routes)), "from this member's configuration"
	for _, r := range s.Routes {
		routes = append(routes, r.String())
	}
	if s.RoutesSince != nil {
		since = "since " + s.RoutesSince.Local().Format(time.DateTime)
	}
	_, err := fmt.Fprintf(w, "member    %s, %s\nversion   %s\n%sservice   %s\n%s"+
		"leader    %s, term %d\n%szxid      %s\ndisk      %s\n"+
		"local     %d connections, %d sessions, %d watches, %d agents\n%s"+
		"tree      %d znodes (%d ephemeral); %s of data\nroutes    %s\n          %s\n%s",
		s.Member, s.Role, s.Version, levelLine(s), ready, stallLines(s)+healthLines(s),
		leader, s.Term, roundTripLine(s), s.Zxid, diskState(s),
		s.Connections, s.Sessions, s.Watches, s.Agents, backlogLine(s.Writes),
		s.Znodes, s.Ephemerals, cli.FormatSize(s.DataBytes),
		strings.Join(routes, " "), since, tlsLine(s.Members))
	for _, k := range s.EventualKept {
		_, more := fmt.Fprintf(w, "kept      %s\n",
			api.KeptNote(k.Znodes, k.Member, k.Since.Local().Format(time.DateTime)))
		err = errors.Join(err, more)
	}
	for _, x := range s.Notices {
		_, more := fmt.Fprintf(w, "notice    %s\n", x)
		err = errors.Join(err, more)
	}
	_, more := fmt.Fprintln(w, distanceAdvice(s)+filesText(s.Files))
	return errors.Join(err, more)
}

// diskState summarizes the member's own disk. A warning has the details of a slow one.
func diskState(s *admin.Status) string {
	if s.Disk != "" {
		return s.Disk
	}
	for _, notice := range s.Slow {
		if strings.HasPrefix(notice, "the disk of member "+s.Member+" is slow") {
			return "slow"
		}
	}
	return "ok"
}

// backlogLine formats the number of queued writes. It is empty if there are none.
func backlogLine(w coord.WritesStatus) string {
	if w.Waiting == 0 {
		return ""
	}
	return "waiting   " + api.BacklogNote(w.Waiting) + "\n"
}

// stallLines formats the member's stalled operations, and the age of its status if that is stale.
func stallLines(s *admin.Status) (text string) {
	for _, h := range s.Hangs {
		text += "hangs     " + h + "\n"
	}
	if s.AsOf != nil {
		text += "as of     " + s.AsOf.Local().Format(time.DateTime) +
			": the values below may be stale\n"
	}
	return text
}
