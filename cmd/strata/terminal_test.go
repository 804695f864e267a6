package main

import (
	"os"
	"testing"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
)

// Every character device counts as a terminal.
func TestCommandOutputIsEscapedForTerminalsButNotFiles(t *testing.T) {
	for path, want := range map[string]bool{os.DevNull: true, t.TempDir() + "/out": false} {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		execute(t.Context(), &cobra.Command{Run: func(cmd *cobra.Command, _ []string) {
			if cli.IsTerminal(cmd.OutOrStdout()) != want ||
				cli.IsTerminal(cmd.ErrOrStderr()) != want {
				t.Errorf("%s: escaping is not %v", path, want)
			}
		}}, []string{}, f, f)
		f.Close()
	}
}
