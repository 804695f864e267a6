package cli

import (
	"strconv"

	"github.com/spf13/cobra"
)

// ExitCode is an error that sets the exit code. The command has already printed its message.
type ExitCode int

func (e ExitCode) Error() string { return "exit code " + strconv.Itoa(int(e)) }

// Fail prints err as the error of cmd, and returns the exit code.
func Fail(cmd *cobra.Command, code ExitCode, err error) error {
	PrintError(cmd.ErrOrStderr(), err)
	return code
}

// The exit codes other than 0 and 1. "strata outcome" has its own. See docs/reference/cli.md.
const (
	ExitNotFound  ExitCode = 3 // the znode, service or release does not exist
	ExitUnhealthy ExitCode = 3 // the process is not ready or has no quorum, or replicas differ
	ExitRefused   ExitCode = 4 // a rule or a concurrent change rejected the operation
)
