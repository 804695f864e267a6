package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CheckDryRun returns an error if another flag would consume --dry-run as its value, as in
// "-m $EMPTY --dry-run", so that the command would make its changes. It takes the raw arguments of
// root, because the parsed flags do not distinguish that case from "-m=--dry-run".
func CheckDryRun(root *cobra.Command, args []string) error {
	cmd, args, err := root.Find(args)
	if err != nil {
		return nil // running the command reports the error
	}

	// No real argument contains a NUL byte, so the marker identifies a whole argument.
	const marker = "--dry-run=\x00"
	args = slices.Clone(args)
	for i, arg := range args {
		if name, _, _ := strings.Cut(arg, "="); name == "--dry-run" {
			args[i] = marker
		}
	}

	// ParseAll sets no flag. It leaves all other errors to the command's own parse.
	flags := pflag.NewFlagSet(cmd.Name(), pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.AddFlagSet(cmd.Flags())
	flags.AddFlagSet(cmd.InheritedFlags())
	_ = flags.ParseAll(args, func(f *pflag.Flag, value string) error {
		if value == marker {
			err = fmt.Errorf("--%s has no value, and would consume --dry-run: check for an empty shell variable", f.Name)
		}
		return err
	})
	return err
}
