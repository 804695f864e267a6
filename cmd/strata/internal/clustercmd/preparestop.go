package clustercmd

import (
	"errors"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
)

func NewPrepareStop() *cobra.Command {
	var client cli.AdminClient
	cmd := &cobra.Command{
		Use:   "prepare-stop",
		Short: "Wait until the local member can stop without losing the quorum",
		Long: `Wait until the cluster keeps its quorum without this member, which serves meanwhile
and logs the reason for any delay. Stop the member within a minute afterwards. The Helm chart runs
this command as a preStop hook.

Members that prepare to stop together take turns. If they are the last voters by name, as when a
StatefulSet scales down, they give up their votes until they run again. If all voters are stopping,
or there is no quorum, the command succeeds after a minute.`,
		Example: `  strata prepare-stop --timeout 10m && systemctl restart strata`,
		Args:    cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			body, err := client.Do(cmd.Context(), http.MethodPost, "/v1/prepare-stop", nil,
				http.Header{"Strata-Confirm": {"prepare-stop"}}, nil)
			if err != nil {
				return err
			}
			return errors.Join(cli.PrintText(cmd.OutOrStdout(), "ready to stop\n"), body.Close())
		},
	}
	client.RegisterFor(cmd.Flags(), "`URL` of the admin API of the member to stop")
	client.PinMember()
	return cmd
}
