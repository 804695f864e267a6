package clustercmd

import (
	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/auth/localtoken"
)

func NewToken() *cobra.Command {
	output := ""
	cmd := &cobra.Command{
		Use:   "token DIR",
		Short: "Print the local admin token, to sign in to the console",
		Long: `Print the local admin token of the running member or agent whose data directory is
DIR. The token has the role change, and is valid until the process exits. A process with
--trust-loopback has none. An agent without --dir keeps it in a temporary directory, which its
responses with status 401 name.`,
		Example: `  strata token /var/lib/strata`,
		Args:    cli.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := localtoken.Find(args[0])
			if err != nil {
				return err
			}
			return cli.PrintAs(cmd.OutOrStdout(), output, map[string]string{"token": t.Value},
				t.Value+"\n")
		},
	}
	cli.OutputFlag(cmd.Flags(), &output)
	return cmd
}
