package cli

import (
	"context"
	"log/slog"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/coord/data"
)

const (
	// completionTimeout limits how long the shell waits for the cluster.
	completionTimeout = 2 * time.Second
	// maxCompletions limits the number of paths that are offered to the shell.
	maxCompletions = 1000
)

// CompletePaths completes the arguments that cmd.Use calls PATH with the paths of znodes.
func (c *ClusterClient) CompletePaths(cmd *cobra.Command) {
	params := strings.Fields(cmd.Use)[1:]
	first := slices.IndexFunc(params, func(p string) bool { return strings.HasPrefix(p, "PATH") })
	if first < 0 {
		return
	}
	cmd.ValidArgsFunction = func(
		cmd *cobra.Command, args []string, typed string,
	) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) == first || len(args) > first && params[first] == "PATH..." {
			return c.completePath(cmd, typed)
		}
		return nil, cobra.ShellCompDirectiveDefault
	}
}

// completePath returns the paths that start with typed. It offers nothing if the cluster is
// unreachable or the parent is unreadable.
func (c *ClusterClient) completePath(
	cmd *cobra.Command, typed string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	const directive = cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	if typed == "" {
		typed = "/"
	}
	dir, prefix := path.Split(typed)
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	a, err := c.Connect(ctx)
	if err != nil {
		return nil, directive
	}
	defer a.Close()
	t, _, err := LogIn(a, flagValue(c.flags, "login"), slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, directive
	}
	names, _ := data.Children(ctx, t, path.Clean(dir))
	var paths []cobra.Completion
	for _, name := range names {
		if strings.HasPrefix(name, prefix) && isShellSafe(name) && len(paths) < maxCompletions {
			paths = append(paths, dir+name)
		}
	}
	if len(paths) == 1 { // let the user continue with the children of the only match
		if stat, err := data.Stat(ctx, t, paths[0]); err == nil && stat.NumChildren > 0 {
			paths = append(paths, paths[0]+"/")
		}
	}
	return paths, directive
}

// isShellSafe reports whether name can be inserted into a command line without quoting. Other
// clients choose the names, and some completion scripts expand the candidates.
func isShellSafe(name string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.:@=+,%", r)
	})
}
