package main

import (
	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/coord"
)

func newKey() *cobra.Command {
	output := ""
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Print a new key for --key-file",
		Long: `Print a new random cluster key. Members authenticate each other with it, so all of them need the
same file.

Changing the key of a running cluster takes three rolling restarts: with the new key on a line below
the old one, then with the two lines swapped, then without the old key. If you use "strata ca", also
replace ca/strata.key in its directory, which new members receive.`,
		Example: `  (umask 077; strata key > strata.key)
  strata serve --key-file strata.key --bind 10.0.0.1:7400`,
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			key := coord.NewKey()
			return printAs(cmd.OutOrStdout(), output, map[string]string{"key": key}, key+"\n")
		},
	}
	outputFlag(cmd.Flags(), &output)
	return cmd
}
