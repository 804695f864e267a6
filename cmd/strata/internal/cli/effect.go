package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// Effect is what a command does to a cluster. It determines how the command chooses its target,
// whether it names that target, and how strictly it reads paths.
type Effect int

const (
	// Changes is for a command that changes or backs up a cluster. It never prefers the default
	// admin address to STRATA_MEMBERS.
	Changes Effect = iota
	// Destroys is like Changes for a change that cannot be undone. The command names its cluster
	// on stderr before it acts.
	Destroys
	// Reads is for a command that only reads. It accepts a trailing slash in a PATH. Without a TLS
	// directory, it prefers a process at the default admin address if that belongs to the cluster
	// in STRATA_MEMBERS, so that a command in a container shows that container's member or agent.
	Reads
)

// effectKey is the context key of a runningCommand.
type effectKey struct{}

type runningCommand struct {
	effect Effect
	stderr io.Writer
}

// commandOf returns the command that ctx belongs to. The default effect is Changes.
func commandOf(ctx context.Context) runningCommand {
	c, _ := ctx.Value(effectKey{}).(runningCommand)
	return c
}

// SetEffects applies the effects, which are keyed by command path, to cmd and its subcommands.
func SetEffects(cmd *cobra.Command, effects map[string]Effect) {
	for _, sub := range cmd.Commands() {
		SetEffects(sub, effects)
	}
	effect, ok := effects[cmd.CommandPath()]
	if !ok {
		return
	}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cmd.SetContext(context.WithValue(cmd.Context(), effectKey{},
			runningCommand{effect, cmd.ErrOrStderr()}))
		if effect == Reads {
			trimPaths(cmd, args)
		}
		return run(cmd, args)
	}
}

// trimPaths removes a trailing slash from the arguments that cmd.Use calls PATH.
func trimPaths(cmd *cobra.Command, args []string) {
	params := strings.Fields(cmd.Use)[1:]
	for i := range args {
		if len(params) == 0 {
			return
		}
		if param := params[min(i, len(params)-1)]; strings.Trim(param, "[].") == "PATH" {
			args[i] = TrimSlash(args[i])
		}
	}
}

// TrimSlash removes a trailing slash from a path other than the root. It is only for commands that
// read, because a change to "/config/$UNSET" must fail instead of affecting /config.
func TrimSlash(path string) string {
	if path == "/" {
		return path
	}
	return strings.TrimSuffix(path, "/")
}

// NameCluster prints which cluster a destructive command acts on. The member may be unknown.
func NameCluster(stderr io.Writer, member, address string) {
	if member == "" {
		fmt.Fprintf(stderr, "target: the cluster at %s\n", address)
		return
	}
	fmt.Fprintf(stderr, "target: the cluster of member %s, at %s\n", Quote(member), address)
}
