package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/buildinfo"
)

func newManual() *cobra.Command {
	return &cobra.Command{
		Use:   "man DIR",
		Short: "Generate man pages",
		Long: `Write a man page for each command into DIR, creating it if necessary. The Linux
packages include these pages. On other systems, write them to a man1 directory in your MANPATH.`,
		Example: `  strata man ~/.local/share/man/man1`,
		Args:    cli.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return fmt.Errorf("create the man page directory: %w", err)
			}
			root := cmd.Root()
			root.DisableAutoGenTag = true // omit the date, for reproducible output
			indentExamples(root)
			date := buildinfo.Read().Time
			header := &doc.GenManHeader{Section: "1", Source: versionLine(), Manual: "Strata",
				Date: &date}
			if err := doc.GenManTree(root, header, args[0]); err != nil {
				return fmt.Errorf("write the manual pages: %w", err)
			}
			return nil
		},
	}
}

// indentExamples indents the examples in help text by four spaces, so that the man page generator
// treats them as Markdown code blocks.
func indentExamples(cmd *cobra.Command) {
	cmd.Long = strings.ReplaceAll(cmd.Long, "\n  ", "\n    ")
	for _, c := range cmd.Commands() {
		indentExamples(c)
	}
}
