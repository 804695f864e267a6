package main

import (
	"cmp"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/buildinfo"
)

func newVersion() *cobra.Command {
	output := ""
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version and commit of this binary",
		Args:  cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			info := buildinfo.Read()
			return cli.PrintAs(cmd.OutOrStdout(), output, map[string]string{
				"version": info.Version, "commit": info.Commit, "go": runtime.Version(),
				"os": runtime.GOOS, "arch": runtime.GOARCH,
			}, versionLine()+"\n")
		},
	}
	cli.OutputFlag(cmd.Flags(), &output)
	return cmd
}

// versionLine is parsed by scripts, so new fields go at the end.
func versionLine() string {
	info := buildinfo.Read()
	return fmt.Sprintf("strata %s %s %s/%s commit %s", info.Version, runtime.Version(),
		runtime.GOOS, runtime.GOARCH, cmp.Or(info.Commit, "unknown"))
}
