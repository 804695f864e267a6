package main

import (
	"cmp"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/internal/buildinfo"
)

func newVersion() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version and commit of this binary",
		Args:  arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), versionLine())
			return err
		},
	}
}

// versionLine is parsed by scripts, so new fields go at the end.
func versionLine() string {
	info := buildinfo.Read()
	return fmt.Sprintf("strata %s %s %s/%s commit %s", info.Version, runtime.Version(),
		runtime.GOOS, runtime.GOARCH, cmp.Or(info.Commit, "unknown"))
}
