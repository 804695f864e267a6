package clustercmd

import (
	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
)

func NewKey() *cobra.Command {
	output := ""
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Generate a cluster key for --key-file",
		Long: `Print a new random cluster key. Members authenticate each other with it, so all of them need the
same file.

Changing the key of a running cluster takes three rolling restarts: with the new key on a line below
the old one, then with the two lines swapped, then without the old key. If you use "strata ca", also
replace ca/strata.key in its directory, which new members receive.`,
		Example: `  (umask 077; strata key > strata.key)
  strata serve --key-file strata.key --bind 10.0.0.1:7400`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			key := coord.NewKey()
			return cli.PrintAs(cmd.OutOrStdout(), output, map[string]string{"key": key}, key+"\n")
		},
	}
	cli.OutputFlag(cmd.Flags(), &output)
	return cmd
}
