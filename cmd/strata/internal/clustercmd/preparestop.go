package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/retry"
)

const (
	// stopReportInterval is how often "strata prepare-stop" reads the status while it waits.
	stopReportInterval = time.Second
	// stopReportTimeout limits one such read.
	stopReportTimeout = 2 * time.Second
)

func NewPrepareStop() *cobra.Command {
	var client cli.AdminClient
	var demote bool
	cmd := &cobra.Command{
		Use:   "prepare-stop",
		Short: "Wait until the local member can stop without losing the quorum",
		Long: `Wait until the cluster keeps its quorum without this member, and until a member that is not
stopping, if there is one, has its znodes on eventual routes. The member serves meanwhile.
Stop the member within a minute afterwards. The command prints the reason for any delay, and each
demotion. Members that prepare to stop together take turns. If all voters are stopping, or there is
no quorum, the command succeeds after a minute. It also succeeds in a cluster with one or two
voters, which loses its quorum whenever a voter stops.

Outside Kubernetes, a member gives up its vote only with --demote. The Helm chart runs this command
as a preStop hook, and a pod cannot distinguish a restart from a scale-down. If the stopping pods
are the last voters by name, they therefore give up their votes until they run again.`,
		Example: `  strata prepare-stop --timeout 10m && systemctl restart strata`,
		Args:    cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return prepareStop(cmd, &client, demote)
		},
	}
	client.RegisterFor(cmd.Flags(), "`URL` of the admin API of the member to stop")
	client.PinMember()
	cmd.Flags().BoolVar(&demote, "demote", false,
		"give up this member's vote until it runs again, as a scale-down requires; new writes then need fewer replicas")
	return cmd
}

func prepareStop(cmd *cobra.Command, client *cli.AdminClient, demote bool) error {
	ctx := cmd.Context()
	if _, err := client.URL(ctx); err != nil { // before any concurrent request
		return err
	}
	r := stopReporter{client: client, stdout: cmd.OutOrStdout(), stderr: cmd.ErrOrStderr()}
	r.poll(ctx)
	waiting, cancel := context.WithCancel(ctx)
	var reports sync.WaitGroup
	reports.Go(func() {
		for retry.Sleep(waiting, stopReportInterval) == nil {
			r.poll(waiting)
		}
	})
	query := url.Values{}
	if demote {
		query.Set("demote", "true")
	}
	body, err := client.Do(ctx, http.MethodPost, "/v1/prepare-stop", query,
		http.Header{"Strata-Confirm": {"prepare-stop"}}, nil)
	cancel()
	reports.Wait()
	if r.voters != nil {
		r.poll(context.WithoutCancel(ctx)) // a demotion outlasts a timeout
	}
	if err != nil {
		return err
	}
	if demote && r.voters[r.member] {
		fmt.Fprintf(r.stderr, "prepare-stop: member %s keeps its vote: it is the last voter, has no quorum, or runs a release without --demote\n", r.member)
	}
	return errors.Join(cli.PrintText(r.stdout, "ready to stop\n"), body.Close())
}

// stopReporter prints the progress of a planned stop. It derives demotions from the roles in the
// status, so it also reports those that another stopping member requests.
type stopReporter struct {
	client         *cli.AdminClient
	stdout, stderr io.Writer

	member string
	voters map[string]bool // nil until the status has been read
	delay  string
}

// poll prints what has changed since the previous call. It ignores errors, because a preStop hook
// that fails lets the member stop immediately.
func (r *stopReporter) poll(ctx context.Context) {
	ctx, cancel := resolver.WithTimeout(ctx, stopReportTimeout)
	defer cancel()
	var s admin.Status
	if r.client.Get(ctx, "/v1/status", &s) != nil {
		return
	}
	voters := make(map[string]bool)
	for _, m := range s.Members {
		voters[m.Name] = m.Role == string(coord.Voter)
		if r.voters[m.Name] && m.Role == string(coord.Replica) {
			fmt.Fprintf(r.stdout, "demoted member %s to non-voter\n", m.Name)
		}
	}
	if s.StopDelay != "" && s.StopDelay != r.delay {
		fmt.Fprintf(r.stderr, "prepare-stop: waiting to keep the quorum: %s\n", s.StopDelay)
	}
	r.member, r.voters, r.delay = s.Member, voters, s.StopDelay
}
