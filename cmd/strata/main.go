// Command strata runs a member of a Strata cluster: locks on Raft, discovery on gossip,
// configuration on follower reads, for unmodified ZooKeeper clients.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

func main() {
	if len(os.Args) > 1 && (os.Args[1] == "serve" || os.Args[1] == "agent") {
		slackenTimers()
	}
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// run executes a command line and returns its exit code. A failure prints one line to stderr.
func run(args []string, stdout, stderr io.Writer) int {
	return execute(context.Background(), newRoot(), args, stdout, stderr)
}

func execute(
	ctx context.Context, root *cobra.Command, args []string, stdout, stderr io.Writer,
) int {
	stdout, stderr = escapeIfTerminal(stdout), escapeIfTerminal(stderr)
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	var code exitCode
	if cmd, err := root.ExecuteContextC(ctx); errors.As(err, &code) {
		return int(code)
	} else if err != nil {
		complain(stderr, advise(err, cmd))
		return 1
	}
	return 0
}

// complain writes err on one line.
func complain(w io.Writer, err error) {
	fmt.Fprintf(w, "strata: %s\n", strings.Join(strings.Fields(err.Error()), " "))
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "strata",
		Short: "Coordination where each path prefix has its own consistency tier",
		Long: `Strata is a coordination server for unmodified ZooKeeper clients. Each path prefix has its own
consistency tier:

  strong    locks, elections: linearizable, decided by a Raft majority
  eventual  service discovery: any member accepts writes, also in a partition
  readonly  configuration: writes by the majority, reads from local memory with their staleness

Start one member with "strata serve" and connect any ZooKeeper client to 127.0.0.1:2181.`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       versionLine(),
		Args:          knownCommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },

		SuggestionsMinimumDistance: 2,
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(flagError)
	addGroup(root, "Run a process", newServe(), newAgent())
	addGroup(root, "Data", newGet(), newSet(), newList(), newStat(), newRemove(), newWatch(),
		newACL(), newLocks())
	addGroup(root, "Configuration and discovery", newConfig(), newServices())
	addGroup(root, "Cluster", newStatus(), newMembers(), newRoutes(), newLeave(), newUpgrade(),
		newOutcome())
	addGroup(root, "Backup and recovery", newBackup(), newRestore(), newRecover())
	addGroup(root, "Traffic", newTop(), newTraffic(), newLimit())
	addGroup(root, "Credentials", newKey(), newCA())
	addGroup(root, "Other", newVersion(), newManual())
	root.SetHelpCommandGroupID("Other")
	root.SetCompletionCommandGroupID("Other")
	root.SetHelpFunc(printHelp)
	addAliases(root)
	return root
}

func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}
