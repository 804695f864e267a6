package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/routespec"
)

// statusTime bounds the status requests. Even a hanging member responds within a second.
const statusTime = 5 * time.Second

// statusCommand is strata status.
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
		Long: `Show the state of a member and its cluster: whether clients are served, the leader,
how many more voters may fail, members that are behind, free disk space, fsync latency, certificate
expiry, sessions and znodes. A member that hangs reports within a second what it waits for.

With --debug, it also shows what goes on in the process: goroutines, locks that they wait for and
who may hold them, the disk, memory, and the last messages of the log.

The exit code is 0 when clients are served and there is a majority, 3 if not, and 1 when the
member could not be asked. With --alive it is 0 as long as the process answers: for health checks of
containers, which would restart a member that only waits for others.`,
		Args: cli.Args(0, 0),
		RunE: c.run,
	}
	c.admin.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &c.output)
	cmd.Flags().BoolVar(&c.alive, "alive", false, "only tell whether the process answers")
	cmd.Flags().BoolVar(&c.debug, "debug", false, "also show what goes on in the process")
	return cmd
}

func (c *statusCommand) run(cmd *cobra.Command, _ []string) error {
	if err := cli.CheckOutput(c.output); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), statusTime)
	defer cancel()
	err := c.ask(ctx, cmd.OutOrStdout())
	if errors.Is(err, context.DeadlineExceeded) && cmd.Context().Err() == nil {
		return fmt.Errorf("the process takes connections, but has not answered for %v: it is "+
			"stopped (kill -CONT), or its machine has no processor time left: %w", statusTime, err)
	}
	return err
}

func (c *statusCommand) ask(ctx context.Context, out io.Writer) error {
	if c.alive {
		body, err := c.admin.Do(ctx, http.MethodGet, "/healthz", nil, nil, nil)
		if err != nil {
			return err
		}
		return body.Close()
	}
	var s struct {
		Status  admin.Status         `json:"status"`
		Members []admin.MemberStatus `json:"members"`
		Debug   *admin.Debug         `json:"debug,omitempty"`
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
	// Agents have no member list, and a hanging member would not return one.
	if s.Status.Role != admin.RoleAgent && s.Status.AsOf == nil {
		s.Members, err = c.admin.Members(ctx)
	}
	if err != nil && s.Status.Ready && len(s.Status.Hangs) == 0 {
		return err
	}
	switch {
	case c.output == "json":
		err = cli.PrintJSON(out, s)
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
	if _, well := service(&s.Status); err == nil && !well {
		return cli.ExitUnhealthy
	}
	return err
}

// debugText formats the output of --debug.
func debugText(d *admin.Debug) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nmemory    %s in use, %s taken from the system\n",
		cli.FormatBytes(int64(d.Memory.Heap)), cli.FormatBytes(int64(d.Memory.Taken)))
	if x := d.Disk; x != nil {
		fmt.Fprintf(&b, "disk      %s: %s free, %d fsyncs, %.2f ms each, %.2f ms at most\n", x.Dir,
			cli.FormatBytes(int64(x.Free)), x.Fsyncs, time.Duration(x.MeanMS).Seconds()*1000,
			time.Duration(x.MaxMS).Seconds()*1000)
	}
	if d.Picture == nil {
		return b.String()
	}
	fmt.Fprintf(&b, "\nLOCKS THAT GOROUTINES WAIT FOR\n")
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
	b.WriteString("\nTHE LAST MESSAGES OF THE LOG\n")
	for _, line := range d.Log {
		b.WriteString(line + "\n")
	}
	return b.String()
}

// service describes what clients can do at a member. A ready member stays ready without a quorum,
// because it still serves the routes that need none.
func service(s *admin.Status) (text string, well bool) {
	switch {
	case !s.Ready:
		return "not ready: " + s.Reason, false
	case len(s.Hangs) > 0:
		return "clients may wait", false
	case s.Leader != "" && !s.ReadOnly, s.Role == admin.RoleAgent:
		return "clients are served", true
	}
	served := map[string][]string{}
	for _, r := range s.Routes {
		served[r.Tier] = append(served[r.Tier], r.Prefix)
	}
	text = "no majority: " + strings.Join(served[coord.TierStrong], ", ") + " refused"
	if paths := served[coord.TierReadonly]; len(paths) > 0 {
		text += "; " + strings.Join(paths, ", ") + " can be read, but not written"
	}
	if paths := served[coord.TierEventual]; len(paths) > 0 {
		text += "; " + strings.Join(paths, ", ") + " served"
	}
	return text, false
}

func printStatus(w io.Writer, s *admin.Status) error {
	ready, _ := service(s)
	disk, leader := "well", s.Leader
	if s.Disk != "" {
		disk = s.Disk
	}
	if leader == "" {
		leader = "none"
	}
	routes, since := make([]string, 0, len(s.Routes)), "as this member was told"
	for _, r := range routespec.FromAdmin(s.Routes) {
		routes = append(routes, r.String())
	}
	if s.RoutesSince != nil {
		since = "since " + s.RoutesSince.Local().Format(time.DateTime)
	}
	_, err := fmt.Fprintf(w, "member    %s, %s\nversion   %s\n%sservice   %s\n%s"+
		"leader    %s, term %d\nzxid      %s\ndisk      %s\n"+
		"here      %d connections, %d sessions, %d watches, %d agents\n%s"+
		"tree      %d znodes, of them %d ephemeral; %s of data\nroutes    %s\n          %s\n%s",
		s.Member, s.Role, s.Version, levelLine(s), ready, hangLines(s)+healthLines(s),
		leader, s.Term, s.Zxid, disk,
		s.Connections, s.Sessions, s.Watches, s.Agents, waitingLine(s.Writes),
		s.Znodes, s.Ephemerals, cli.FormatSize(s.DataBytes),
		strings.Join(routes, " "), since, tlsLine(s.Members))
	for _, k := range s.EventualKept {
		_, more := fmt.Fprintf(w, "kept      %d ephemerals of %s, silent since %s: only a "+
			"majority can say whether their clients live\n", k.Znodes, k.Member,
			k.Since.Local().Format(time.DateTime))
		err = errors.Join(err, more)
	}
	for _, x := range s.Notices {
		_, more := fmt.Fprintf(w, "notice    %s\n", x)
		err = errors.Join(err, more)
	}
	_, more := fmt.Fprintln(w, filesText(s.Files))
	return errors.Join(err, more)
}

// waitingLine reports a write backlog, if there is one.
func waitingLine(w admin.Writes) string {
	if w.Waiting == 0 {
		return ""
	}
	return fmt.Sprintf("waiting   %d writes, as the cluster has more than it can take: "+
		"\"strata top\" tells who sends them\n", w.Waiting)
}

// hangLines reports stalled operations.
func hangLines(s *admin.Status) (text string) {
	for _, h := range s.Hangs {
		text += "hangs     " + h + "\n"
	}
	if s.AsOf != nil {
		text += "as of     " + s.AsOf.Local().Format(time.DateTime) +
			": what follows may have changed\n"
	}
	return text
}
